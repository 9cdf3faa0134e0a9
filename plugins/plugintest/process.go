package plugintest

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest"

	"github.com/bulkhead-ai/bulkhead/plugins/host"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// Build builds a plugin's main package and returns the program's path.
func Build(t testing.TB, pkg string) string {
	t.Helper()
	bin := filepath.Join(t.TempDir(), filepath.Base(pkg))
	if err := testbed.Build("", bin, pkg); err != nil {
		t.Fatal(err)
	}
	return bin
}

// Config returns a host configuration that runs the program bin with args as a plugin, without a sandbox.
func Config(t testing.TB, bin string, args ...string) host.Config {
	t.Helper()
	// The path of t.TempDir can be too long for a Unix socket address.
	dir, err := os.MkdirTemp("", "bh")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return host.Config{
		Name: filepath.Base(bin), TempDir: dir, Log: zaptest.NewLogger(t, zaptest.Level(zapcore.WarnLevel)),
		StartTimeout: 30 * time.Second, // generous, because the machine may be busy
		Launch:       func(_ context.Context, env []string) (*host.Launched, error) { return launchPlugin(bin, args, env) },
		Connect: func(ctx context.Context, path string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", path)
		},
	}
}

// Start starts a plugin and closes it when the test ends.
func Start(t testing.TB, cfg host.Config) *host.Adapter {
	t.Helper()
	a, err := host.Start(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := a.Close(); err != nil {
			t.Error(err)
		}
	})
	return a
}

// launchPlugin implements host.Config.Launch with os/exec.
func launchPlugin(bin string, args, env []string) (*host.Launched, error) {
	cmd := exec.Command(bin, args...)
	cmd.Env = env
	outR, outW, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	errR, errW, err := os.Pipe()
	if err != nil {
		outR.Close()
		outW.Close()
		return nil, err
	}
	cmd.Stdout, cmd.Stderr = outW, errW
	err = cmd.Start()
	outW.Close()
	errW.Close()
	if err != nil {
		outR.Close()
		errR.Close()
		return nil, err
	}
	var once sync.Once
	kill := func() {
		once.Do(func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait() // the exit status of a killed process is irrelevant
		})
	}
	return &host.Launched{Stdout: outR, Stderr: errR, Kill: kill, ID: strconv.Itoa(cmd.Process.Pid)}, nil
}
