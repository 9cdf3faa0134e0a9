// Package testbed is what tests and campaigns need of the machine they run on:
// programs built from this tree, programs that run, and the rights to do what a test does.
package testbed

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Build builds a main package into the file to, as programs are shipped: static,
// and whoever owns the checkout. dir is where pkg and to are relative to, "" for
// the present folder; flags are further ones of `go build`.
func Build(dir, to, pkg string, flags ...string) error {
	if err := trackSources(dir); err != nil {
		return fmt.Errorf("build %s: %w", pkg, err)
	}
	args := append([]string{"build", "-buildvcs=false", "-trimpath", "-o", to}, flags...)
	cmd := exec.Command("go", append(args, pkg)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	return nil
}

// trackSources reads the folders of the module that dir is in. go test sees that, and
// runs a test again when a source of the programs it builds has changed, where it
// would otherwise repeat an earlier result.
func trackSources(dir string) error {
	root, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	for root != "/" {
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil {
			break
		}
		root = filepath.Dir(root)
	}
	return filepath.WalkDir(root, func(path string, d os.DirEntry, err error) error {
		if err == nil && d.IsDir() && path != root && (strings.HasPrefix(d.Name(), ".") || d.Name() == "bin" || d.Name() == "node_modules") {
			return filepath.SkipDir
		}
		return err
	})
}
