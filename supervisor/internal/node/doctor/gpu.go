package doctor

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"github.com/bulkhead-ai/bulkhead/gpu/agent"
	"github.com/bulkhead-ai/bulkhead/gpu/devices"

	"golang.org/x/sys/unix"
)

// checkGPUs checks whether hosted models can use NVIDIA GPUs on this host. If there is no GPU or no
// bulkhead-gpu program, it returns a single result that says so.
func checkGPUs() []Check {
	driver, err := agent.Start(agent.Config{})
	if err != nil {
		return []Check{{Layer: "gpu", Detail: err.Error()}}
	}
	defer driver.Close()
	inventory, err := driver.Inventory(context.Background())
	if err != nil {
		return []Check{{Layer: "gpu", Detail: err.Error()}}
	}

	inMIGMode, faults := 0, ""
	for _, gpu := range inventory.GPUs {
		if gpu.MIG {
			inMIGMode++
		}
		if gpu.Fault != "" {
			faults += fmt.Sprintf("; %s: %s", gpu.UUID, gpu.Fault)
		}
	}
	summary := fmt.Sprintf("driver %s, %d GPUs, %d in MIG mode%s", inventory.Driver, len(inventory.GPUs), inMIGMode, faults)
	checks := []Check{
		{Layer: "gpu", On: faults == "", Detail: summary},
		checkMIGPermission(devices.CapabilityFile(devices.Config)),
	}

	properties, err := exec.Command("systemctl", "show", "bulkhead.service").Output()
	if err != nil || !strings.Contains(string(properties), "\nLoadState=loaded\n") {
		return checks // the node is not run by systemd
	}
	return append(checks, checkSystemdUnit(string(properties))...)
}

// checkMIGPermission checks whether a group other than root may read the capability file that is
// needed to change MIG instances. The service cannot grant itself that permission.
func checkMIGPermission(capabilityFile string) Check {
	var stat unix.Stat_t
	if err := unix.Stat(capabilityFile, &stat); err == nil && stat.Gid != 0 && stat.Mode&unix.S_IRGRP != 0 {
		return Check{Layer: "gpu rights", On: true, Detail: fmt.Sprintf("group %d may change MIG instances", stat.Gid)}
	}
	return Check{Layer: "gpu rights", Detail: "only root may change MIG instances: enable bulkhead-gpu-prepare.service"}
}

// checkSystemdUnit looks for settings that block GPUs in properties, the output of systemctl show.
func checkSystemdUnit(properties string) []Check {
	has := func(setting string) bool { return strings.Contains("\n"+properties, "\n"+setting) }
	checks := []Check{
		{
			Layer:  "gpu nodes",
			On:     has("PrivateDevices=no"),
			Detail: "PrivateDevices hides the GPUs from the service",
		},
		{
			Layer:  "gpu access",
			On:     has("DevicePolicy=auto") || has("DeviceAllow=char-nvidia"),
			Detail: "DevicePolicy=closed without DeviceAllow=char-nvidia* denies access to the GPUs",
		},
		{
			Layer:  "gpu code",
			On:     has("MemoryDenyWriteExecute=no"),
			Detail: "MemoryDenyWriteExecute breaks model servers that compile code",
		},
		{
			Layer:  "gpu proc",
			On:     has("ProtectKernelTunables=no") && has("ProtectKernelLogs=no"),
			Detail: "ProtectKernelTunables or ProtectKernelLogs prevents model servers from mounting their own /proc",
		},
	}
	for i := range checks {
		if checks[i].On {
			checks[i].Detail = ""
		} else {
			checks[i].Detail += ": install the drop-in gpu.conf"
		}
	}
	return checks
}
