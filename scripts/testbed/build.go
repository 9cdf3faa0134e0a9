package testbed

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// Build compiles the main package pkg into the file output as a static binary, like a release.
// pkg and output are relative to dir, or to the working directory if dir is empty. flags are
// passed to `go build`.
func Build(dir, output, pkg string, flags ...string) error {
	if err := registerSourcesWithTestCache(dir); err != nil {
		return fmt.Errorf("build %s: %w", pkg, err)
	}

	// Omitting debug information makes linking much faster. Stack traces are not affected.
	args := append([]string{"build", "-buildvcs=false", "-trimpath", "-ldflags=-s -w", "-o", output}, flags...)
	cmd := exec.Command("go", append(args, pkg)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	return nil
}

// ModuleRoot returns the absolute path of the nearest directory at or above dir that has a go.mod.
func ModuleRoot(dir string) (string, error) {
	root, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	for ; root != "/"; root = filepath.Dir(root) {
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil {
			return root, nil
		}
	}
	return "", fmt.Errorf("no go.mod at or above %q", dir)
}

// registerSourcesWithTestCache reads every source directory of the module that contains dir. The test cache
// records these reads, so a test that builds a program runs again when any source changes.
func registerSourcesWithTestCache(dir string) error {
	root, err := ModuleRoot(dir)
	if err != nil {
		return err
	}
	return filepath.WalkDir(root, func(path string, entry os.DirEntry, err error) error {
		if err != nil || !entry.IsDir() || path == root {
			return err
		}
		if name := entry.Name(); strings.HasPrefix(name, ".") || name == "bin" || name == "node_modules" {
			return filepath.SkipDir
		}
		return nil
	})
}

// mainPackages maps the name of each program that Programs can build to its package.
var mainPackages = map[string]string{
	"bulkhead":                 "./supervisor/bulkhead",
	"bulkhead-worker":          "./worker/bulkhead-worker",
	"bulkhead-provider-openai": "./plugins/openai/bulkhead-provider-openai",
	"bulkhead-provider-echo":   "./plugins/echo/bulkhead-provider-echo",
	"escape":                   "./worker/internal/sandbox/testdata/escape",
	"modelserver":              "./supervisor/internal/workload/models/testdata/server",
	"toygguf":                  "./scripts/demo/toygguf",
	"loadgen":                  "./scripts/systemtest/loadgen",
	"mockprovider":             "./scripts/systemtest/mockprovider",
	"bareproxy":                "./scripts/systemtest/bareproxy",
}

// Programs is a temporary directory of this module's programs. Each program is built once, on
// first use. It is safe for concurrent use.
type Programs struct {
	Dir    string
	builds map[string]func() error // by program name; each function runs at most once
}

// NewPrograms creates an empty directory for the programs of the module at root. If prebuiltDir
// is not empty, programs that exist there are linked instead of built.
func NewPrograms(root, prebuiltDir string) (*Programs, error) {
	dir, err := os.MkdirTemp("", "bulkhead-programs-")
	if err != nil {
		return nil, err
	}
	// Workers run under their own user IDs and must be able to reach their programs.
	if err := os.Chmod(dir, 0o755); err != nil {
		return nil, err
	}

	p := &Programs{Dir: dir, builds: map[string]func() error{}}
	for name, pkg := range mainPackages {
		p.builds[name] = sync.OnceValue(func() error {
			output := filepath.Join(dir, name)
			prebuilt, err := filepath.Abs(filepath.Join(prebuiltDir, name))
			if err != nil {
				return err
			}
			if _, err := os.Stat(prebuilt); prebuiltDir != "" && err == nil {
				return os.Symlink(prebuilt, output)
			}
			return Build(root, output, pkg)
		})
	}
	return p, nil
}

// Path builds the named program if necessary and returns its path. Building "bulkhead" also
// builds the worker, which the supervisor expects in the same directory.
func (p *Programs) Path(name string) (string, error) {
	build, ok := p.builds[name]
	if !ok {
		return "", fmt.Errorf("unknown program %q", name)
	}
	if name == "bulkhead" {
		if _, err := p.Path("bulkhead-worker"); err != nil {
			return "", err
		}
	}
	return filepath.Join(p.Dir, name), build()
}

// Close removes the directory.
func (p *Programs) Close() error { return os.RemoveAll(p.Dir) }
