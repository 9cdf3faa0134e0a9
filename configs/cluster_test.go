package configs

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestAdvertisedAddressDefaultsToListenAddressUnlessThatIsAWildcard(t *testing.T) {
	for _, tt := range []struct {
		cluster, want string
		reachable     bool
	}{
		{`{listen: "10.0.0.11:8082"}`, "10.0.0.11:8082", true},
		{`{listen: "n1.example:8082"}`, "n1.example:8082", true},
		{`{listen: "[fd00::1]:8082"}`, "[fd00::1]:8082", true},
		{`{listen: ":8082"}`, "", false},
		{`{listen: "0.0.0.0:8082"}`, "", false},
		{`{listen: "[::]:8082"}`, "", false},
		{`{listen: "127.0.0.1:0"}`, "", false},
		{`{listen: ":8082", advertise: "n1.example:18082"}`, "n1.example:18082", true},
		{`{listen: "10.0.0.11:8082", advertise: "n1.example:8082"}`, "n1.example:8082", true},
	} {
		s, err := Decode("s.yaml", strings.NewReader("node_id: n1\nallow_plain: true\ncluster: "+tt.cluster+"\n"))
		if err != nil {
			t.Errorf("%s: %v", tt.cluster, err)
			continue
		}
		if got := s.Cluster.Advertise; got != tt.want || (s.Cluster.CheckAdvertise() == nil) != tt.reachable {
			t.Errorf("%s: advertised as %q, %v", tt.cluster, got, s.Cluster.CheckAdvertise())
		}
	}
	if err := (Cluster{Advertise: "nowhere"}).CheckAdvertise(); err == nil {
		t.Error("an address that is none is reachable")
	}
}

func TestNodeLabelsAndCapacityAreDecoded(t *testing.T) {
	s, err := Decode("s.yaml", strings.NewReader(
		"node_id: n1\nallow_plain: true\nnode:\n  labels: {bank.example/zone: a, spare: \"\"}\n  capacity: {memory: 48GiB, cpu: 7.5}\n"))
	if err != nil {
		t.Fatal(err)
	}
	if s.Node.Capacity != (Capacity{48 << 30, 7500}) || s.Node.Labels["bank.example/zone"] != "a" || len(s.Node.Labels) != 2 {
		t.Errorf("got %+v", s.Node)
	}
	if s.Cluster.RaftMultiplier != 1 {
		t.Errorf("raft_multiplier is %d by default", s.Cluster.RaftMultiplier)
	}
}

// The systemd unit must give running requests time to finish, restart a node whose disk stalled,
// and not restart a node that was excluded from the cluster.
func TestSystemdUnitRestartsOnFailure(t *testing.T) {
	raw, err := os.ReadFile("systemd/bulkhead.service")
	if err != nil {
		t.Fatal(err)
	}
	unit := map[string]string{}
	for line := range strings.Lines(string(raw)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(line, "#") {
			unit[name] = value
		}
	}
	if unit["Restart"] != "on-failure" || unit["StartLimitIntervalSec"] != "0" || unit["KillMode"] != "mixed" {
		t.Errorf("restart %q, start limit %q, kill mode %q", unit["Restart"], unit["StartLimitIntervalSec"], unit["KillMode"])
	}
	if got := strings.Fields(unit["RestartPreventExitStatus"]); !slices.Equal(got, []string{"2", "4"}) {
		t.Errorf("not restarted after %v; want 2 (configuration) and 4 (must stay away), not 3 (stall)", got)
	}
	stop, err := time.ParseDuration(unit["TimeoutStopSec"])
	if err != nil || stop < 2*Defaults().Gateway.DrainTimeout {
		t.Errorf("killed after %q, but requests may run for %s", unit["TimeoutStopSec"], Defaults().Gateway.DrainTimeout)
	}
}

// The filter @system-service lacks the sandboxing system calls, without which no node starts.
func TestSystemdUnitAllowsSandboxSyscalls(t *testing.T) {
	raw, err := os.ReadFile("systemd/bulkhead.service")
	if want := "\nSystemCallFilter=seccomp landlock_create_ruleset landlock_add_rule landlock_restrict_self\n"; err != nil || !strings.Contains(string(raw), want) {
		t.Errorf("the unit lacks %q: %v", want, err)
	}
}
