//go:build cgo

package nvml

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/devices"
)

// gpuHandle is a GPU together with its NVML handles. library.refreshGPU fills profiles and instances.
type gpuHandle struct {
	gpu.Device
	dev       nvml.Device
	profiles  []migProfile
	instances []instance
}

// migProfile is a MIG profile together with the driver's ID for it.
type migProfile struct {
	gpu.Profile
	driverID uint32
}

// instance is a GPU instance with its compute instances.
type instance struct {
	gpu.Instance
	handle                 nvml.GpuInstance
	computeInstances       []nvml.ComputeInstance
	fullSizeComputeProfile *nvml.ComputeInstanceProfileInfo // profile of a compute instance that spans the whole GPU instance
	device                 nvml.Device                      // the MIG device; set only if there is a compute instance
}

// listGPUs returns the GPUs sorted by UUID. It logs and skips a GPU whose identity cannot be read.
func (l *library) listGPUs() (out []*gpuHandle, err error) {
	count, ret := l.DeviceGetCount()
	if err := errorFromReturn("count GPUs", ret); err != nil {
		return nil, err
	}
	for i := range count {
		c := &gpuHandle{}
		var rets [5]nvml.Return
		c.dev, rets[0] = l.DeviceGetHandleByIndex(i)
		if rets[0] == nvml.SUCCESS {
			var pci nvml.PciInfo
			c.UUID, rets[1] = c.dev.GetUUID()
			c.Model, rets[2] = c.dev.GetName()
			c.Minor, rets[3] = c.dev.GetMinorNumber()
			pci, rets[4] = c.dev.GetPciInfo()
			c.Bus = fmt.Sprintf("%04x:%02x:%02x.0", pci.Domain, pci.Bus, pci.Device)
		}
		if err := errorFromReturn(fmt.Sprintf("read the name of GPU %d", i), slices.Max(rets[:])); err != nil {
			fmt.Fprintln(l.log, err)
			continue
		}
		out = append(out, c)
	}
	if count > 0 && len(out) == 0 {
		return nil, fmt.Errorf("%w: none of %d GPUs responds", gpu.ErrLost, count)
	}
	slices.SortFunc(out, func(a, b *gpuHandle) int { return cmp.Compare(a.UUID, b.UUID) })
	return out, nil
}

// refreshGPU reads the memory, health, MIG profiles and instances of a GPU. An error means that it is unusable.
func (l *library) refreshGPU(c *gpuHandle) error {
	memory, ret := c.dev.GetMemoryInfo()
	if err := errorFromReturn("read its memory", ret); err != nil {
		return err
	}
	c.MemoryBytes = int64(memory.Total)
	field := []nvml.FieldValue{{FieldId: nvml.FI_DEV_GET_GPU_RECOVERY_ACTION}} // since driver 565
	if !l.missingFeatures["recovery"] && c.dev.GetFieldValues(field) == nvml.SUCCESS && nvml.Return(field[0].NvmlReturn) == nvml.SUCCESS {
		if action := binary.NativeEndian.Uint32(field[0].Value[:]); action != 0 {
			return fmt.Errorf("%w: the driver asks for recovery action %d", gpu.ErrLost, action)
		}
	}
	if l.missingFeatures["MIG"] {
		return nil
	}
	mode, _, ret := c.dev.GetMigMode()
	if ret == nvml.ERROR_NOT_SUPPORTED {
		return nil
	}
	if err := errorFromReturn("read its MIG mode", ret); err != nil || mode != nvml.DEVICE_MIG_ENABLE {
		return err
	}
	c.MIG = true
	if err := c.readProfiles(); err != nil {
		return err
	}
	// List the instances by profile, because listing MIG devices misses those without a compute instance.
	for _, k := range c.profiles {
		handles, ret := c.dev.GetGpuInstances(k.info())
		if err := errorFromReturn("list its MIG instances", ret); err != nil {
			return err
		}
		for _, gi := range handles {
			i, err := c.readInstance(k, gi)
			if err != nil {
				return err
			}
			c.instances = append(c.instances, i)
		}
	}
	slices.SortFunc(c.instances, func(a, b instance) int { return cmp.Compare(a.Start, b.Start) })
	for _, k := range c.profiles {
		c.Profiles = append(c.Profiles, k.Profile)
		c.Compute, c.Memory = max(c.Compute, k.Compute), max(c.Memory, slices.Max(k.Starts)+k.Size)
	}
	for _, i := range c.instances {
		c.Instances = append(c.Instances, i.Instance)
	}
	return nil
}

