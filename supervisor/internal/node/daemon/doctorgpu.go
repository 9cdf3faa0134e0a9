package daemon

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"github.com/bulkhead-ai/bulkhead/gpu/agent"
	"github.com/bulkhead-ai/bulkhead/gpu/devices"
	"golang.org/x/sys/unix"
)

// gpuRows says whether hosted models can use NVIDIA cards here. Where there is no card, or no
// program for them, that is the only row.
func gpuRows() []checkedLayer {
	c, err := agent.Start(agent.Config{})
	if err != nil {
		return []checkedLayer{{Layer: "gpu", Detail: err.Error()}}
	}
	defer c.Close()
	inv, err := c.Inventory(context.Background())
	if err != nil {
		return []checkedLayer{{Layer: "gpu", Detail: err.Error()}}
	}
	cut, faults := 0, ""
	for _, card := range inv.GPUs {
		if card.MIG {
			cut++
		}
		if card.Fault != "" {
			faults += fmt.Sprintf("; %s: %s", card.UUID, card.Fault)
		}
	}
	rows := []checkedLayer{
		{Layer: "gpu", On: faults == "", Detail: fmt.Sprintf("driver %s, %d cards, %d in MIG mode%s", inv.Driver, len(inv.GPUs), cut, faults)},
		gpuRights(devices.CapabilityFile(devices.Config)),
	}
	unit, err := exec.Command("systemctl", "show", "bulkhead.service").Output()
	if err != nil || !strings.Contains(string(unit), "\nLoadState=loaded\n") {
		return rows // not run by systemd
	}
	return append(rows, gpuUnit(string(unit))...)
}

// gpuRights looks at the one thing that the service cannot do for itself.
func gpuRights(node string) checkedLayer {
	var s unix.Stat_t
	if err := unix.Stat(node, &s); err == nil && s.Gid != 0 && s.Mode&0o040 != 0 {
		return checkedLayer{Layer: "gpu rights", On: true, Detail: fmt.Sprintf("group %d may change MIG instances", s.Gid)}
	}
	return checkedLayer{Layer: "gpu rights", Detail: "only root may change MIG instances: enable bulkhead-gpu-prepare.service"}
}

// gpuUnit finds the settings of the service that shut GPUs out, in the output of systemctl show.
func gpuUnit(properties string) (rows []checkedLayer) {
	has := func(setting string) bool { return strings.Contains("\n"+properties, "\n"+setting) }
	for _, r := range []struct {
		layer, why string
		blocked    bool
	}{
		{"gpu nodes", "PrivateDevices hides the cards from the service", !has("PrivateDevices=no")},
		{"gpu access", "DevicePolicy=closed without DeviceAllow=char-nvidia* refuses the cards", !has("DevicePolicy=auto") && !has("DeviceAllow=char-nvidia")},
		{"gpu code", "MemoryDenyWriteExecute ends servers that compile code", !has("MemoryDenyWriteExecute=no")},
		{"gpu proc", "ProtectKernelTunables or ProtectKernelLogs keeps servers from a /proc of their own", !has("ProtectKernelTunables=no") || !has("ProtectKernelLogs=no")},
	} {
		row := checkedLayer{Layer: r.layer, On: !r.blocked}
		if r.blocked {
			row.Detail = r.why + ": install the drop-in gpu.conf"
		}
		rows = append(rows, row)
	}
	return rows
}
