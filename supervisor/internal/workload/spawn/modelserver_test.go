package spawn

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// modelServer is a started model server.
type modelServer struct {
	*Process
	t       testing.TB
	spawner *Spawner
	log     *os.File
}

// startModelServer starts the escape program as a model server. change may modify its spec.
func startModelServer(t testing.TB, s *Spawner, change func(*ServerSpec)) *modelServer {
	t.Helper()
	if !s.hasSandboxLayer("userns") {
		t.Skip("no namespaces: ", findSandboxLayer(s.Layers(), "userns").Detail)
	}
	log, err := os.CreateTemp(t.TempDir(), "log")
	if err != nil {
		t.Fatal(err)
	}
	spec := ServerSpec{
		Tenant: "acme", Slot: 7, Name: "tiny", Read: []string{sandboxEscapeProgram},
		Argv: []string{sandboxEscapeProgram, "model", "unix", control.ModelSocket}, Log: log,
	}
	if change != nil {
		change(&spec)
	}
	p, err := s.StartServer(spec)
	if err != nil {
		b, _ := os.ReadFile(log.Name())
		t.Fatalf("%v\n%s", err, b)
	}
	m := &modelServer{Process: p, t: t, spawner: s, log: log}
	t.Cleanup(func() {
		p.Kill()
		<-p.Done()
		log.Close()
	})
	return m
}

func (m *modelServer) wait() Exit {
	m.t.Helper()
	select {
	case <-m.Done():
	case <-time.After(testTimeout):
		m.t.Fatal("the server does not end")
	}
	return m.Exit()
}

func (m *modelServer) output() string {
	b, err := os.ReadFile(m.log.Name())
	if err != nil {
		m.t.Fatal(err)
	}
	return string(b)
}

// connect waits until the server listens.
func (m *modelServer) connect() net.Conn {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), testTimeout)
	defer cancel()
	for {
		f, err := m.spawner.ConnectServer(ctx, m.Process)
		if err == nil {
			defer f.Close()
			c, err := net.FileConn(f)
			if err != nil {
				m.t.Fatal(err)
			}
			m.t.Cleanup(func() { c.Close() })
			return c
		}
		select {
		case <-m.Done():
			m.t.Fatalf("the server ended: %v\n%s", m.Exit(), m.output())
		case <-ctx.Done():
			m.t.Fatal(err)
		case <-time.After(5 * time.Millisecond): // The server does not signal when it starts listening.
		}
	}
}

func TestModelServerIsReachableByUnixSocketAndPort(t *testing.T) {
	s := startSpawner(t, nil)
	for _, c := range []struct {
		name, address string
		port          int
	}{{"unix", control.ModelSocket, 0}, {"tcp", "127.0.0.1:8080", 8080}} {
		t.Run(c.name, func(t *testing.T) {
			m := startModelServer(t, s, func(spec *ServerSpec) {
				spec.Argv, spec.Port = []string{sandboxEscapeProgram, "model", c.name, c.address}, c.port
			})
			for range 3 {
				conn := m.connect()
				if _, err := conn.Write([]byte("hello")); err != nil {
					t.Fatal(err)
				}
				if err := conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
					t.Fatal(err)
				}
				if b, err := io.ReadAll(conn); err != nil || !bytes.Equal(b, []byte("hello")) {
					t.Errorf("echo: %q, %v", b, err)
				}
			}
		})
	}
}

// withShellScript returns a change that runs text in a shell, a dynamically linked program, as the server.
func withShellScript(text string) func(*ServerSpec) {
	return func(spec *ServerSpec) {
		spec.Argv, spec.Env = []string{"/bin/sh", "-c", text}, []string{"FIXTURE=" + sandboxEscapeProgram}
	}
}

// waitForLine waits until the server has printed line.
func (m *modelServer) waitForLine(line string) {
	m.t.Helper()
	err := testbed.WaitFor(testTimeout, "the line "+line, func() bool { return strings.Contains("\n"+m.output(), "\n"+line+"\n") })
	if err != nil {
		m.t.Fatalf("%v; output: %s", err, m.output())
	}
}