// info returns the profile in the form that NVML functions take. It sets only the two fields that they read.
func (k migProfile) info() *nvml.GpuInstanceProfileInfo {
	return &nvml.GpuInstanceProfileInfo{Id: k.driverID, InstanceCount: uint32(k.Max)}
}

// readProfiles fills c.profiles with the MIG profiles that the GPU supports.
func (c *gpuHandle) readProfiles() error {
	for id := range nvml.GPU_INSTANCE_PROFILE_COUNT {
		info, ret := c.dev.GetGpuInstanceProfileInfoV(id).V2()
		if ret == nvml.ERROR_NOT_SUPPORTED || ret == nvml.ERROR_INVALID_ARGUMENT {
			continue // a profile of other GPUs or newer drivers
		}
		if err := errorFromReturn("read a profile", ret); err != nil {
			return err
		}
		var name []byte
		for _, char := range info.Name {
			name = append(name, byte(char))
		}
		text, _, _ := strings.Cut(string(name), "\x00")
		k := migProfile{driverID: info.Id, Profile: gpu.Profile{
			ID: id, Name: strings.TrimPrefix(text, "MIG "), Compute: int(info.SliceCount),
			MemoryBytes: int64(info.MemorySizeMB) << 20, Max: int(info.InstanceCount),
		}}
		placements, ret := c.dev.GetGpuInstancePossiblePlacements(k.info())
		if err := errorFromReturn("read the placements of "+k.Name, ret); err != nil {
			return err
		}
		for _, at := range placements {
			k.Starts, k.Size = append(k.Starts, int(at.Start)), int(at.Size)
		}
		if len(placements) > 0 && k.Max > 0 {
			slices.Sort(k.Starts)
			c.profiles = append(c.profiles, k)
		}
	}
	return nil
}

// readInstance reads the GPU instance gi, which has the profile k, and its compute instances.
func (c *gpuHandle) readInstance(k migProfile, gi nvml.GpuInstance) (i instance, err error) {
	info, ret := gi.GetInfo()
	if err := errorFromReturn("read a MIG instance", ret); err != nil {
		return i, err
	}
	i = instance{handle: gi, Instance: gpu.Instance{ID: k.ID, Start: int(info.Placement.Start), Size: int(info.Placement.Size)}}
	for id := range nvml.COMPUTE_INSTANCE_PROFILE_COUNT {
		profile, ret := gi.GetComputeInstanceProfileInfo(id, nvml.COMPUTE_INSTANCE_ENGINE_PROFILE_SHARED)
		if ret != nvml.SUCCESS {
			continue // the GPU instance is too small for this compute profile
		}
		if i.fullSizeComputeProfile == nil && int(profile.SliceCount) == k.Compute {
			i.fullSizeComputeProfile = &profile
		}
		some, ret := gi.GetComputeInstances(&profile)
		if err := errorFromReturn("list compute instances", ret); err != nil {
			return i, err
		}
		i.computeInstances = append(i.computeInstances, some...)
	}
	if len(i.computeInstances) == 0 {
		return i, nil
	}
	first, ret := i.computeInstances[0].GetInfo()
	if err := errorFromReturn("read a compute instance", ret); err != nil {
		return i, err
	}
	i.device, i.Devices = first.Device, devices.InstanceFiles(c.Minor, int(info.Id), int(first.Id))
	i.UUID, ret = first.Device.GetUUID()
	return i, errorFromReturn("read the UUID of a MIG device", ret)
}
