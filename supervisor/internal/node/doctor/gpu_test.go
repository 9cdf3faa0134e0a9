package doctor

import (
	"maps"
	"os"
	"strings"
	"testing"
)

// readSystemdUnit returns the settings of a file in configs/systemd, applied on top of base.
func readSystemdUnit(t *testing.T, name string, base map[string]string) map[string]string {
	t.Helper()
	text, err := os.ReadFile("../../../../configs/systemd/" + name)
	if err != nil {
		t.Fatal(err)
	}
	settings := map[string]string{}
	maps.Copy(settings, base)
	for line := range strings.Lines(string(text)) {
		if setting, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(line, "#") {
			settings[setting] = value
		}
	}
	return settings
}

// formatSystemdProperties formats settings as systemctl show prints them.
func formatSystemdProperties(settings map[string]string) string {
	var b strings.Builder
	for setting, value := range settings {
		b.WriteString(setting + "=" + value + "\n")
	}
	return b.String()
}

// The service has no capabilities, so a separate unit has to prepare the GPUs before it starts.
func TestSystemdGPUDropInRunsGPUSetupUnitBeforeTheService(t *testing.T) {
	service := readSystemdUnit(t, "bulkhead.service", nil)
	if service["NoNewPrivileges"] != "yes" || service["CapabilityBoundingSet"] != "" {
		t.Error("the service can gain capabilities")
	}

	const prepareUnit = "bulkhead-gpu-prepare.service"
	withDropIn := readSystemdUnit(t, "gpu.conf", service)
	if withDropIn["Wants"] != prepareUnit || withDropIn["After"] != prepareUnit {
		t.Errorf("Wants=%q, After=%q; want %s in both", withDropIn["Wants"], withDropIn["After"], prepareUnit)
	}
	if command := readSystemdUnit(t, prepareUnit, nil)["ExecStart"]; !strings.Contains(command, "bulkhead gpu prepare --config") {
		t.Errorf("%s runs %q", prepareUnit, command)
	}
}

func TestSystemdUnitPassesGPUChecksOnlyWithTheGPUDropInFile(t *testing.T) {
	service := readSystemdUnit(t, "bulkhead.service", nil)
	for _, check := range checkSystemdUnit(formatSystemdProperties(service)) {
		if check.On || !strings.Contains(check.Detail, "gpu.conf") {
			t.Errorf("without the drop-in: %+v", check)
		}
	}

	checks := checkSystemdUnit(formatSystemdProperties(readSystemdUnit(t, "gpu.conf", service)))
	if len(checks) != 4 {
		t.Errorf("got %d checks, want 4", len(checks))
	}
	for _, check := range checks {
		if !check.On || check.Detail != "" {
			t.Errorf("with the drop-in: %+v", check)
		}
	}
}

func TestEachSystemdSettingThatBlocksGPUsFailsExactlyOneCheck(t *testing.T) {
	withDropIn := readSystemdUnit(t, "gpu.conf", readSystemdUnit(t, "bulkhead.service", nil))
	for _, tc := range []struct{ layer, setting, value string }{
		{"gpu nodes", "PrivateDevices", "yes"},
		{"gpu access", "DeviceAllow", ""},
		{"gpu code", "MemoryDenyWriteExecute", "yes"},
		{"gpu proc", "ProtectKernelLogs", "yes"},
	} {
		settings := maps.Clone(withDropIn)
		settings[tc.setting] = tc.value
		for _, check := range checkSystemdUnit(formatSystemdProperties(settings)) {
			if wantOn := check.Layer != tc.layer; check.On != wantOn {
				t.Errorf("with %s=%s: %+v", tc.setting, tc.value, check)
			}
		}
	}
}