func TestModelServerRunsWithoutCapabilitiesAndWithSeccompAndResourceLimits(t *testing.T) {
	s := startSpawner(t, nil)
	m := startModelServer(t, s, withShellScript(`[ -e /proc/self ] || exit 9; cat /proc/self/status /proc/self/limits
echo dev: $(ls /dev); echo root: $(ls -A /) ; echo procs: $(ls -d /proc/[0-9]* | wc -l)`))
	switch e := m.wait(); e.Code {
	case 0:
	case 9:
		t.Skip("the sandbox has no /proc on this host")
	default:
		t.Fatalf("ended with %v: %s", e, m.output())
	}
	output := strings.Join(strings.Fields(m.output()), " ")
	for _, want := range []string{
		"CapPrm: 0000000000000000 CapEff: 0000000000000000 CapBnd: 0000000000000000 CapAmb: 0000000000000000 NoNewPrivs: 1 Seccomp: 2 ",
		"Max core file size 1 1 bytes", "Max processes 4096 4096", "dev: null shm urandom zero root:", "Groups: NStgid:",
	} {
		if !strings.Contains(output, want) {
			t.Errorf("no %q in %s", want, output)
		}
	}
}

func TestModelServerHasDifferentUIDThanWorker(t *testing.T) {
	s := startSpawner(t, nil)
	if !s.hasTenantUIDs() {
		t.Skip("without root there are no other uids")
	}
	m := startModelServer(t, s, nil)
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.PID()))
	if err != nil {
		t.Fatal(err)
	}
	if uid := s.ServerUID(7); uid == BaseUID+7 || !strings.Contains(string(status), fmt.Sprintf("\nUid:\t%d\t", uid)) {
		t.Errorf("want uid %d, not the worker's:\n%s", uid, status)
	}
}

