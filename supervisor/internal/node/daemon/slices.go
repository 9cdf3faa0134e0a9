package daemon

import (
	"context"
	"encoding/json"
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

// callCharge charges held time of a tenant that the called node runs.
const callCharge = "slices/charge"

// openSlices opens what brings the claims of this node's tenants to slices, and the driver
// of its GPUs if it has any.
func (n *Node) openSlices() error {
	if err := n.openGPU(); err != nil {
		return err
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return fmt.Errorf("read the boot id: %w", err)
	}
	host, err := hostShare(n.cfg.Slices)
	if err != nil {
		return err
	}
	if m := n.member; m != nil {
		m.transport.HandleCall(callCharge, func(ctx context.Context, _ string, in json.RawMessage) (any, error) {
			var c heldBy
			if err := json.Unmarshal(in, &c); err != nil {
				return nil, fmt.Errorf("decode held time: %w", err)
			}
			return struct{}{}, n.manager.Charge(ctx, c.Tenant, c.Held)
		})
	}
	n.slices, err = gpuslice.Open(gpuslice.Config{
		Node: n.cfg.NodeID, Cluster: n.cluster, Driver: n.gpu, Host: host, BootID: strings.TrimSpace(string(boot)),
		Dir: filepath.Join(n.cfg.DataDir, "slices"), Charge: n.charge, Log: n.log.Named("gpuslice"),
	})
	if err == nil && n.member != nil {
		n.slices.SetServing(false) // until gained
	}
	return err
}

// openGPU starts the driver. A node without cards, or without the program for them, has
// none.
func (n *Node) openGPU() error {
	driver, err := agent.Start(agent.Config{Log: n.log.Named("gpu")})
	if errors.Is(err, gpu.ErrAbsent) {
		n.log.Info("no GPUs", zap.Error(err))
		return nil
	}
	if err != nil {
		return fmt.Errorf("start the driver of the GPUs: %w", err)
	}
	n.gpu = driver
	n.onClose(func() { driver.Close() })
	return nil
}

// heldBy is the argument of callCharge.
type heldBy struct {
	Tenant bulkhead.TenantID  `json:"tenant"`
	Held   control.SliceUsage `json:"held"`
}

// charge charges held time on the node that runs the tenant now: it may have moved since.
func (n *Node) charge(ctx context.Context, tenant bulkhead.TenantID, h control.SliceUsage) error {
	t, _ := n.cluster.State().View().Tenant(tenant)
	if n.member == nil || t.Assigned == "" || t.Assigned == n.cfg.NodeID {
		return n.manager.Charge(ctx, tenant, h)
	}
	return n.member.transport.Call(ctx, t.Assigned, callCharge, heldBy{tenant, h}, nil)
}

// hostShare returns what the node offers to model servers.
func hostShare(c configs.Slices) (gpu.Resources, error) {
	share := gpu.Resources{CPUMilli: int64(c.CPU), MemoryBytes: int64(c.Memory)}
	if share.CPUMilli == 0 {
		share.CPUMilli = int64(runtime.NumCPU()) * 1000
	}
	if share.MemoryBytes == 0 {
		var machine unix.Sysinfo_t
		if err := unix.Sysinfo(&machine); err != nil {
			return share, fmt.Errorf("read the size of the memory: %w", err)
		}
		share.MemoryBytes = int64(machine.Totalram) * int64(machine.Unit) / 2
	}
	return share, nil
}
