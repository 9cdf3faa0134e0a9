// Command systemtest runs the tests that take minutes to hours: benchmarks against a bare reverse
// proxy, load and soak tests, and chaos tests in which processes, disks and hosts fail.
//
//	make build
//	go run ./scripts/systemtest TEST [FLAG ...]
//
// Without arguments it lists the tests and flags. Every test observes the built programs from the
// outside, through the CLI, the mock provider's call log, the clients' responses and /proc. Tests
// fail on incorrect behavior only. Timings are printed next to a reference from the same run and
// never cause a failure.
//
// The files of a run are kept below $TMPDIR, which therefore selects the disk that is measured. A
// chaos test that fails leaves its files there.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/machine"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// systemTest is one subcommand.
type systemTest struct {
	name    string
	summary string
	run     func(*options) error
}

var systemTests = []systemTest{
	{"exact", "send parallel requests against limits and check that exactly the allowed number passes", runExactLimits},
	{"chaos", "kill the processes of one node under load, then verify the billing", runChaos},
	{"powercut", "cut the power of one node under load, then verify the billing (root)", runPowerCut},
	{"cluster", "inject faults into three hosts under load, then verify all guarantees (root)", runClusterChaos},
	{"mutants", "check that the chaos tests detect deliberately broken builds (root)", runMutants},
	{"soak", "run a long load and report the growth of memory and file descriptors", runSoak},
	{"bench", "run all benchmarks", benchmarkCommand((*bench).runAll)},
	{"bench-cpu", "measure the CPU time per request beside a bare reverse proxy", benchmarkCommand((*bench).measureCPUCost)},
	{"bench-noisy", "measure a tenant's latency beside noisy neighbors", benchmarkCommand((*bench).measureNoisyNeighbors)},
	{"bench-masking", "measure the cost of masking", benchmarkCommand((*bench).measurePersonalDataMasking)},
	{"bench-cluster", "measure failover, forwarding and replication", benchmarkCommand((*bench).measureCluster)},
	{"bench-peer", "compare CPU time and memory with another gateway", benchmarkCommand((*bench).compareWithOtherGateway)},
	{"failing-providers", "show how OpenAI's SDKs experience failing providers with and without Bulkhead", runFailingProviders},
}

// options holds the command-line flags; see newFlagSet for their meaning.
type options struct {
	binDir, toolsDir                    string
	seed                                uint64
	selectedCaseNames                   string
	requestCount                        int
	killCount, powerCutCount            int
	faultCount                          int
	timeLimit                           time.Duration
	secondBuildBinDir                   string
	soakDuration                        time.Duration
	short, failOnUnaffectedTenantErrors bool
	otherGatewayCommand                 string
	otherGatewayAPIKey                  string
}

func newFlagSet(o *options) *flag.FlagSet {
	flags := flag.NewFlagSet("systemtest", flag.ExitOnError)
	flags.StringVar(&o.binDir, "bin", "bin", "directory of the programs under test")
	flags.StringVar(&o.toolsDir, "tools", "", "directory of loadgen, mockprovider and bareproxy (default: build them)")
	flags.Uint64Var(&o.seed, "seed", uint64(time.Now().UnixNano()), "seed of the random faults")
	flags.StringVar(&o.selectedCaseNames, "only", "", "cluster, mutants: comma-separated faults or mutants to use (default: all)")
	flags.IntVar(&o.requestCount, "n", 0, "exact: parallel requests (default 1000); failing-providers: requests per provider (default 14)")
	flags.IntVar(&o.killCount, "kills", 1000, "chaos: number of kills")
	flags.IntVar(&o.powerCutCount, "cuts", 20, "powercut: number of power cuts")
	flags.IntVar(&o.faultCount, "faults", 40, "cluster: number of faults")
	flags.DurationVar(&o.timeLimit, "for", 0, "cluster: start no fault after this time (default: no limit)")
	flags.StringVar(&o.secondBuildBinDir, "other", "", "cluster: directory of another build, for the fault \"upgrade\"")
	flags.DurationVar(&o.soakDuration, "d", time.Hour, "soak: duration")
	flags.BoolVar(&o.short, "short", false, "bench: take a few minutes instead of about 25")
	flags.BoolVar(&o.failOnUnaffectedTenantErrors, "check", false,
		"bench: fail if a noisy neighbor or a node loss causes errors for another tenant")
	flags.StringVar(&o.otherGatewayCommand, "peer", "",
		"bench-peer: shell command that serves the model \"mock\" of $UPSTREAM on 127.0.0.1:$PORT")
	flags.StringVar(&o.otherGatewayAPIKey, "peer-key", "", "bench-peer: API key of the other gateway")

	flags.Usage = func() {
		fmt.Fprint(os.Stderr, "Usage: go run ./scripts/systemtest TEST [FLAG ...]\n\nTests:\n")
		for _, test := range systemTests {
			fmt.Fprintf(os.Stderr, "  %-18s %s\n", test.name, test.summary)
		}
		fmt.Fprint(os.Stderr, "\nFlags:\n")
		flags.PrintDefaults()
	}
	return flags
}

