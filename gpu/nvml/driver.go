//go:build cgo

package nvml

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// Driver implements gpu.Driver with NVML. It is meant for one call per process and ignores fencing tokens,
// because agent.Client checks them across processes.
type Driver struct {
	Log io.Writer // receives a line for each missing NVML function and each GPU that is skipped
}

var _ gpu.Driver = Driver{}

// Inventory implements gpu.Driver.
func (d Driver) Inventory(context.Context) (inv gpu.Inventory, err error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return inv, err
	}
	l, err := openLibrary(d.Log)
	if err != nil {
		return inv, err
	}
	version, ret := l.SystemGetDriverVersion()
	if err := errorFromReturn("read the driver's version", ret); err != nil {
		return inv, err
	}
	gpus, err := l.listGPUs()
	for _, c := range gpus {
		if err := l.refreshGPU(c); err != nil {
			c.Fault = err.Error()
		}
		inv.GPUs = append(inv.GPUs, c.Device)
	}
	inv.Boot, inv.Driver = strings.TrimSpace(string(boot)), version
	return inv, err
}

// resolvePlacement returns the GPU and the profile of p, and the instance at p if there is one. It fails
// if the GPU is unusable or does not support p.
func (d Driver) resolvePlacement(p gpu.SlicePlacement) (c *gpuHandle, k migProfile, i *instance, err error) {
	l, err := openLibrary(d.Log)
	if err != nil {
		return nil, k, nil, err
	}
	gpus, err := l.listGPUs()
	if err != nil {
		return nil, k, nil, err
	}
	at := slices.IndexFunc(gpus, func(c *gpuHandle) bool { return c.UUID == p.GPU })
	if at < 0 {
		return nil, k, nil, fmt.Errorf("%w: %s", gpu.ErrAbsent, p.GPU)
	}
	c = gpus[at]
	if err := l.refreshGPU(c); err != nil {
		return nil, k, nil, err
	}
	at = slices.IndexFunc(c.profiles, func(k migProfile) bool {
		return k.ID == p.ID && k.Size == p.Size && slices.Contains(k.Starts, p.Start)
	})
	if at < 0 {
		return nil, k, nil, fmt.Errorf("%w: profile %d at %d:%d, MIG mode %t", gpu.ErrUnsupported, p.ID, p.Start, p.Size, c.MIG)
	}
	k = c.profiles[at]
	at = slices.IndexFunc(c.instances, func(i instance) bool { return i.ID == p.ID && i.Start == p.Start })
	if at >= 0 {
		i = &c.instances[at]
	}
	return c, k, i, nil
}

// Ensure implements gpu.Driver.
func (d Driver) Ensure(_ context.Context, p gpu.SlicePlacement, _ uint64) (none gpu.Instance, err error) {
	c, k, i, err := d.resolvePlacement(p)
	if err != nil {
		return none, err
	}
	if i == nil {
		gi, ret := c.dev.CreateGpuInstanceWithPlacement(k.info(), &nvml.GpuInstancePlacement{Start: uint32(p.Start), Size: uint32(p.Size)})
		if err := errorFromReturn("create a GPU instance", ret); err != nil {
			return none, err
		}
		made, err := c.readInstance(k, gi)
		if err != nil {
			return none, err
		}
		i = &made
	}
	if len(i.computeInstances) > 0 {
		return i.Instance, nil
	}
	if i.fullSizeComputeProfile == nil {
		return none, fmt.Errorf("%w: no compute instance has all %d slices", gpu.ErrUnsupported, k.Compute)
	}
	if _, ret := i.handle.CreateComputeInstance(i.fullSizeComputeProfile); ret != nvml.SUCCESS {
		return none, errorFromReturn("create a compute instance", ret)
	}
	full, err := c.readInstance(k, i.handle)
	return full.Instance, err
}

// Remove implements gpu.Driver.
func (d Driver) Remove(_ context.Context, p gpu.SlicePlacement, uuid string, _ uint64) error {
	_, _, i, err := d.resolvePlacement(p)
	if err != nil || i == nil {
		return err
	}
	if i.UUID != uuid {
		return fmt.Errorf("%w: the instance at %d is %q, not %q", gpu.ErrStale, p.Start, i.UUID, uuid)
	}
	for _, ci := range i.computeInstances {
		if err := errorFromReturn("destroy a compute instance", ci.Destroy()); err != nil {
			return err
		}
	}
	return errorFromReturn("destroy a GPU instance", i.handle.Destroy())
}

// Sample implements gpu.Driver. NVML does not report Busy for a MIG instance.
func (d Driver) Sample(_ context.Context, uuids []string) ([]gpu.Sample, error) {
	l, err := openLibrary(d.Log)
	if err != nil {
		return nil, err
	}
	gpus, err := l.listGPUs()
	if err != nil {
		return nil, err
	}
	devices := map[string]nvml.Device{}
	for _, c := range gpus {
		_ = l.refreshGPU(c) // devices that could not be read get negative values
		devices[c.UUID] = c.dev
		for _, i := range c.instances {
			devices[i.UUID] = i.device
		}
	}
	out := make([]gpu.Sample, len(uuids))
	for i, uuid := range uuids {
		out[i] = gpu.Sample{UUID: uuid, MemoryBytes: -1, Busy: -1}
		dev := devices[uuid]
		if dev == nil {
			continue
		}
		if memory, ret := dev.GetMemoryInfo(); ret == nvml.SUCCESS {
			out[i].MemoryBytes = int64(memory.Used)
		}
		if l.missingFeatures["load"] {
			continue
		}
		if use, ret := dev.GetUtilizationRates(); ret == nvml.SUCCESS {
			out[i].Busy = float64(use.Gpu) / 100
		}
	}
	return out, nil
}
