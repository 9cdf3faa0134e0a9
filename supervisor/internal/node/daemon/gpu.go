package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/agent"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/gpuslice"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// openGPUSliceManager opens the manager that allocates GPU slices (shares of GPU, CPU and memory) to the tenants on
// this node that have requested them.
func (n *Node) openGPUSliceManager() error {
	if err := n.openGPUDriver(); err != nil {
		return err
	}
	bootID, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return fmt.Errorf("read the boot ID: %w", err)
	}
	host, err := hostResources(n.cfg.Slices)
	if err != nil {
		return err
	}

	n.gpuSliceManager, err = gpuslice.Open(gpuslice.Config{
		Node:    n.cfg.NodeID,
		Cluster: n.cluster,
		Driver:  n.gpu,
		Host:    host,
		BootID:  strings.TrimSpace(string(bootID)),
		Dir:     filepath.Join(n.cfg.DataDir, "slices"),
		Charge:  n.chargeSliceUsage,
		Log:     n.log.Named("gpuslice"),
	})
	if err != nil {
		return err
	}
	n.gpuSliceManager.SetServing(false) // no slices are allocated or billed until the node acquires its lease
	return nil
}

// openGPUDriver starts the GPU agent. It leaves n.gpu nil if there is no GPU or no bulkhead-gpu.
func (n *Node) openGPUDriver() error {
	driver, err := agent.Start(agent.Config{Log: n.log.Named("gpu")})
	if errors.Is(err, gpu.ErrAbsent) {
		n.log.Info("no GPUs", zap.Error(err))
		return nil
	}
	if err != nil {
		return fmt.Errorf("start the GPU driver: %w", err)
	}
	n.gpu = driver
	n.onClose(func() { driver.Close() })
	return nil
}

// gpuSliceChargeRequest asks another node to bill one of its tenants for GPU slice time; see callChargeSlice.
type gpuSliceChargeRequest struct {
	Tenant bulkhead.TenantID  `json:"tenant"`
	Usage  control.SliceUsage `json:"usage"`
}

// chargeSliceUsage charges usage on the node that runs the tenant now, which may be another node
// than the one that held the slice.
func (n *Node) chargeSliceUsage(ctx context.Context, tenant bulkhead.TenantID, usage control.SliceUsage) error {
	if node, remote := n.remoteNodeOf(tenant); remote {
		return n.transport.Call(ctx, node, callChargeSlice, gpuSliceChargeRequest{tenant, usage}, nil)
	}
	return n.tenants.Charge(ctx, tenant, usage)
}

// handleSliceUsageCharge handles callChargeSlice: it bills a tenant of this node for the time in which it held a
// GPU slice.
func (n *Node) handleSliceUsageCharge(ctx context.Context, req gpuSliceChargeRequest) (struct{}, error) {
	return struct{}{}, n.tenants.Charge(ctx, req.Tenant, req.Usage)
}

// hostResources returns the CPU and memory that the node offers to model servers. The defaults are
// all CPUs and half of the memory.
func hostResources(cfg configs.Slices) (gpu.Resources, error) {
	resources := gpu.Resources{CPUMilli: int64(cfg.CPU), MemoryBytes: int64(cfg.Memory)}
	if resources.CPUMilli == 0 {
		resources.CPUMilli = int64(runtime.NumCPU()) * 1000
	}
	if resources.MemoryBytes == 0 {
		var info unix.Sysinfo_t
		if err := unix.Sysinfo(&info); err != nil {
			return resources, fmt.Errorf("read the memory size: %w", err)
		}
		resources.MemoryBytes = int64(info.Totalram) * int64(info.Unit) / 2
	}
	return resources, nil
}
