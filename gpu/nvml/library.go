//go:build cgo

// Package nvml is gpu.Driver over NVIDIA's management library. It is the project's only use of
// cgo, and bulkhead-gpu is the only program that links it: a fault of the library ends the
// process, a hang lasts until SIGKILL, and so does a call of a function that the driver does
// not have. So the library is loaded once in the life of a process, and every function is
// looked up before the first call.
//
// Instances are created at their place and nowhere else, and nothing but the place that is
// named is ever changed. MIG mode is only read.
package nvml

import (
	"fmt"
	"io"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// functions are those of the library that this package calls, by what they are for.
var functions = map[string][]string{
	"anything": {
		"nvmlErrorString", "nvmlSystemGetDriverVersion", "nvmlDeviceGetCount_v2", "nvmlDeviceGetHandleByIndex_v2",
		"nvmlDeviceGetUUID", "nvmlDeviceGetName", "nvmlDeviceGetPciInfo_v3", "nvmlDeviceGetMinorNumber", "nvmlDeviceGetMemoryInfo",
	},
	"MIG": {
		"nvmlDeviceGetMigMode", "nvmlDeviceGetGpuInstanceProfileInfoV", "nvmlDeviceGetGpuInstancePossiblePlacements_v2",
		"nvmlDeviceGetGpuInstances", "nvmlGpuInstanceGetInfo", "nvmlDeviceCreateGpuInstanceWithPlacement", "nvmlGpuInstanceDestroy",
		"nvmlGpuInstanceGetComputeInstanceProfileInfo", "nvmlGpuInstanceGetComputeInstances", "nvmlComputeInstanceGetInfo_v2",
		"nvmlGpuInstanceCreateComputeInstance", "nvmlComputeInstanceDestroy",
	},
	"events":   {"nvmlEventSetCreate", "nvmlEventSetFree", "nvmlDeviceGetSupportedEventTypes", "nvmlDeviceRegisterEvents", "nvmlEventSetWait_v2"},
	"load":     {"nvmlDeviceGetUtilizationRates"},
	"recovery": {"nvmlDeviceGetFieldValues"},
}

// library is the loaded library.
type library struct {
	nvml.Interface
	lacks map[string]bool // what it is too old for: keys of functions
	log   io.Writer
}

func open(log io.Writer) (*library, error) {
	l := &library{Interface: nvml.New(), lacks: map[string]bool{}, log: log}
	ret := l.Init()
	if ret == nvml.ERROR_LIBRARY_NOT_FOUND {
		return nil, fmt.Errorf("%w: libnvidia-ml.so.1 is not there", gpu.ErrAbsent)
	}
	for use, names := range functions {
		for _, name := range names {
			if l.Extensions().LookupSymbol(name) != nil {
				l.lacks[use] = true
				fmt.Fprintln(log, "this driver is too old for", name)
			}
		}
	}
	if l.lacks["anything"] {
		return nil, fmt.Errorf("%w: it is too old", gpu.ErrUnsupported)
	}
	return l, check("load the driver", ret)
}

// check is the error of a call into the library.
func check(what string, ret nvml.Return) error {
	kind := error(nil)
	switch ret {
	case nvml.SUCCESS:
		return nil
	case nvml.ERROR_DRIVER_NOT_LOADED, nvml.ERROR_NOT_FOUND:
		kind = gpu.ErrAbsent
	case nvml.ERROR_NOT_SUPPORTED, nvml.ERROR_INVALID_ARGUMENT, nvml.ERROR_LIB_RM_VERSION_MISMATCH:
		kind = gpu.ErrUnsupported
	case nvml.ERROR_NO_PERMISSION, nvml.ERROR_OPERATING_SYSTEM: // the latter: cgroups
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
		return fmt.Errorf("%s: %s (NVML %d)", what, ret, int(ret))
	}
	return fmt.Errorf("%s: %w (NVML %d: %s)", what, kind, int(ret), ret)
}
