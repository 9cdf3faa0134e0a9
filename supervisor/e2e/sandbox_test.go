package e2e_test

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// sandboxLayer is the status of one isolation mechanism, such as seccomp, as printed by `bulkhead doctor -o json`.
type sandboxLayer struct {
	Layer    string
	On       bool
	Required bool
	Detail   string
}

// sandboxLayers returns the status that `bulkhead doctor` reports for each isolation mechanism (layer), by name.
func (n *node) sandboxLayers() map[string]sandboxLayer {
	n.t.Helper()
	out := map[string]sandboxLayer{}
	for _, l := range decode[[]sandboxLayer](n.t, n.run("", "doctor", "-o", "json").Stdout) {
		out[l.Layer] = l
	}
	return out
}

// Every layer that `doctor` reports as on is visible in /proc: each worker has its own namespaces, no
// capabilities, no_new_privs, a seccomp filter and, under root, its own user ID.
func TestReportedWorkerSandboxFeaturesAreVisibleInProcFilesystem(t *testing.T) {
	t.Parallel()
	n, _ := sharedDevNode(t)
	n.chat(200, n.DevEnv["ACME_PROD_KEY"], echoBody("x"))
	n.chat(200, n.DevEnv["GLOBEX_PROD_KEY"], echoBody("x"))
	workers := []int{n.requireSingleProcess(testbed.WorkerTitle + "acme"), n.requireSingleProcess(testbed.WorkerTitle + "globex")}
	layers := n.sandboxLayers()
	if len(layers) < 13 {
		t.Fatalf("doctor knows %d layers", len(layers))
	}
	seen := map[string]int{}
	for _, pid := range workers {
		status := readProcStatus(t, pid)
		for name, want := range map[string]string{"CapEff": "0000000000000000", "CapPrm": "0000000000000000", "NoNewPrivs": "1", "Seccomp": "2"} {
			seccompOff := name == "Seccomp" && !layers["seccomp"].On
			capabilitiesOff := strings.HasPrefix(name, "Cap") && !layers["capabilities"].On
			if status[name] != want && !seccompOff && !capabilitiesOff {
				t.Errorf("process %d has %s %s, want %s", pid, name, status[name], want)
			}
		}
		for ns, name := range map[string]string{"user": "userns", "mnt": "mount", "pid": "pid", "net": "net", "ipc": "ipc", "uts": "uts"} {
			mine, _ := os.Readlink("/proc/self/ns/" + ns)
			theirs, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/%s", pid, ns))
			if err != nil {
				t.Logf("the namespace %s of a worker cannot be read here: %v", ns, err)
				continue
			}
			seen[theirs]++
			shared := theirs == mine || seen[theirs] > 1
			if layers[name].On && shared {
				t.Errorf("process %d shares its %s namespace", pid, ns)
			}
		}
	}
	if layers["uid"].On {
		a, b := readProcStatus(t, workers[0])["Uid"], readProcStatus(t, workers[1])["Uid"]
		if a == b || strings.HasPrefix(a, "0\t") {
			t.Errorf("uids %q and %q", a, b)
		}
	}
}

func readProcStatus(t *testing.T, pid int) map[string]string {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	requireNoError(t, err)
	out := map[string]string{}
	for line := range strings.Lines(string(b)) {
		key, v, _ := strings.Cut(line, ":")
		out[key] = strings.TrimSpace(v)
	}
	return out
}

// In strict isolation mode, a node starts only if the host supports every isolation mechanism of the sandbox.
// Otherwise it names the missing ones.
func TestStrictIsolationModeStartsOnlyWithEverySandboxFeature(t *testing.T) {
	longParallelTest(t)
	n := startServer(t, "")
	n.stop()
	file := n.ConfigPath
	b, err := os.ReadFile(file)
	requireNoError(t, err)
	writeFile(t, file, strings.Replace(string(b), "mode: best-effort", "mode: strict", 1))
	var missing []string
	for _, l := range n.sandboxLayers() {
		if !l.On && l.Layer != "fips140" && !strings.HasPrefix(l.Layer, "gpu") { // These are not sandbox layers.
			missing = append(missing, l.Layer)
		}
	}
	slices.Sort(missing)
	if len(missing) == 0 {
		n.start()
		return
	}
	result := n.run("", n.Args...)
	if result.ExitCode != 2 {
		t.Errorf("exit %d where %v are missing: %s", result.ExitCode, missing, result.Stderr)
	}
	for _, name := range missing {
		if !strings.Contains(result.Stderr, name) {
			t.Errorf("%s is missing and not named: %s", name, result.Stderr)
		}
	}
	if d := n.run("", "doctor", "--config", file, "-o", "json"); d.ExitCode != 1 || !json.Valid([]byte(d.Stdout)) {
		t.Errorf("doctor: exit %d: %s", d.ExitCode, d.Stdout)
	}
}
