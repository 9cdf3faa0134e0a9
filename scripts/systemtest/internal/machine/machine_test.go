package machine

import (
	"errors"
	"io"
	"log"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

func TestMain(m *testing.M) {
	RunHelper()
	if len(os.Args) == 3 && os.Args[1] == "echo" {
		log.Fatal(serveEcho(os.Args[2]))
	}
	if len(os.Args) == 3 && os.Args[1] == "probe" {
		os.Exit(probeEcho(os.Args[2]))
	}
	os.Exit(m.Run())
}

// runTestInNewNamespaces skips the test if unavailable is not nil. Otherwise it runs the test again under
// Confine, and calls body in that run.
func runTestInNewNamespaces(t *testing.T, unavailable error, host string, body func()) {
	t.Helper()
	switch {
	case unavailable != nil:
		t.Skip(unavailable)
	case IsConfined():
		body()
	default:
		requireNoError(t, Confine(host, "-test.run=^"+t.Name()+"$"))
	}
}

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serveEcho runs a TCP echo server until it fails.
func serveEcho(addr string) error {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go io.Copy(conn, conn)
	}
}

// The results of probeEcho, which become exit statuses.
const (
	probeReachable = 0
	probeRejected  = 3
	probeTimedOut  = 4
)

// probeEcho exchanges one byte with an echo server.
func probeEcho(addr string) int {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	if err == nil {
		conn.SetDeadline(time.Now().Add(time.Second))
		conn.Write([]byte("x"))
		_, err = io.ReadFull(conn, make([]byte, 1))
	}
	switch {
	case err == nil:
		return probeReachable
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.ECONNRESET):
		return probeRejected
	default:
		return probeTimedOut
	}
}

// probeBetweenHosts runs probeEcho on one simulated host against another.
func probeBetweenHosts(from, to string) int {
	var exit *exec.ExitError
	if errors.As(Placement{Host: from}.Command(Self, "probe", HostIP(to)+":7").Run(), &exit) {
		return exit.ExitCode()
	}
	return probeReachable
}

func TestNetworkFaultsAffectOnlyTheIntendedLinks(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for many connection timeouts")
	}
	runTestInNewNamespaces(t, CheckHosts(), ClientHost, func() {
		for _, host := range allHosts {
			requireNoError(t, Placement{Host: host}.Command(Self, "echo", HostIP(host)+":7").Start())
			testbed.Eventually(t, "the echo server to listen", func() bool { return probeBetweenHosts(ClientHost, host) == probeReachable })
		}

		links := [][2]string{{"n0", "n1"}, {"n1", "n0"}, {ClientHost, "n0"}, {ClientHost, "n1"}}
		for _, fault := range []struct {
			name   string
			inject func() error
			want   [4]int // expected probe result for each element of links
		}{
			{"none", func() error { return nil }, [4]int{probeReachable, probeReachable, probeReachable, probeReachable}},
			{"partition", func() error { return Partition("n0", "n1") }, [4]int{probeTimedOut, probeTimedOut, probeReachable, probeReachable}},
			{"drop inbound", func() error { return DropInbound("n0", "n1") }, [4]int{probeTimedOut, probeTimedOut, probeReachable, probeReachable}},
			{"isolate", func() error { return Isolate("n0") }, [4]int{probeTimedOut, probeTimedOut, probeTimedOut, probeReachable}},
			{"unplug", func() error { return Unplug("n0") }, [4]int{probeTimedOut, probeTimedOut, probeTimedOut, probeReachable}},
			{"reset", func() error { return ResetConnections("n0", "n1") }, [4]int{probeRejected, probeRejected, probeReachable, probeReachable}},
		} {
			requireNoError(t, fault.inject())
			for i, link := range links {
				if got := probeBetweenHosts(link[0], link[1]); got != fault.want[i] {
					t.Errorf("%s: %s to %s: %d, want %d", fault.name, link[0], link[1], got, fault.want[i])
				}
			}
			requireNoError(t, HealNetwork())
			if got := probeBetweenHosts("n1", "n0"); got != probeReachable {
				t.Errorf("%s: result %d after healing", fault.name, got)
			}
		}
	})
}

func TestProcessStartedWithClockOffsetSeesLargerSystemUptime(t *testing.T) {
	runTestInNewNamespaces(t, CheckHosts(), ClientHost, func() {
		uptime := func(offset time.Duration) time.Duration {
			out, err := Placement{Host: "n0", ClockOffset: offset}.Command("cat", "/proc/uptime").Output()
			requireNoError(t, err)
			text, _, _ := strings.Cut(string(out), ".")
			seconds, err := strconv.Atoi(text)
			requireNoError(t, err)
			return time.Duration(seconds) * time.Second
		}
		const offset = 1000 * time.Hour
		if plain, shifted := uptime(0), uptime(offset); shifted < plain+offset {
			t.Errorf("uptime is %s, and %s with an offset of %s", plain, shifted, offset)
		}
	})
}

func TestNamespacedProgramLeavesNothingBehindAfterCrash(t *testing.T) {
	if err := CheckHosts(); err != nil {
		t.Skip(err)
	}
	if IsConfined() {
		requireNoError(t, Placement{Host: "n0"}.Command("sleep", "1234").Start())
		os.Exit(7)
	}

	before, _ := os.ReadDir(netnsDir)
	if err := Confine(ClientHost, "-test.run=^"+t.Name()+"$"); err == nil {
		t.Fatal("Confine did not report the exit status")
	}
	if after, _ := os.ReadDir(netnsDir); len(after) != len(before) {
		t.Errorf("leaked network namespaces: %v", after)
	}
	commandLines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range commandLines {
		if text, _ := os.ReadFile(path); string(text) == "sleep\x001234\x00" {
			t.Errorf("leaked the process %s", path)
		}
	}
}
