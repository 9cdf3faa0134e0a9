package dev

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/apikey"
)

// fakeProgramStateDirEnvVar names an environment variable. If it is set, the test binary acts as a fake bulkhead
// program that keeps its state in the directory that the variable names.
const fakeProgramStateDirEnvVar = "BULKHEAD_TEST_FAKE_STATE"

func TestMain(m *testing.M) {
	if dir := os.Getenv(fakeProgramStateDirEnvVar); dir != "" {
		os.Exit(fakeProgramStateDir(dir).runCommand(os.Args[1:]))
	}
	os.Exit(m.Run())
}

// fakeProgramStateDir is the directory in which the fake bulkhead program keeps its state: named lists of lines,
// one file per list.
type fakeProgramStateDir string

func (s fakeProgramStateDir) appendToList(list, line string) {
	f, err := os.OpenFile(filepath.Join(string(s), list), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err == nil {
		fmt.Fprintln(f, line)
		f.Close()
	}
}

// printJSONArray prints the lines of a list as the elements of a JSON array.
func (s fakeProgramStateDir) printJSONArray(list string) {
	text, _ := os.ReadFile(filepath.Join(string(s), list))
	fmt.Printf("[%s]", strings.Join(strings.Fields(string(text)), ","))
}

// runCommand executes one command of the fake bulkhead program and returns its exit status.
func (s fakeProgramStateDir) runCommand(args []string) int {
	addMember := func() {
		id := filepath.Base(filepath.Dir(args[slices.Index(args, "--config")+1]))
		s.appendToList("members", fmt.Sprintf(`{"id":%q,"voter":true,"alive":true}`, id))
	}
	command := strings.Join(args[:min(2, len(args))], " ")
	s.appendToList("calls", command)

	switch command {
	case "cluster init":
		addMember()
		fmt.Println("{}")
	case "cluster token":
		fmt.Println("bh1.token")
	case "cluster join":
		if token, _ := io.ReadAll(os.Stdin); string(token) != "bh1.token\n" {
			return 1
		}
		addMember()
	case "cluster status":
		fmt.Print(`{"leader":"node1","nodes":`)
		s.printJSONArray("members")
		fmt.Print("}")
	case "get all":
		s.printJSONArray("objects")
	case "apply -f":
		for _, tenant := range []string{"acme", "globex"} {
			s.appendToList("objects", fmt.Sprintf(`{"kind":"ServiceAccount","metadata":{"tenant":%q,"name":"web"}}`, tenant))
		}
	case "key list":
		s.printJSONArray("keys")
	case "key create":
		secret, _ := apikey.NewKey()
		s.appendToList("keys", fmt.Sprintf(`{"id":"key_1","display":%q}`, apikey.Display(secret)))
		fmt.Printf(`{"id":"key_1","key":%q}`, secret)
	case "doctor --config":
		fmt.Println(`[{"layer":"cgroup","on":false,"detail":"not here"}]`)
	case "server --config":
		stop := make(chan os.Signal, 1)
		signal.Notify(stop, syscall.SIGTERM)
		<-stop
	default:
		fmt.Fprintln(os.Stderr, "unexpected command", args)
		return 2
	}
	return 0
}

// syncBuffer is a buffer that may be read while it is being written.
type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

func readFile(t *testing.T, dir, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// readPIDs returns the process IDs in the nodes' pid files.
func readPIDs(dataDir string) (pids []int) {
	files, _ := filepath.Glob(filepath.Join(dataDir, "node*", "supervisor.pid"))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		if pid, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

func testOptions(dataDir string, nodes int, out io.Writer) Options {
	return Options{Data: dataDir, Listen: "127.0.0.1:0", AdminListen: "127.0.0.1:0", Nodes: nodes, Out: out}
}

// startThreeNodes runs a cluster of three fake nodes and returns once it has printed its banner.
func startThreeNodes(t *testing.T, dataDir string) (banner string, stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	out := new(syncBuffer)
	done := make(chan error, 1)
	go func() { done <- Run(ctx, testOptions(dataDir, 3, out)) }()
	testbed.Eventually(t, "the banner and three processes", func() bool {
		select {
		case err := <-done:
			t.Fatalf("Run: %v\n%s", err, out)
		default:
		}
		return strings.Contains(out.String(), "curl") && len(readPIDs(dataDir)) == 3
	})
	return out.String(), func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	}
}

func TestDevClusterWritesEnvFileAndStopsItsNodesOnExit(t *testing.T) {
	dataDir := t.TempDir()
	t.Setenv(fakeProgramStateDirEnvVar, t.TempDir())
	banner, stop := startThreeNodes(t, dataDir)
	if !strings.Contains(banner, "unavailable: cgroup (not here)") {
		t.Errorf("the banner does not name the missing layer:\n%s", banner)
	}

	env, err := readEnvFile(filepath.Join(dataDir, "dev.env"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"BULKHEAD_URL", "BULKHEAD_TOKEN", "ACME_PROD_KEY", "ACME_TEST_KEY", "GLOBEX_PROD_KEY"} {
		if env[name] == "" {
			t.Errorf("dev.env has no %s", name)
		}
	}
	for _, name := range []string{"BULKHEAD_URLS", "BULKHEAD_ADDR"} {
		if strings.Count(env[name], "http://127.0.0.1:") != 3 || strings.Count(env[name], ",") != 2 {
			t.Errorf("%s=%s, want three URLs", name, env[name])
		}
	}

	pids := readPIDs(dataDir)
	stop()
	for _, pid := range pids {
		if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
			t.Errorf("process %d outlived its parent: %v", pid, err)
		}
	}
	if stale := readPIDs(dataDir); stale != nil {
		t.Errorf("pid files of exited processes remain: %v", stale)
	}
}

func TestRestartedDevClusterKeepsAPIKeysAndAddresses(t *testing.T) {
	dataDir, stateDir := t.TempDir(), t.TempDir()
	t.Setenv(fakeProgramStateDirEnvVar, stateDir)
	startAndStop := func() (secrets, config string) {
		_, stop := startThreeNodes(t, dataDir)
		stop()
		_, secrets, _ = strings.Cut(readFile(t, dataDir, "dev.env"), "BULKHEAD_TOKEN")
		return secrets, readFile(t, dataDir, "node2/server.yaml")
	}

	firstSecrets, firstConfig := startAndStop()
	secondSecrets, secondConfig := startAndStop()
	if firstSecrets != secondSecrets {
		t.Errorf("the second start changed tokens or keys:\n%s\n%s", firstSecrets, secondSecrets)
	}
	if firstConfig != secondConfig {
		t.Error("the second start moved a node to other addresses")
	}
	calls := readFile(t, stateDir, "calls")
	for command, want := range map[string]int{"cluster init": 1, "cluster join": 2, "apply -f": 1, "key create": 3} {
		if got := strings.Count(calls, command+"\n"); got != want {
			t.Errorf("%s was called %d times in two starts, want %d", command, got, want)
		}
	}
}

func TestKilledNodeIsRestarted(t *testing.T) {
	dataDir := t.TempDir()
	t.Setenv(fakeProgramStateDirEnvVar, t.TempDir())
	out := new(syncBuffer)
	c, err := newLocalCluster(testOptions(dataDir, 1, out))
	if err != nil {
		t.Fatal(err)
	}
	c.restartDelay = time.Millisecond

	ctx, cancel := context.WithCancel(t.Context())
	var supervisor sync.WaitGroup
	supervisor.Go(func() { c.supervise(ctx, c.nodes[0]) })
	testbed.Eventually(t, "the first process", func() bool { return len(readPIDs(dataDir)) == 1 })
	first := readPIDs(dataDir)[0]
	syscall.Kill(first, syscall.SIGKILL)
	testbed.Eventually(t, "the second process", func() bool {
		pids := readPIDs(dataDir)
		return len(pids) == 1 && pids[0] != first
	})
	cancel()
	supervisor.Wait()

	if !strings.Contains(out.String(), "node1 exited (signal: killed)") {
		t.Errorf("output: %q", out)
	}
}

// listTree returns the path, mode, modification time and content of everything below dir.
func listTree(t *testing.T, dir string) (listing []string) {
	t.Helper()
	err := filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err == nil {
			content, _ := os.ReadFile(path) // empty for a directory
			listing = append(listing, fmt.Sprint(path, info.Mode(), info.ModTime(), string(content)))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return listing
}

func TestDataDirectoryInOldFormatIsRefusedAndLeftUnchanged(t *testing.T) {
	for _, tc := range []struct {
		nodes   int
		oldFile string
	}{
		{1, "cluster/raft.db"},
		{3, "cluster/raft.db"},
		{3, "node2/cluster/raft.db"},
	} {
		dataDir := t.TempDir()
		oldFile := filepath.Join(dataDir, tc.oldFile)
		if err := errors.Join(os.MkdirAll(filepath.Dir(oldFile), 0o700), os.WriteFile(oldFile, []byte("old"), 0o600)); err != nil {
			t.Fatal(err)
		}
		before := listTree(t, dataDir)

		err := Run(t.Context(), testOptions(dataDir, tc.nodes, io.Discard))
		if _, ok := errors.AsType[*configs.InvalidError](err); !ok || !strings.Contains(err.Error(), "earlier build") {
			t.Errorf("%+v: got error %v", tc, err)
		}
		if after := listTree(t, dataDir); !slices.Equal(before, after) {
			t.Errorf("%+v: the directory changed from\n%q\nto\n%q", tc, before, after)
		}
	}
}

func TestFreeAddrSkipsTakenAddressesAndFailsIfTheOnlyCandidateIsBusy(t *testing.T) {
	taken := map[string]bool{}
	first, err := freeAddr(taken, "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if second, err := freeAddr(taken, first, ""); err != nil || second == first {
		t.Errorf("got %s, %v; want another address than %s", second, err, first)
	}
	if _, err := freeAddr(taken, "192.0.2.1:9"); err == nil {
		t.Error("a required address that is unavailable was replaced")
	}
}

func TestOffsetPortRejectsRandomAndOutOfRangePorts(t *testing.T) {
	for addr, want := range map[string]string{"127.0.0.1:8080": "127.0.0.1:8090", "127.0.0.1:0": "", "127.0.0.1:65530": "", "x": ""} {
		if got := offsetPort(addr, 10); got != want {
			t.Errorf("offsetPort(%q, 10) = %q, want %q", addr, got, want)
		}
	}
}