// errSkipped marks a test that this machine cannot run. It does not fail the command.
var errSkipped = errors.New("skipped")

func main() {
	machine.RunHelper()

	var o options
	flags := newFlagSet(&o)
	index := slices.IndexFunc(systemTests, func(test systemTest) bool { return len(os.Args) > 1 && test.name == os.Args[1] })
	if index < 0 {
		flags.Usage()
		os.Exit(2)
	}
	flags.Parse(os.Args[2:])
	if flags.NArg() > 0 {
		flags.Usage()
		os.Exit(2)
	}

	go exitOnSignal()
	test := systemTests[index]
	if err := prepareAndRun(test, &o); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", test.name, err)
		if !errors.Is(err, errSkipped) {
			os.Exit(1)
		}
	}
}

// prepareAndRun checks the programs under test, builds the tools if necessary, and runs the test.
func prepareAndRun(test systemTest, o *options) error {
	var err error
	if o.binDir, err = filepath.Abs(o.binDir); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(o.binDir, "bulkhead")); err != nil {
		return fmt.Errorf("run `make build` first, or set -bin: %w", err)
	}
	if o.toolsDir != "" {
		return test.run(o)
	}

	root, err := testbed.ModuleRoot(".")
	if err != nil {
		return err
	}
	tools, err := testbed.NewPrograms(root, "")
	if err != nil {
		return err
	}
	defer tools.Close()
	for _, name := range []string{"loadgen", "mockprovider", "bareproxy"} {
		if _, err := tools.Path(name); err != nil {
			return err
		}
	}
	o.toolsDir = tools.Dir
	return test.run(o)
}

// exitOnSignal ends the process on an interrupt. The kernel then kills all children through their
// parent-death signal; only the benchmark's cgroup needs explicit cleanup.
func exitOnSignal() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	received := <-signals
	machine.LeavePriorityCgroup()
	fmt.Fprintf(os.Stderr, "%s: the files of this run remain in %s\n", received, os.TempDir())
	os.Exit(1)
}

// inheritedFlags returns the flags that give a child systemtest process the same seed and tools.
func (o *options) inheritedFlags() []string {
	return []string{fmt.Sprintf("-seed=%d", o.seed), "-tools=" + o.toolsDir}
}

// runInNewNamespaces repeats the current command line under machine.Confine, and calls test in that
// process. It skips the test if unavailable is not nil.
func (o *options) runInNewNamespaces(unavailable error, host string, test func() error) error {
	switch {
	case unavailable != nil:
		return fmt.Errorf("%w: %w", errSkipped, unavailable)
	case machine.IsConfined():
		return test()
	default:
		return machine.Confine(host, slices.Concat(os.Args[1:], o.inheritedFlags())...)
	}
}
