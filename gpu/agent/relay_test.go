package agent

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
)

// relaySocketEnvVar names the environment variable that makes the test binary act as an agent that relays to
// the given socket. The driver then lives in the test, so its state survives the agent's death.
const relaySocketEnvVar = "AGENT_RELAY"

func TestMain(m *testing.M) {
	if path := os.Getenv(relaySocketEnvVar); path != "" {
		runRelayAgent(path)
		return
	}
	os.Exit(m.Run())
}

func runRelayAgent(path string) {
	driver, err := net.Dial("unix", path)
	if err != nil {
		panic(err)
	}
	go func() {
		_, _ = io.Copy(os.Stdout, driver)
		os.Exit(0)
	}()
	_, _ = io.Copy(driver, os.Stdin)
}

// startClientWithGPUSimulator starts a client whose agent processes all use the GPU simulator s. The returned function
// die kills the agent process that serves the
// current call.
func startClientWithGPUSimulator(t *testing.T, s *gputest.Sim) (c *Client, die func() error) {
	t.Helper()
	dir, err := os.MkdirTemp("", "agent") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", filepath.Join(dir, "s"))
	if err != nil {
		t.Fatal(err)
	}
	var last atomic.Pointer[net.Conn]
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			last.Store(&conn)
			go func() {
				defer conn.Close()
				_ = Serve(conn, conn, s)
			}()
		}
	}()
	t.Cleanup(func() { l.Close(); os.RemoveAll(dir) })
	return startClient(t, Config{Binary: testExecutable(t), Env: []string{relaySocketEnvVar + "=" + l.Addr().String()}}), func() error { return (*last.Load()).Close() }
}

func testExecutable(t *testing.T) string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return self
}

func startClient(t *testing.T, cfg Config) *Client {
	t.Helper()
	c, err := Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

func TestGPUSimulatorPassesDriverConformanceSuite(t *testing.T) {
	for _, model := range gputest.Models() {
		t.Run(model, func(t *testing.T) {
			runConformance(t, func(*testing.T) (gpu.Driver, *gputest.Sim) {
				s := gputest.New("n1", model)
				return s, s
			})
		})
	}
}

func TestGPUSimulatorCalledThroughAgentProcessPassesDriverConformanceSuite(t *testing.T) {
	runConformance(t, func(t *testing.T) (gpu.Driver, *gputest.Sim) {
		s := gputest.New("n1", "H200")
		c, _ := startClientWithGPUSimulator(t, s)
		return c, s
	})
}

func TestMIGInstanceCreationRecoversFromAgentKilledAtAnyStep(t *testing.T) {
	for _, step := range []gputest.Step{gputest.CreateGI, gputest.CreateCI, gputest.Respond} {
		t.Run(string(step), func(t *testing.T) {
			s := gputest.New("n1", "H200")
			c, die := startClientWithGPUSimulator(t, s)
			inv, err := c.Inventory(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			s.OnNext(step, die)
			device := inv.GPUs[0]
			p := gpu.SlicePlacement{GPU: device.UUID, ID: device.Profiles[0].ID, Start: 3, Size: device.Profiles[0].Size}
			if _, err := c.Ensure(t.Context(), p, 1); !errors.Is(err, gpu.ErrTimeout) {
				t.Fatalf("the agent died and Ensure returned %v", err)
			}
			in, err := c.Ensure(t.Context(), p, 1)
			if err != nil {
				t.Fatal(err)
			}
			if inv, err = c.Inventory(t.Context()); err != nil || len(inv.GPUs[0].Instances) != 1 || inv.GPUs[0].Instances[0].UUID != in.UUID {
				t.Errorf("want %+v alone, got %+v, %v", in, inv.GPUs[0].Instances, err)
			}
		})
	}
}

func TestStaleFencingTokenIsRejectedEvenByANewAgentProcess(t *testing.T) {
	s := gputest.New("n1", "H200")
	c, _ := startClientWithGPUSimulator(t, s)
	p := gpu.SlicePlacement{GPU: gputest.Devices("n1", "H200")[0].UUID, Start: 0, Size: 1}
	if _, err := c.Ensure(t.Context(), p, 9); err != nil {
		t.Fatal(err)
	}
	s.Reboot() // the simulator forgets the highest fencing token, as a new agent process does
	if _, err := c.Ensure(t.Context(), p, 8); !errors.Is(err, gpu.ErrStale) {
		t.Errorf("an older binding: %v", err)
	}
}

func TestStartReturnsErrAbsentIfAgentProgramIsMissing(t *testing.T) {
	if _, err := Start(Config{Binary: filepath.Join(t.TempDir(), "bulkhead-gpu")}); !errors.Is(err, gpu.ErrAbsent) {
		t.Errorf("no program: %v", err)
	}
	c, _ := startClientWithGPUSimulator(t, gputest.New("n1", "A30"))
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Inventory(context.Background()); err == nil {
		t.Error("a closed client responds")
	}
}
