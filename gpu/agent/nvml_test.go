package agent

import (
	"context"
	"debug/elf"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
	ll "github.com/landlock-lsm/go-landlock/landlock/syscall"
)

// nvmlFixture runs the real bulkhead-gpu against the fake NVML library in testdata/nvml.c.
type nvmlFixture struct {
	agentPath   string
	headerDir   string // directory of nvml.h
	libraryPath string
}

func newNVMLFixture(t *testing.T) nvmlFixture {
	t.Helper()
	for _, tool := range []string{"gcc", "make"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip("bulkhead-gpu and its test library are built with it: ", err)
		}
	}
	r := nvmlFixture{agentPath: filepath.Join(t.TempDir(), "bulkhead-gpu")}
	module := runCommand(t, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/NVIDIA/go-nvml")
	r.headerDir = filepath.Join(strings.TrimSpace(module), "pkg", "nvml")
	runCommand(t, "make", "-C", "../..", "gpu", "GPU="+r.agentPath)
	r.libraryPath = r.compileLibrary(t)
	return r
}

func runCommand(t *testing.T, name string, args ...string) string {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Env = append(os.Environ(), "GOFLAGS=-mod=mod -buildvcs=false")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// compileLibrary builds the fake NVML library, leaving out the functions named in without.
func (r nvmlFixture) compileLibrary(t *testing.T, without ...string) string {
	t.Helper()
	lib := filepath.Join(t.TempDir(), "libnvidia-ml.so.1")
	args := []string{"-Wall", "-Werror", "-Wno-deprecated-declarations", "-shared", "-fPIC", "-I", r.headerDir, "-Wl,-soname,libnvidia-ml.so.1", "-o", lib, "testdata/nvml.c"}
	for _, name := range without {
		args = append(args, "-D"+name+"=without_"+name)
	}
	runCommand(t, "gcc", args...)
	return lib
}

// nvmlClient is a client whose fake NVML library has its own state and faults.
type nvmlClient struct {
	*testing.T
	*Client
	dir string
}

func (r nvmlFixture) startClient(t *testing.T, library string) *nvmlClient {
	t.Helper()
	n := &nvmlClient{T: t, dir: t.TempDir()}
	n.injectFault("")
	if err := os.WriteFile(filepath.Join(n.dir, "frozen"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	n.Client = startClient(t, Config{Binary: r.agentPath, Env: []string{"LD_PRELOAD=" + library, "NVML_TEST=" + n.dir}})
	return n
}

// injectFault sets the fault that the library simulates from now on; see testdata/nvml.c.
func (n *nvmlClient) injectFault(text string) {
	n.Helper()
	if err := os.WriteFile(filepath.Join(n.dir, "fault"), []byte(text), 0o600); err != nil {
		n.Fatal(err)
	}
}

func (n *nvmlClient) listGPUs() []gpu.Device {
	n.Helper()
	inv, err := n.Inventory(n.Context())
	if err != nil {
		n.Fatal(err)
	}
	if len(inv.GPUs) != 2 {
		n.Fatalf("want both cards, got %+v", inv.GPUs)
	}
	return inv.GPUs
}

func (n *nvmlClient) wantError(err, kind error) {
	n.Helper()
	if !errors.Is(err, kind) {
		n.Fatalf("got %v, want %v", err, kind)
	}
}

const h200UUID = "GPU-00000000-0000-4000-8000-000000000000"

var testPlacement = gpu.SlicePlacement{GPU: h200UUID, ID: 0, Start: 3, Size: 1}

func TestNVMLDriverPassesConformanceSuiteAndSurvivesLibraryFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a C library; `make smoke` runs it")
	}
	r := newNVMLFixture(t)
	t.Run("conforms", func(t *testing.T) {
		runConformance(t, func(t *testing.T) (gpu.Driver, *gputest.Sim) { return r.startClient(t, r.libraryPath), nil })
	})
	for name, test := range map[string]func(*nvmlClient){
		"errors": (*nvmlClient).testErrorMapping, "half an instance": (*nvmlClient).testGPUInstanceWithoutComputeInstance, "hang": (*nvmlClient).testHangingLibraryCall, "crash": (*nvmlClient).testCrash,
		"failed card": (*nvmlClient).testFailedGPU, "event": (*nvmlClient).testEvents, "confined": (*nvmlClient).testSandbox, "restarts": (*nvmlClient).testRepeatedAgentStarts,
		"stuck in the kernel": (*nvmlClient).testUnkillableAgents, "without a supervisor": (*nvmlClient).testAgentExitsWithSupervisor,
	} {
		t.Run(name, func(t *testing.T) { test(r.startClient(t, r.libraryPath)) })
	}
	t.Run("missing functions", func(t *testing.T) {
		n := r.startClient(t, r.compileLibrary(t, "nvmlDeviceCreateGpuInstanceWithPlacement", "nvmlDeviceGetUtilizationRates", "nvmlDeviceGetFieldValues", "nvmlEventSetCreate"))
		if n.listGPUs()[0].MIG {
			t.Error("a card that nobody can cut looks as if it were cut")
		}
		_, err := n.Ensure(t.Context(), testPlacement, 1)
		n.wantError(err, gpu.ErrUnsupported)
		n.wantError(n.Watch(t.Context(), nil), gpu.ErrUnsupported)
		if load, err := n.Sample(t.Context(), []string{h200UUID}); err != nil || load[0].MemoryBytes != 1<<30 || load[0].Busy != -1 {
			t.Errorf("load: %+v, %v", load, err)
		}
		n = r.startClient(t, r.compileLibrary(t, "nvmlErrorString"))
		_, err = n.Inventory(t.Context())
		n.wantError(err, gpu.ErrUnsupported)
	})
	t.Run("this machine", func(t *testing.T) {
		c, err := Start(Config{Binary: r.agentPath})
		if errors.Is(err, gpu.ErrAbsent) {
			return // expected: without a driver the agent reports ErrAbsent
		}
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		inv, err := c.Inventory(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, device := range inv.GPUs {
			if _, err := c.Ensure(t.Context(), gpu.SlicePlacement{GPU: device.UUID, Size: 1}, 1); !device.MIG && !errors.Is(err, gpu.ErrUnsupported) {
				t.Errorf("an instance on a card without MIG mode: %v", err)
			}
		}
	})
	t.Run("not linked with -z now", func(t *testing.T) { checkNVMLSymbolsAreBoundLazily(t, r.agentPath) })
}

func (n *nvmlClient) testErrorMapping() {
	for fault, want := range map[string]error{
		"nvmlDeviceCreateGpuInstanceWithPlacement 4":  gpu.ErrDenied,
		"nvmlDeviceCreateGpuInstanceWithPlacement 23": gpu.ErrNoCapacity,
		"nvmlDeviceCreateGpuInstanceWithPlacement 15": gpu.ErrLost,
		"nvmlDeviceGetMemoryInfo 15":                  gpu.ErrLost,
		"nvmlDeviceGetFieldValues 2":                  gpu.ErrLost,
		"nvmlDeviceGetGpuInstances 4":                 gpu.ErrDenied,
		"nvmlDeviceGetMigMode 10":                     gpu.ErrTimeout,
	} {
		n.injectFault(fault)
		_, err := n.Ensure(n.Context(), testPlacement, 1)
		n.wantError(err, want)
	}
	n.injectFault("nvmlDeviceCreateGpuInstanceWithPlacement slow")
	if _, err := n.Ensure(n.Context(), testPlacement, 1); err != nil {
		n.Error(err)
	}
}

func (n *nvmlClient) testGPUInstanceWithoutComputeInstance() {
	n.injectFault("nvmlGpuInstanceCreateComputeInstance 23")
	_, err := n.Ensure(n.Context(), testPlacement, 1)
	n.wantError(err, gpu.ErrNoCapacity)
	if have := n.listGPUs()[0].Instances; len(have) != 1 || have[0].UUID != "" {
		n.Fatalf("want a GPU instance without a compute instance, got %+v", have)
	}
	n.injectFault("")
	in, err := n.Ensure(n.Context(), testPlacement, 1)
	if err != nil {
		n.Fatal(err)
	}
	n.injectFault("nvmlComputeInstanceDestroy 19")
	n.wantError(n.Remove(n.Context(), testPlacement, in.UUID, 1), gpu.ErrInUse)
	n.injectFault("nvmlGpuInstanceDestroy 19")
	n.wantError(n.Remove(n.Context(), testPlacement, in.UUID, 1), gpu.ErrInUse)
	n.injectFault("")
	if err := n.Remove(n.Context(), testPlacement, "", 1); err != nil || len(n.listGPUs()[0].Instances) != 0 {
		n.Errorf("removal of what was left: %v", err)
	}
}

func (n *nvmlClient) testHangingLibraryCall() {
	n.injectFault("nvmlDeviceGetGpuInstances hang")
	ctx, cancel := context.WithTimeout(n.Context(), 200*time.Millisecond)
	defer cancel()
	_, err := n.Inventory(ctx)
	n.wantError(err, gpu.ErrTimeout)
	if n.countUnkillableProcesses() != 0 || !strings.Contains(err.Error(), "killed") {
		n.Errorf("the agent that hangs was left alive: %v", err)
	}
	n.injectFault("")
	n.listGPUs()
}

// testAgentExitsWithSupervisor checks that an agent exits with its supervisor even while the library
// hangs.
func (n *nvmlClient) testAgentExitsWithSupervisor() {
	n.injectFault("nvmlDeviceGetGpuInstances hang")
	cmd, in, _, err := n.startProcess()
	if err != nil {
		n.Fatal(err)
	}
	if err := json.NewEncoder(in).Encode(request{Verb: verbInventory}); err != nil {
		n.Fatal(err)
	}
	if err := errors.Join(in.Close(), cmd.Wait()); err != nil {
		n.Error(err)
	}
}

func (n *nvmlClient) testCrash() {
	n.injectFault("nvmlDeviceGetGpuInstances crash")
	_, err := n.Inventory(n.Context())
	n.wantError(err, gpu.ErrTimeout)
	if !strings.Contains(err.Error(), "segmentation fault") && !strings.Contains(err.Error(), "exit status 2") {
		n.Errorf("the error does not say how the agent ended: %v", err)
	}
	n.injectFault("")
	n.listGPUs()
}

func (n *nvmlClient) testFailedGPU() {
	n.injectFault("nvmlDeviceGetMemoryInfo 15")
	for _, c := range n.listGPUs() {
		if c.Fault == "" || c.Model == "" {
			n.Errorf("a lost card is %+v", c)
		}
	}
	n.injectFault("nvmlDeviceGetCount_v2 28")
	for _, c := range n.listGPUs() {
		if c.Fault == "" || c.Model == "" {
			n.Errorf("a card that the driver does not find again is %+v", c)
		}
	}
	n.lastInventory = gpu.Inventory{} // forget the cached GPU list, as after a restart
	_, err := n.Inventory(n.Context())
	n.wantError(err, gpu.ErrLost)
	n.injectFault("nvmlDeviceGetGpuInstances 4")
	if c := n.listGPUs(); c[0].Fault == "" || c[1].Fault != "" {
		n.Errorf("without the right to see instances the cards are %+v", c)
	}
}

func (n *nvmlClient) testEvents() {
	n.injectFault("xid 79")
	ctx, cancel := context.WithCancel(n.Context())
	defer cancel()
	err := n.Watch(ctx, func(e gpu.Event) {
		if e.GPU != h200UUID || e.XID != 79 || !e.Fatal {
			n.Errorf("event %+v", e)
		}
		cancel()
	})
	n.wantError(err, context.Canceled)
}

// testSandbox makes the fake NVML library try to reach files and sockets that the sandbox forbids.
func (n *nvmlClient) testSandbox() {
	n.injectFault("nvmlDeviceGetMigMode escape")
	c := n.listGPUs()[0]
	if _, err := ll.LandlockGetABIVersion(); err != nil && strings.Contains(c.Fault, "NVML 2") {
		n.Skip("no Landlock here: only sockets are refused")
	}
	if !c.MIG || c.Fault != "" {
		n.Errorf("1 socket, 2 file, 3 both, 9 no control: %+v", c)
	}
}

func (n *nvmlClient) testRepeatedAgentStarts() {
	began := time.Now()
	for range 100 {
		n.listGPUs()
	}
	n.Logf("an agent and its response: %v", time.Since(began)/100)
}

// checkNVMLSymbolsAreBoundLazily checks that the program does not resolve NVML symbols at startup, which would fail
// without a driver.
func checkNVMLSymbolsAreBoundLazily(t *testing.T, program string) {
	f, err := elf.Open(program)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for tag, now := range map[elf.DynTag]uint64{elf.DT_FLAGS: uint64(elf.DF_BIND_NOW), elf.DT_FLAGS_1: uint64(elf.DF_1_NOW)} {
		values, err := f.DynValue(tag)
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range values {
			if v&now != 0 {
				t.Errorf("%v is %#x: the program would not start", tag, v)
			}
		}
	}
	if values, _ := f.DynValue(elf.DT_BIND_NOW); len(values) > 0 {
		t.Error("DT_BIND_NOW is set: the program would not start")
	}
}
