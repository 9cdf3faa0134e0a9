//go:build cgo

// Package nvml implements gpu.Driver with the NVIDIA Management Library.
//
// It is the project's only use of cgo, and only bulkhead-gpu links it, because the library can crash or
// hang the process. Calling a function that the installed driver lacks also kills the process, so every
// function is looked up before the first call.
//
// The driver creates and removes instances only at the placement that it is given, and never changes
// the MIG mode.
package nvml

import (
	"fmt"
	"io"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// symbolsByFeature lists the NVML functions that this package calls, by the feature that needs them.
var symbolsByFeature = map[string][]string{
	"required": {
		"nvmlErrorString", "nvmlSystemGetDriverVersion", "nvmlDeviceGetCount_v2", "nvmlDeviceGetHandleByIndex_v2",
		"nvmlDeviceGetUUID", "nvmlDeviceGetName", "nvmlDeviceGetPciInfo_v3", "nvmlDeviceGetMinorNumber", "nvmlDeviceGetMemoryInfo",
	},
	"MIG": {
		"nvmlDeviceGetMigMode", "nvmlDeviceGetGpuInstanceProfileInfoV", "nvmlDeviceGetGpuInstancePossiblePlacements_v2",
		"nvmlDeviceGetGpuInstances", "nvmlGpuInstanceGetInfo", "nvmlDeviceCreateGpuInstanceWithPlacement", "nvmlGpuInstanceDestroy",
		"nvmlGpuInstanceGetComputeInstanceProfileInfo", "nvmlGpuInstanceGetComputeInstances", "nvmlComputeInstanceGetInfo_v2",
		"nvmlGpuInstanceCreateComputeInstance", "nvmlComputeInstanceDestroy",
	},
	"events": {"nvmlEventSetCreate", "nvmlEventSetFree", "nvmlDeviceGetSupportedEventTypes", "nvmlDeviceRegisterEvents",
		"nvmlEventSetWait_v2"},
	"load":     {"nvmlDeviceGetUtilizationRates"},
	"recovery": {"nvmlDeviceGetFieldValues"},
}

// library is the loaded NVML library.
type library struct {
	nvml.Interface
	missingFeatures map[string]bool // keys of symbolsByFeature for which the driver is too old
	log             io.Writer
}

// openLibrary loads and initializes NVML and detects which features it supports.
func openLibrary(log io.Writer) (*library, error) {
	l := &library{Interface: nvml.New(), missingFeatures: map[string]bool{}, log: log}
	ret := l.Init()
	if ret == nvml.ERROR_LIBRARY_NOT_FOUND {
		return nil, fmt.Errorf("%w: libnvidia-ml.so.1 is not there", gpu.ErrAbsent)
	}
	for use, names := range symbolsByFeature {
		for _, name := range names {
			if l.Extensions().LookupSymbol(name) != nil {
				l.missingFeatures[use] = true
				fmt.Fprintln(log, "this driver is too old for", name)
			}
		}
	}
	if l.missingFeatures["required"] {
		return nil, fmt.Errorf("%w: it is too old", gpu.ErrUnsupported)
	}
	return l, errorFromReturn("load the driver", ret)
}

// errorFromReturn converts the return code of an NVML call to an error that wraps the matching error of package gpu.
func errorFromReturn(action string, ret nvml.Return) error {
	var kind error
	switch ret {
	case nvml.SUCCESS:
		return nil
	case nvml.ERROR_DRIVER_NOT_LOADED, nvml.ERROR_NOT_FOUND:
		kind = gpu.ErrAbsent
	case nvml.ERROR_NOT_SUPPORTED, nvml.ERROR_INVALID_ARGUMENT, nvml.ERROR_LIB_RM_VERSION_MISMATCH:
		kind = gpu.ErrUnsupported
	case nvml.ERROR_NO_PERMISSION, nvml.ERROR_OPERATING_SYSTEM: // the latter means that a cgroup denies the device
		kind = gpu.ErrDenied
	case nvml.ERROR_IN_USE:
		kind = gpu.ErrInUse
	case nvml.ERROR_INSUFFICIENT_RESOURCES:
		kind = gpu.ErrNoCapacity
	case nvml.ERROR_GPU_IS_LOST, nvml.ERROR_RESET_REQUIRED, nvml.ERROR_GPU_NOT_FOUND:
		kind = gpu.ErrLost
	case nvml.ERROR_TIMEOUT:
		kind = gpu.ErrTimeout
	default:
		return fmt.Errorf("%s: %s (NVML %d)", action, ret.Error(), int(ret))
	}
	return fmt.Errorf("%s: %w (NVML %d: %s)", action, kind, int(ret), ret.Error())
}
