package spawn

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

func TestWorkerRunsWithTheIsolationMechanismsThatTheSpawnerReports(t *testing.T) {
	s := startSpawner(t, nil)
	w := startTestWorker(t, s, "acme", tenantDir(t, "acme"), Limits{})
	a, err := w.sendEscapeInstructions(escapeInstructions{Sandbox: s.Sandbox(), Attempts: []string{"data"}, Wait: true})
	if err != nil || a.Err != "" {
		t.Fatalf("lock down: %v %s (%s)", err, a.Err, w.killAndReadStderr())
	}
	for _, l := range a.Layers {
		t.Logf("%-13s %-5v %s", l.Name, l.On, l.Detail)
	}
	for _, host := range s.Layers() {
		if got := findSandboxLayer(a.Layers, host.Name); got.On != host.On {
			t.Errorf("layer %s: the worker has %+v, the host promised %+v", host.Name, got, host)
		}
	}
	if got := w.nextEscapeOutcome(); got != "" {
		t.Errorf("using the data directory: %s", got)
	}
	checkWorkerProcessInProcfs(t, w.PID())
	if err := s.MarkReady(w.Process); err != nil {
		t.Errorf("ready: %v", err)
	}
	w.control.Close()
	if e := w.wait(); e.Code != 0 {
		t.Errorf("ended with %v: %s", e, w.killAndReadStderr())
	}
	if err := s.MarkReady(w.Process); err == nil {
		t.Error("an ended process can be made ready")
	}
}

func findSandboxLayer(layers []control.Layer, name string) control.Layer {
	for _, l := range layers {
		if l.Name == name {
			return l
		}
	}
	return control.Layer{}
}

// checkWorkerProcessInProcfs checks the worker's command line, capabilities and IDs in /proc.
func checkWorkerProcessInProcfs(t *testing.T, pid int) {
	t.Helper()
	args, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.ReplaceAll(strings.Trim(string(args), "\x00"), "\x00", " "); got != "bulkhead-worker tenant=acme" {
		t.Errorf("ps shows %q", got)
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"Name": "bulkhead-worker", "CapEff": "0000000000000000", "CapPrm": "0000000000000000",
		"NoNewPrivs": "1", "Seccomp": "2",
	}
	if os.Geteuid() == 0 && testbed.CanSwitchUser(BaseUID+7) {
		uid := fmt.Sprint(BaseUID + 7)
		want["Uid"] = strings.Join([]string{uid, uid, uid, uid}, "\t")
		want["Gid"] = want["Uid"]
		want["Groups"] = ""
	}
	for line := range strings.Lines(string(status)) {
		name, value, _ := strings.Cut(line, ":")
		if w, ok := want[name]; ok && strings.TrimSpace(value) != w {
			t.Errorf("%s is %q, want %q", name, strings.TrimSpace(value), w)
		}
	}
}

func TestWorkerExitsAndReportsWhichRequiredSandboxFeatureIsMissing(t *testing.T) {
	s := startSpawner(t, func(c *Config) { c.NoNamespaces = true })
	w := startTestWorker(t, s, "acme", tenantDir(t, "acme"), Limits{})
	sandbox := s.Sandbox()
	sandbox.Require = []string{"seccomp", "net"}
	a, err := w.sendEscapeInstructions(escapeInstructions{Sandbox: sandbox})
	if err != nil || !strings.Contains(a.Err, "net: no namespaces") {
		t.Errorf("got %q, %v", a.Err, err)
	}
	if e := w.wait(); e.Code != 70 {
		t.Errorf("it went on: %v", e)
	}
}

func TestSecondWorkerForTenantIsRejected(t *testing.T) {
	s := startSpawner(t, nil)
	dir := tenantDir(t, "acme")
	first := startTestWorker(t, s, "acme", dir, Limits{})
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	spec := WorkerSpec{Tenant: "acme", Dir: dir, Log: null, Control: null, Requests: null, Queries: null, Broker: null, Replica: null, Lease: null}
	if _, err := s.StartWorker(spec); err == nil {
		t.Fatal("a second worker was started")
	}
	first.Kill()
	if e := first.wait(); e.Signal != syscall.SIGKILL || e.OOM {
		t.Errorf("killed, but ended with %v", e)
	}
	again := startTestWorker(t, s, "acme", dir, Limits{})
	if again.PID() == first.PID() {
		t.Error("it is the same process")
	}
	for _, bad := range []WorkerSpec{
		{Tenant: "../x", Dir: dir}, {Tenant: "globex", Dir: "relative"}, {Tenant: "globex", Dir: "/does/not/exist"},
	} {
		bad.Log, bad.Control = null, null
		bad.Requests, bad.Queries = null, null
		bad.Broker = null
		if _, err := s.StartWorker(bad); err == nil {
			t.Errorf("%+v was started", bad)
		}
	}
	if _, err := s.StartWorker(WorkerSpec{Tenant: "globex", Dir: dir}); err == nil {
		t.Error("a worker without descriptors was started")
	}
}

func TestOutOfMemoryKillIsReported(t *testing.T) {
	s := startSpawner(t, nil)
	if !s.hasSandboxLayer("cgroup") {
		t.Skip("no cgroups: ", findSandboxLayer(s.Layers(), "cgroup").Detail)
	}
	w := startTestWorker(t, s, "acme", tenantDir(t, "acme"), Limits{MemoryBytes: 64 << 20})
	if a, err := w.sendEscapeInstructions(escapeInstructions{Sandbox: s.Sandbox(), Attempts: []string{"memory"}}); err != nil || a.Err != "" {
		t.Fatal(err, a.Err)
	}
	if got := w.nextEscapeOutcome(); got != "OOM" {
		t.Errorf("ended with %s: %s", got, w.killAndReadStderr())
	}
}