// The kernel refuses to mount a new proc if parts of the existing one are covered, as they are
// under the shipped systemd unit.
func TestModelServerIsSandboxedEvenIfProcfsCannotBeMounted(t *testing.T) {
	const cover = `mount -t proc -o hidepid=invisible proc /proc && mount --bind -o ro /proc/sys /proc/sys && exec "$0" "$@"`
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("unshare", "--mount", "sh", "-c", cover, "true").CombinedOutput(); err != nil {
		t.Skipf("needs unshare(1) and the right to mount: %v %s", err, out)
	}
	const tests = "-test.run=^(TestModelServerRunsWithoutCapabilitiesAndWithSeccompAndResourceLimits|" +
		"TestModelServerCannotEscapeSandbox)$/^(|proc.*|.*environ)$"
	cmd := exec.Command("unshare", "--mount", "sh", "-c", cover, program, tests)
	cmd.Env = append(os.Environ(), envEscapeProgram+"="+sandboxEscapeProgram)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestStoppingModelServerSendsSIGTERMAndKillsItAfterGracePeriod(t *testing.T) {
	s := startSpawner(t, nil)
	const loop = `echo ready; while :; do sleep 1 & wait $!; done`
	drained := startModelServer(t, s, withShellScript(`trap "exit 3" TERM; `+loop))
	drained.waitForLine("ready")
	s.StopServer(drained.Process, testTimeout)
	if e := drained.wait(); e.Code != 3 {
		t.Errorf("a server that drains ended with %v", e)
	}
	stubborn := startModelServer(t, s, withShellScript(`trap "" TERM; `+loop))
	stubborn.waitForLine("ready")
	s.StopServer(stubborn.Process, 50*time.Millisecond)
	if e := stubborn.wait(); e.Signal != syscall.SIGKILL || e.OOM {
		t.Errorf("a server that does not stop ended with %v", e)
	}
	if _, err := s.ConnectServer(t.Context(), stubborn.Process); err == nil {
		t.Error("an ended server can be connected to")
	}
}

// The server's descendants keep the log pipe open, so EOF on the pipe proves that all have exited.
func TestModelServerProcessesDieWhenTheSandboxInitProcessDies(t *testing.T) {
	s := startSpawner(t, nil)
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer read.Close()
	m := startModelServer(t, s, func(spec *ServerSpec) {
		withShellScript(`(setsid sleep 1000 &); echo ready; exec sleep 1000`)(spec)
		spec.Log = write
	})
	write.Close()
	if err := read.SetReadDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(read, make([]byte, len("ready\n"))); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(m.PID(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if rest, err := io.ReadAll(read); err != nil {
		t.Errorf("something is left: %v %s", err, rest)
	}
	m.wait()
}

func TestConnectServerFailsWithoutListener(t *testing.T) {
	s := startSpawner(t, nil)
	m := startModelServer(t, s, withShellScript(`"$FIXTURE" model unix /run/model.sock &
		while ! [ -S /run/model.sock ]; do sleep 0.01; done
		kill -9 $!; wait $!; echo stale; exec sleep 1000`))
	m.waitForLine("stale")
	if _, err := s.ConnectServer(t.Context(), m.Process); err == nil || !strings.Contains(err.Error(), "refused") {
		t.Errorf("a socket without a listener: %v", err)
	}
	silent := startModelServer(t, s, func(spec *ServerSpec) { spec.Argv, spec.Port = []string{"/bin/sleep", "1000"}, 8080 })
	if _, err := s.ConnectServer(t.Context(), silent.Process); err == nil || !strings.Contains(err.Error(), "refused") {
		t.Errorf("a port without a listener: %v", err)
	}
}

func TestModelServerMemoryIsLimited(t *testing.T) {
	s := startSpawner(t, nil)
	m := startModelServer(t, s, func(spec *ServerSpec) {
		spec.Argv, spec.Env = []string{sandboxEscapeProgram, "attack"}, []string{`ESCAPE_ORDERS={"attempts":["memory"]}`}
		spec.Limits.MemoryBytes = 64 << 20
	})
	e := m.wait()
	missedOOM := s.hasSandboxLayer("cgroup") && !e.OOM
	if missedOOM || e.Code == 0 {
		t.Errorf("ended with %v: %s", e, m.output())
	}
}

// Two model servers must be isolated even if they belong to the same tenant and listen on the same addresses.
func TestModelServersCannotReachEachOther(t *testing.T) {
	s := startSpawner(t, nil)
	one := startModelServer(t, s, func(spec *ServerSpec) {
		spec.Argv, spec.Port = []string{sandboxEscapeProgram, "model", "tcp", "127.0.0.1:8080"}, 8080
	})
	one.connect()
	other := startModelServer(t, s, func(spec *ServerSpec) {
		spec.Argv = []string{sandboxEscapeProgram, "attack"}
		spec.Env = []string{`ESCAPE_ORDERS={"attempts":["tcp","path-socket"],"params":{"tcp":"127.0.0.1:8080","socket":"/run/model.sock"}}`}
	})
	other.wait()
	if got := other.output(); strings.Count(got, "ECONNREFUSED") != 1 || strings.Count(got, "ENOENT") != 1 {
		t.Errorf("one server reached the other: %s", got)
	}
}

func TestStartServerRejectsInvalidSpecs(t *testing.T) {
	s := startSpawner(t, nil)
	plain := startSpawner(t, func(c *Config) { c.NoNamespaces = true })
	good := ServerSpec{Tenant: "acme", Name: "tiny", Argv: []string{"/bin/true"}, Log: os.Stderr}
	for _, c := range []struct {
		want   string
		s      *Spawner
		change func(*ServerSpec)
	}{
		{"does not allow the namespaces", plain, func(*ServerSpec) {}},
		{"absolute", s, func(spec *ServerSpec) { spec.Argv = []string{"true"} }},
		{"no such file", s, func(spec *ServerSpec) { spec.Argv = []string{"/does/not/exist"} }},
		{"no such file", s, func(spec *ServerSpec) { spec.Weights = "/does/not/exist" }},
		{"mount point must be", s, func(spec *ServerSpec) { spec.Read = []string{"/"} }},
		{"invalid model name", s, func(spec *ServerSpec) { spec.Name = "../x" }},
	} {
		if c.s == s && !s.hasSandboxLayer("userns") {
			continue
		}
		spec := good
		c.change(&spec)
		p, err := c.s.StartServer(spec)
		if err == nil {
			p.Kill()
			t.Errorf("%+v was started", spec)
		} else if !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v, want %q in it", err, c.want)
		}
	}
}
