package spawn

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// testPlugin is a running plugin process.
type testPlugin struct {
	*Process
	t          testing.TB
	out        *json.Decoder
	stderr     bytes.Buffer
	stderrDone chan struct{}
}

func digestOf(t testing.TB, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

func startTestPlugin(t testing.TB, s *Spawner, w *testWorker, o escapeInstructions) *testPlugin {
	t.Helper()
	b, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	p, stdout, stderr, err := s.StartPlugin(PluginSpec{
		Worker: w.Process, Name: "escape", Path: sandboxEscapeProgram, Digest: digestOf(t, sandboxEscapeProgram),
		Env: []string{"ESCAPE_ORDERS=" + string(b), "PLUGIN_UNIX_SOCKET_DIR=/tmp"},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := stdout.SetReadDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	g := &testPlugin{Process: p, t: t, out: json.NewDecoder(stdout), stderrDone: make(chan struct{})}
	go func() {
		_, _ = io.Copy(&g.stderr, stderr)
		stderr.Close()
		close(g.stderrDone)
	}()
	t.Cleanup(func() {
		p.Kill()
		<-p.Done()
		<-g.stderrDone
		stdout.Close()
	})
	return g
}

func (g *testPlugin) nextEscapeOutcome() string {
	g.t.Helper()
	var a escapeReport
	if err := g.out.Decode(&a); err == nil {
		return a.Err
	}
	select {
	case <-g.Done():
	case <-time.After(testTimeout):
		g.t.Fatal("the plugin does not end")
	}
	return describeExit(g.Exit())
}

// killAndReadStderr kills the plugin and returns its standard error.
func (g *testPlugin) killAndReadStderr() string {
	g.Kill()
	<-g.stderrDone
	return g.stderr.String()
}

func TestPluginIsReachableOnlyByItsOwnSocket(t *testing.T) {
	for _, plain := range []bool{false, true} {
		t.Run(fmt.Sprintf("plain=%v", plain), func(t *testing.T) {
			s := startSpawner(t, func(c *Config) { c.NoNamespaces = plain })
			dir := tenantDir(t, "acme")
			w := startTestWorker(t, s, "acme", dir, Limits{})
			g := startTestPlugin(t, s, w, escapeInstructions{Attempts: []string{"serve"}})
			conn := connectPlugin(t, s, g)
			args, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", g.PID()))
			if err != nil {
				t.Fatal(err)
			}
			if got := string(args); got != "bulkhead-provider-escape\x00tenant=acme\x00" {
				t.Errorf("ps shows %q", got)
			}
			if _, err := conn.Write([]byte("hello")); err != nil {
				t.Fatal(err)
			}
			if err := conn.(*net.UnixConn).CloseWrite(); err != nil {
				t.Fatal(err)
			}
			if b, err := io.ReadAll(conn); err != nil || string(b) != "hello" {
				t.Errorf("echo: %q, %v", b, err)
			}
			for _, bad := range []string{"", ".", "..", "../run/plugin.sock", "/etc/passwd", "nothing", strings.Repeat("x", 65)} {
				if f, err := s.ConnectPlugin(g.Process, bad); err == nil {
					f.Close()
					t.Errorf("connected to %q", bad)
				}
			}
			if _, err := s.ConnectPlugin(w.Process, "plugin.sock"); err == nil {
				t.Error("a worker has no sockets to connect to")
			}
			if got := g.nextEscapeOutcome(); got != "" {
				t.Errorf("the plugin says %s %s", got, g.killAndReadStderr())
			}
			<-g.Done()
			if left, _ := os.ReadDir(filepath.Join(dir, pluginsDirName)); len(left) > 0 {
				t.Errorf("left behind: %v", left)
			}
		})
	}
}

// connectPlugin waits until the plugin listens.
func connectPlugin(t *testing.T, s *Spawner, g *testPlugin) net.Conn {
	t.Helper()
	deadline := time.Now().Add(testTimeout)
	for {
		f, err := s.ConnectPlugin(g.Process, "plugin.sock")
		if err == nil {
			c, err := net.FileConn(f)
			f.Close()
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { c.Close() })
			return c
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
		select {
		case <-g.Done():
			t.Fatalf("the plugin ended: %v %s", g.Exit(), g.killAndReadStderr())
		case <-time.After(5 * time.Millisecond): // The plugin does not signal when it starts listening.
		}
	}
}

func TestPluginDiesWithItsWorker(t *testing.T) {
	s := startSpawner(t, nil)
	w := startTestWorker(t, s, "acme", tenantDir(t, "acme"), Limits{})
	g := startTestPlugin(t, s, w, escapeInstructions{Attempts: []string{"sleep"}})
	w.Kill()
	if got := g.nextEscapeOutcome(); got != "killed" {
		t.Errorf("the plugin ended with %s", got)
	}
	waitExited(t, g.PID())
	_, _, _, err := s.StartPlugin(PluginSpec{Worker: w.Process, Name: "escape", Path: sandboxEscapeProgram, Digest: digestOf(t, sandboxEscapeProgram)})
	if err == nil {
		t.Error("a plugin of an ended worker was started")
	}
}

func TestStartPluginRejectsInvalidBinaries(t *testing.T) {
	s := startSpawner(t, nil)
	w := startTestWorker(t, s, "acme", tenantDir(t, "acme"), Limits{})
	script := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(script, []byte("#!/bin/true\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	dynamic, err := exec.LookPath("true")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ name, path, digest, want string }{
		{"escape", sandboxEscapeProgram, strings.Repeat("0", 64), "digest"},
		{"escape", script, digestOf(t, script), "not a program"},
		{"escape", dynamic, digestOf(t, dynamic), "dynamically"},
		{"escape", "/does/not/exist", "", "no such file"},
		{"../x", sandboxEscapeProgram, digestOf(t, sandboxEscapeProgram), "name"},
	} {
		p, _, _, err := s.StartPlugin(PluginSpec{Worker: w.Process, Name: c.name, Path: c.path, Digest: c.digest})
		if err == nil {
			p.Kill()
			t.Errorf("%s %s was started", c.name, c.path)
		} else if !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q in it", c.path, err, c.want)
		}
	}
}

// The plugin's socket directory contains what a malicious plugin could put there to redirect the connection:
// links, and sockets of other processes.
func TestDialPluginRejectsLinksAndSocketsOfOtherProcesses(t *testing.T) {
	path := shortTempDir(t)
	elsewhere, err := net.Listen("unix", filepath.Join(path, "elsewhere"))
	if err != nil {
		t.Fatal(err)
	}
	defer elsewhere.Close()
	run := filepath.Join(path, "run")
	if err := os.Mkdir(run, 0o700); err != nil {
		t.Fatal(err)
	}
	own, err := net.Listen("unix", filepath.Join(run, "own"))
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	for _, err := range []error{
		os.Symlink("../elsewhere", filepath.Join(run, "link")),
		os.WriteFile(filepath.Join(run, "file"), nil, 0o600),
		syscall.Mkfifo(filepath.Join(run, "fifo"), 0o600),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, err := openPath(run)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	for _, c := range []struct {
		name string
		pid  int
		ok   bool
	}{{"own", os.Getpid(), true}, {"own", 1, false}, {"link", os.Getpid(), false}, {"file", os.Getpid(), false}, {"fifo", os.Getpid(), false}} {
		f, err := dialPlugin(dir, c.name, c.pid)
		if (err == nil) != c.ok {
			t.Errorf("%s of %d: %v", c.name, c.pid, err)
		}
		if err == nil {
			f.Close()
		}
	}
}

// A plugin can exit, which closes its directory, while a connection is being made.
func TestDialPluginFailsWhenDirectoryClosesConcurrently(t *testing.T) {
	for range 50 {
		dir, err := openPath(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() {
			for {
				if _, err := dialPlugin(dir, "none", 1); !errors.Is(err, fs.ErrNotExist) {
					ended <- err
					return
				}
			}
		}()
		time.Sleep(time.Millisecond)
		dir.Close()
		if err := <-ended; !errors.Is(err, fs.ErrClosed) {
			t.Fatalf("dial in a closed directory: %v", err)
		}
	}
}