// The supervisor runs in a separate process and gets SIGKILL while a worker and a model server run.
func TestChildrenDieWithKilledSupervisor(t *testing.T) {
	cmd := exec.Command("/proc/self/exe", "-test.run=^TestHelperProcessRunsSupervisor$")
	cmd.Env = append(os.Environ(), "BULKHEAD_TEST_VICTIM="+tenantDir(t, "acme"),
		envEscapeProgram+"="+sandboxEscapeProgram, "TMPDIR="+shortTempDir(t)) // The killed process cannot remove its temporary files.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var worker, initPID, spawner int
	_, err = fmt.Fscanf(out, "PIDS %d %d %d\n", &worker, &initPID, &spawner)
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	if err != nil {
		t.Fatal("it did not start: ", err)
	}
	waitExited(t, worker)
	waitExited(t, initPID)
	waitExited(t, spawner)
	left, _ := filepath.Glob(fmt.Sprintf("/sys/fs/cgroup/*/bulkhead/%d-*", spawner))
	if len(left) > 0 {
		t.Errorf("cgroups are left: %v", left)
	}
}

// TestHelperProcessRunsSupervisor is the helper process of TestChildrenDieWithKilledSupervisor.
func TestHelperProcessRunsSupervisor(t *testing.T) {
	dir := os.Getenv("BULKHEAD_TEST_VICTIM")
	if dir == "" {
		t.Skip("runs only as a helper of TestChildrenDieWithKilledSupervisor")
	}
	s := startSpawner(t, nil)
	w := startTestWorker(t, s, "acme", dir, Limits{})
	if a, err := w.sendEscapeInstructions(escapeInstructions{Sandbox: s.Sandbox(), Attempts: []string{"sleep"}}); err != nil || a.Err != "" {
		t.Fatal(err, a.Err)
	}
	initPID := w.PID()
	if s.hasSandboxLayer("userns") {
		m := startModelServer(t, s, nil)
		m.connect()
		initPID = m.PID()
	}
	fmt.Fprintf(os.Stdout, "PIDS %d %d %d\n", w.PID(), initPID, s.cmd.Process.Pid)
	select {}
}

// waitExited waits until the process pid has exited. A zombie counts as exited, because the test is
// not its parent.
func waitExited(t *testing.T, pid int) {
	t.Helper()
	testbed.Eventually(t, fmt.Sprintf("process %d to exit", pid), func() bool {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH) || strings.Contains(string(b), ") Z ")
	})
}

func TestChildrenDieWithKilledSpawner(t *testing.T) {
	s := startSpawner(t, nil)
	w := startTestWorker(t, s, "acme", tenantDir(t, "acme"), Limits{})
	if a, err := w.sendEscapeInstructions(escapeInstructions{Sandbox: s.Sandbox(), Attempts: []string{"sleep"}}); err != nil || a.Err != "" {
		t.Fatal(err, a.Err)
	}
	if err := s.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	if e := w.wait(); e.Signal != syscall.SIGKILL {
		t.Errorf("the end was told as %v", e)
	}
	<-s.Done()
	waitExited(t, w.PID())
	if err := s.MarkReady(w.Process); !errors.Is(err, ErrClosed) {
		t.Errorf("got %v from a dead spawner", err)
	}
	// The next spawner removes the leftover cgroups, unless another spawner on this host is already
	// doing so.
	startSpawner(t, nil).Close()
	testbed.Eventually(t, "the leftover cgroups to be removed", func() bool {
		left, _ := filepath.Glob(fmt.Sprintf("/sys/fs/cgroup/*/bulkhead/%d-*", s.cmd.Process.Pid))
		return len(left) == 0
	})
}

func TestWorkerCgroupHasConfiguredLimits(t *testing.T) {
	s := startSpawner(t, nil)
	if !s.hasSandboxLayer("cgroup") {
		t.Skip("no cgroups: ", findSandboxLayer(s.Layers(), "cgroup").Detail)
	}
	if findSandboxLayer(s.Layers(), "cgroup").Detail != "v1" {
		t.Skip("the file names below are those of v1")
	}
	w := startTestWorker(t, s, "acme", tenantDir(t, "acme"), Limits{MemoryBytes: 100 << 20, Pids: 50, Weight: 200, CPUPercent: 150})
	read := func(controller, file string) string {
		t.Helper()
		b, err := os.ReadFile(filepath.Join(cgroupDir(t, w.PID(), controller), file))
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(b))
	}
	for _, c := range []struct{ controller, file, want string }{
		{"memory", "memory.limit_in_bytes", "104857600"}, {"pids", "pids.max", "50"},
		{"cpu", "cpu.shares", "20480"}, {"cpu", "cpu.cfs_quota_us", "150000"},
		{"memory", "cgroup.procs", fmt.Sprint(w.PID())},
	} {
		if got := read(c.controller, c.file); got != c.want {
			t.Errorf("%s is %s, want %s", c.file, got, c.want)
		}
	}
	if err := s.MarkReady(w.Process); err != nil {
		t.Fatal(err)
	}
	if got := read("cpu", "cpu.shares"); got != "2048" {
		t.Errorf("shares after ready: %s", got)
	}
	dir := cgroupDir(t, w.PID(), "memory")
	w.Kill()
	w.wait()
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("%s is left: %v", dir, err)
	}
}

func cgroupDir(t *testing.T, pid int, controller string) string {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if _, path, ok := strings.Cut(strings.TrimSpace(line), ":"+controller+":"); ok {
			return filepath.Join("/sys/fs/cgroup", controller, path)
		}
	}
	t.Fatal("no cgroup of ", controller)
	return ""
}
