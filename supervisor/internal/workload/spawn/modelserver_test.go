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

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// modelServer is a started model server.
type modelServer struct {
	*Process
	t   testing.TB
	s   *Spawner
	log *os.File
}

// serve starts the fixture, or what change makes of it, as a model server.
func serve(t testing.TB, s *Spawner, change func(*ServerSpec)) *modelServer {
	t.Helper()
	if !s.hasLayer("userns") {
		t.Skip("no namespaces: ", layer(s.Layers(), "userns").Detail)
	}
	log, err := os.CreateTemp(t.TempDir(), "log")
	if err != nil {
		t.Fatal(err)
	}
	spec := ServerSpec{
		Tenant: "acme", Slot: 7, Name: "tiny", Read: []string{fixture},
		Argv: []string{fixture, "model", "unix", control.ModelSocket}, Log: log,
	}
	if change != nil {
		change(&spec)
	}
	p, err := s.StartServer(spec)
	if err != nil {
		b, _ := os.ReadFile(log.Name())
		t.Fatalf("%v\n%s", err, b)
	}
	m := &modelServer{Process: p, t: t, s: s, log: log}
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
	case <-time.After(hang):
		m.t.Fatal("the server does not end")
	}
	return m.Exit()
}

func (m *modelServer) said() string {
	b, err := os.ReadFile(m.log.Name())
	if err != nil {
		m.t.Fatal(err)
	}
	return string(b)
}

// connect waits until the server listens.
func (m *modelServer) connect() net.Conn {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), hang)
	defer cancel()
	for {
		f, err := m.s.ConnectServer(ctx, m.Process)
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
			m.t.Fatalf("the server ended: %v\n%s", m.Exit(), m.said())
		case <-ctx.Done():
			m.t.Fatal(err)
		case <-time.After(5 * time.Millisecond): // it tells nobody when it listens
		}
	}
}

