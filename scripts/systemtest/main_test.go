package systemtest

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The flags of the campaigns. Folders are relative to this package's.
var (
	bin     = flag.String("bin", "", "folder of the programs; without it the campaigns are left out")
	seed    = flag.Uint64("seed", uint64(time.Now().UnixNano()), "of the random choices")
	only    = flag.String("only", "", "cluster: faults to choose from, comma-separated; mutants: one of them (default: all)")
	strict  = flag.Bool("check", false, "bench, noisy, fleet: fail when the victim of a noisy neighbour or the neighbour of a lost node had any error")
	number  = flag.Int("n", 0, "exact: parallel requests (default 1000); failing: requests through the node to each provider (default 14)")
	kills   = flag.Int("kills", 1000, "chaos: how many")
	cuts    = flag.Int("powercut", 0, "chaos: so many power cuts instead of kills")
	faults  = flag.Int("faults", 40, "cluster: how many")
	limit   = flag.Duration("for", 0, "cluster: no fault begins after so long (default: however long)")
	other   = flag.String("other", "", "cluster: folder of another build's programs, for the fault \"upgrade\"")
	soaking = flag.Duration("d", time.Hour, "soak: how long")
)

// parts are what this program is as a child of a campaign, by its first argument.
func parts() map[string]func(args []string) error {
	return map[string]func([]string) error{
		"mock": runMock, "proxy": runProxy, "load": runLoad, "sync": runSync, "place": place, "enter": enter, "echo": echo, "say": say,
	}
}

// self is this program.
const self = "/proc/self/exe"

// TestMain plays a part or runs tests. On an interrupt the process ends and with
// it, by their parent-death signal, everything it started. Only what the kernel does
// not clean up by itself is undone here.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		if part, ok := parts()[os.Args[1]]; ok {
			if err := part(os.Args[2:]); err != nil {
				fmt.Fprintf(os.Stderr, "%s: %v\n", os.Args[1], err)
				os.Exit(1)
			}
			os.Exit(0)
		}
	}
	flag.Parse()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	go func() {
		s := <-signals
		leaveGroup()
		fmt.Fprintf(os.Stderr, "%s: the files of this run stay in %s\n", s, os.TempDir())
		os.Exit(1)
	}()
	os.Exit(m.Run())
}

// begin returns the folder of the programs, or leaves the campaign out.
func begin(t *testing.T) string {
	t.Helper()
	if *bin == "" {
		t.Skipf("a campaign is long: after `make build`, scripts/rig.sh %s runs it", strings.ToLower(strings.TrimPrefix(t.Name(), "Test")))
	}
	return absolute(t, *bin)
}

func absolute(t *testing.T, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	check(t, err)
	return path
}

// check fails the campaign if it has an error.
func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The campaigns measure all, or only one part.
func TestBench(t *testing.T)   { check(t, runBench(begin(t), "bench", testing.Short(), *strict)) }
func TestMasking(t *testing.T) { check(t, runBench(begin(t), "masking", testing.Short(), *strict)) }
func TestNoisy(t *testing.T)   { check(t, runBench(begin(t), "noisy", testing.Short(), *strict)) }
func TestFleet(t *testing.T)   { check(t, runBench(begin(t), "fleet", testing.Short(), *strict)) }

// TestExact: limits under a storm of parallel requests.
func TestExact(t *testing.T) { check(t, runExact(begin(t), cmp.Or(*number, 1000))) }

// TestFailing shows providers that fail as clients with OpenAI's packages meet them,
// alone and through a node.
func TestFailing(t *testing.T) { check(t, runFailing(begin(t), max(2, cmp.Or(*number, 14)))) }

// TestChaos: random kills or power cuts, then the books.
func TestChaos(t *testing.T) {
	bin := begin(t)
	if *cuts == 0 {
		check(t, runChaos(bin, *kills, *seed))
	} else if why := noDisks(); why != "" {
		t.Skip("no power cuts: ", why)
	} else if inside(t, "") {
		check(t, runPowerCut(bin, *cuts, *seed))
	}
}

// TestCluster: three hosts under faults, then the books.
func TestCluster(t *testing.T) {
	bin := begin(t)
	if why := noHosts() + noDisks(); why != "" {
		t.Skip("no hosts: ", why)
	}
	if inside(t, clientHost) {
		check(t, runCluster(bin, *faults, *seed))
	}
}

// TestMutants: broken builds, each of which its campaign must see.
func TestMutants(t *testing.T) { check(t, runMutants(begin(t), absolute(t, "../.."), *only, *seed)) }

// TestSoak prints slopes of memory and descriptors.
func TestSoak(t *testing.T) { check(t, runSoak(begin(t), *soaking)) }
