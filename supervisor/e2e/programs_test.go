package e2e_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// programs is the folder of the programs under test, which the first story that
// asks builds: go test has to see which sources a result depends on, and it looks
// only while tests run.
var programs func() string

// idps are the identity providers, where they were built.
var idps = Programs(cmp.Or(os.Getenv("BULKHEAD_BIN"), filepath.Join("..", "..", "bin")))

// sources are the programs and where they are built from.
var sources = map[string]string{
	"bulkhead":                 "./supervisor/bulkhead",
	"bulkhead-worker":          "./worker/bulkhead-worker",
	"bulkhead-provider-openai": "./plugins/openai/bulkhead-provider-openai",
	"bulkhead-provider-echo":   "./plugins/echo/bulkhead-provider-echo",
	"escape":                   "./worker/internal/sandbox/testdata/escape",
	"modelserver":              "./supervisor/internal/workload/models/testdata/server",
	"toygguf":                  "./scripts/demo/toygguf",
}

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	if host, ok := strings.CutPrefix(filepath.Base(os.Args[0]), underPrefix); ok {
		fmt.Fprintln(os.Stderr, becomeBulkhead(host))
		return 1
	}
	// Not below the test's own temporary folder: programs are read by other uids.
	dir, err := os.MkdirTemp("", "bulkhead-e2e-bin-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	programs = sync.OnceValue(func() string {
		if err := build(dir); err != nil {
			panic(err)
		}
		return dir
	})
	return m.Run()
}

// build fills dir with the programs: static ones, as they are shipped.
func build(dir string) error {
	given := os.Getenv("BULKHEAD_BIN")
	for name, source := range sources {
		to := filepath.Join(dir, name)
		if given != "" {
			if from, err := filepath.Abs(filepath.Join(given, name)); err == nil && os.Symlink(from, to) == nil {
				if _, err := os.Stat(to); err == nil {
					continue
				}
				os.Remove(to)
			}
		}
		if err := testbed.Build(filepath.Join("..", ".."), to, source); err != nil {
			return err
		}
	}
	return nil
}

func program(name string) string { return filepath.Join(programs(), name) }

// long marks a story that a short run of the tests leaves out; otherwise it is told
// beside the other parallel ones.
func long(t *testing.T) {
	t.Helper()
	longAlone(t)
	t.Parallel()
}

// longAlone is long for a story that needs the processor for itself.
func longAlone(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("three nodes, an identity provider or a flood take long: `make check` tells it")
	}
}