func TestModelServerServes(t *testing.T) {
	s := start(t, nil)
	for _, c := range []struct {
		name, address string
		port          int
	}{{"unix", control.ModelSocket, 0}, {"tcp", "127.0.0.1:8080", 8080}} {
		t.Run(c.name, func(t *testing.T) {
			m := serve(t, s, func(spec *ServerSpec) {
				spec.Argv, spec.Port = []string{fixture, "model", c.name, c.address}, c.port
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

// script lets a shell, a dynamic program, be the server.
func script(text string) func(*ServerSpec) {
	return func(spec *ServerSpec) {
		spec.Argv, spec.Env = []string{"/bin/sh", "-c", text}, []string{"FIXTURE=" + fixture}
	}
}

// says waits until the server has written a line.
func (m *modelServer) says(line string) {
	m.t.Helper()
	for deadline := time.Now().Add(hang); !strings.Contains("\n"+m.said(), "\n"+line+"\n"); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			m.t.Fatalf("the server does not say %q but %s", line, m.said())
		}
	}
}

func TestModelServerIsConfined(t *testing.T) {
	s := start(t, nil)
	m := serve(t, s, script(`[ -e /proc/self ] || exit 9; cat /proc/self/status /proc/self/limits; echo dev: $(ls /dev); echo root: $(ls -A /) ; echo procs: $(ls -d /proc/[0-9]* | wc -l)`))
	switch e := m.wait(); e.Code {
	case 0:
	case 9:
		t.Skip("there is no proc to look at: the host's is covered and hides nothing")
	default:
		t.Fatalf("ended with %v: %s", e, m.said())
	}
	said := strings.Join(strings.Fields(m.said()), " ")
	for _, want := range []string{
		"CapPrm: 0000000000000000 CapEff: 0000000000000000 CapBnd: 0000000000000000 CapAmb: 0000000000000000 NoNewPrivs: 1 Seccomp: 2 ",
		"Max core file size 1 1 bytes", "Max processes 4096 4096", "dev: null shm urandom zero root:", "Groups: NStgid:",
	} {
		if !strings.Contains(said, want) {
			t.Errorf("no %q in %s", want, said)
		}
	}
}

// TestModelServerIsNotItsWorker: they have different uids on the host.
func TestModelServerIsNotItsWorker(t *testing.T) {
	s := start(t, nil)
	if !s.hasTenantUIDs() {
		t.Skip("without root there are no other uids")
	}
	m := serve(t, s, nil)
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.PID()))
	if err != nil {
		t.Fatal(err)
	}
	if uid := s.ServerUID(7); uid == BaseUID+7 || !strings.Contains(string(status), fmt.Sprintf("\nUid:\t%d\t", uid)) {
		t.Errorf("want uid %d, not the worker's:\n%s", uid, status)
	}
}

// TestModelServerWhereProcIsCovered runs where the kernel refuses a new proc, as in
// the shipped unit, whose own hides other users' processes.
func TestModelServerWhereProcIsCovered(t *testing.T) {
	const cover = `mount -t proc -o hidepid=invisible proc /proc && mount --bind -o ro /proc/sys /proc/sys && exec "$0" "$@"`
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("unshare", "--mount", "sh", "-c", cover, "true").CombinedOutput(); err != nil {
		t.Skipf("needs unshare(1) and the right to mount: %v %s", err, out)
	}
	cmd := exec.Command("unshare", "--mount", "sh", "-c", cover, program, "-test.run=^(TestModelServerIsConfined|TestEscapesFromModelServer)$/^(|proc.*|.*environ)$")
	cmd.Env = append(os.Environ(), envFixture+"="+fixture)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestModelServerIsStopped(t *testing.T) {
	s := start(t, nil)
	const loop = `echo ready; while :; do sleep 1 & wait $!; done`
	drained := serve(t, s, script(`trap "exit 3" TERM; `+loop))
	drained.says("ready")
	s.StopServer(drained.Process, hang)
	if e := drained.wait(); e.Code != 3 {
		t.Errorf("a server that drains ended with %v", e)
	}
	stubborn := serve(t, s, script(`trap "" TERM; `+loop))
	stubborn.says("ready")
	s.StopServer(stubborn.Process, 50*time.Millisecond)
	if e := stubborn.wait(); e.Signal != syscall.SIGKILL || e.OOM {
		t.Errorf("a server that does not stop ended with %v", e)
	}
	if _, err := s.ConnectServer(t.Context(), stubborn.Process); err == nil {
		t.Error("an ended server can be connected to")
	}
}

// TestNothingOutlivesAPortal kills the portal from outside. The server's children
// hold the log open as long as they live.
func TestNothingOutlivesAPortal(t *testing.T) {
	s := start(t, nil)
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer read.Close()
	m := serve(t, s, func(spec *ServerSpec) {
		script(`(setsid sleep 1000 &); echo ready; exec sleep 1000`)(spec)
		spec.Log = write
	})
	write.Close()
	if err := read.SetReadDeadline(time.Now().Add(hang)); err != nil {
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

func TestModelServerDoesNotListen(t *testing.T) {
	s := start(t, nil)
	m := serve(t, s, script(`"$FIXTURE" model unix /run/model.sock &
		while ! [ -S /run/model.sock ]; do sleep 0.01; done
		kill -9 $!; wait $!; echo stale; exec sleep 1000`))
	m.says("stale")
	if _, err := s.ConnectServer(t.Context(), m.Process); err == nil || !strings.Contains(err.Error(), "refused") {
		t.Errorf("a socket that nobody listens on: %v", err)
	}
	silent := serve(t, s, func(spec *ServerSpec) { spec.Argv, spec.Port = []string{"/bin/sleep", "1000"}, 8080 })
	if _, err := s.ConnectServer(t.Context(), silent.Process); err == nil || !strings.Contains(err.Error(), "refused") {
		t.Errorf("a port that nobody listens on: %v", err)
	}
}

func TestModelServerHasLittleMemory(t *testing.T) {
	s := start(t, nil)
	m := serve(t, s, func(spec *ServerSpec) {
		spec.Argv, spec.Env = []string{fixture, "attack"}, []string{`ESCAPE_ORDERS={"attempts":["memory"]}`}
		spec.Limits.MemoryBytes = 64 << 20
	})
	if e := m.wait(); s.hasLayer("cgroup") && !e.OOM || e.Code == 0 {
		t.Errorf("ended with %v: %s", e, m.said())
	}
}

// TestModelServersDoNotMeet runs two of one tenant, which use the same names.
func TestModelServersDoNotMeet(t *testing.T) {
	s := start(t, nil)
	one := serve(t, s, func(spec *ServerSpec) {
		spec.Argv, spec.Port = []string{fixture, "model", "tcp", "127.0.0.1:8080"}, 8080
	})
	one.connect()
	other := serve(t, s, func(spec *ServerSpec) {
		spec.Argv = []string{fixture, "attack"}
		spec.Env = []string{`ESCAPE_ORDERS={"attempts":["tcp","path-socket"],"params":{"tcp":"127.0.0.1:8080","socket":"/run/model.sock"}}`}
	})
	other.wait()
	if got := other.said(); strings.Count(got, "ECONNREFUSED") != 1 || strings.Count(got, "ENOENT") != 1 {
		t.Errorf("it reached its neighbour: %s", got)
	}
}

func TestModelServerRefused(t *testing.T) {
	s := start(t, nil)
	plain := start(t, func(c *Config) { c.NoNamespaces = true })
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
		{"not a place", s, func(spec *ServerSpec) { spec.Read = []string{"/"} }},
		{"invalid model name", s, func(spec *ServerSpec) { spec.Name = "../x" }},
	} {
		if c.s == s && !s.hasLayer("userns") {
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
