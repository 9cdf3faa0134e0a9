package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/machine"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// mutant is a source change that deliberately breaks one guarantee. A chaos test that does not
// detect it says nothing about the real code.
//
// Bugs that need two overlapping failures, which chaos tests never cause, are covered by the
// mutants of the simulator in cluster/replica.
type mutant struct {
	name             string
	file             string // path from the module root
	original         string // source text that occurs exactly once in the file
	replacement      string
	testArgs         string // arguments of the systemtest command that must fail
	violationPattern string // regular expression for the violation in that command's output
}

// lostRecordViolationPattern matches the violations that a lost journal record causes.
const lostRecordViolationPattern = `the client received the complete response|missing from the log|the ledger has`

var mutants = []mutant{
	{
		name:             "respond-before-settle",
		file:             "worker/internal/accounting/settle.go",
		original:         "adm.accountant.waitDurable(ctx, p)",
		replacement:      "func(journal.Pending) error { return ctx.Err() }(p)",
		testArgs:         "powercut -cuts 6",
		violationPattern: lostRecordViolationPattern,
	},
	{
		name:             "skip-fsync",
		file:             "worker/durable/segment.go",
		original:         "unix.Fdatasync(int(f.Fd()))",
		replacement:      "error(nil)",
		testArgs:         "powercut -cuts 6",
		violationPattern: lostRecordViolationPattern + `|worker.failed`, // The worker may notice the gaps in its journal.
	},
	{
		name:             "quorum-of-one",
		file:             "cluster/replica/quorum.go",
		original:         "return seqs[len(seqs)-quorumSize(len(seqs))]",
		replacement:      "return seqs[len(seqs)-1]",
		testArgs:         "cluster -faults 8 -only cut-off,isolate,unplug,wipe",
		violationPattern: lostRecordViolationPattern,
	},
	{
		name:             "overlong-lease",
		file:             "cluster/lease/holder.go",
		original:         "return sent + TTL }",
		replacement:      "return sent + 10*TTL }",
		testArgs:         "cluster -faults 6 -only cut-off",
		violationPattern: `reached the provider|called the provider from|not linearizable`,
	},
}

// runMutants builds each mutant and requires its chaos test to detect it.
func runMutants(o *options) error {
	if err := errors.Join(machine.CheckHosts(), machine.CheckDisks()); err != nil {
		return fmt.Errorf("%w: %w", errSkipped, err)
	}
	root, err := testbed.ModuleRoot(".")
	if err != nil {
		return err
	}
	var names []string
	for _, m := range mutants {
		names = append(names, m.name)
	}
	selected, err := parseSelectedNames(o.selectedCaseNames, names)
	if err != nil {
		return err
	}

	var errs []error
	for _, m := range mutants {
		if !slices.Contains(selected, m.name) {
			continue
		}
		if err := m.checkDetected(o, root); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", m.name, err))
		}
	}
	return errors.Join(errs...)
}

// checkDetected builds the mutant from the module at root and runs its test.
func (m mutant) checkDetected(o *options, root string) error {
	dir, err := os.MkdirTemp("", "mutant-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := m.build(root, o.binDir, dir); err != nil {
		return err
	}

	cmd := exec.Command(machine.Self, slices.Concat(strings.Fields(m.testArgs), o.inheritedFlags(), []string{"-bin=" + dir})...)
	cmd.Env = append(os.Environ(), "TMPDIR="+dir) // The failing test keeps its files; remove them with dir.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	out, runErr := cmd.CombinedOutput()

	finding := regexp.MustCompile(`(?m)^.*(` + m.violationPattern + `).*$`).Find(out)
	if runErr == nil || finding == nil {
		return fmt.Errorf("not detected by `systemtest %s -seed %d` (%s):\n%s",
			m.testArgs, o.seed, cmd.ProcessState, out[max(0, len(out)-2000):])
	}
	fmt.Printf("mutants: %s was detected by `systemtest %s`: %.160s\n", m.name, m.testArgs, finding)
	return nil
}

// build fills dir with a mutated supervisor and worker, and a link to the plugin in binDir.
func (m mutant) build(root, binDir, dir string) error {
	overlay, err := m.writeOverlay(root, dir)
	if err != nil {
		return err
	}
	for _, pkg := range []string{"./supervisor/bulkhead", "./worker/bulkhead-worker"} {
		if err := testbed.Build(root, filepath.Join(dir, filepath.Base(pkg)), pkg, "-overlay", overlay); err != nil {
			return err
		}
	}
	const plugin = "bulkhead-provider-openai"
	return os.Symlink(filepath.Join(binDir, plugin), filepath.Join(dir, plugin))
}

// writeOverlay writes the mutated file into dir, and returns the path of a `go build -overlay`
// file that substitutes it.
func (m mutant) writeOverlay(root, dir string) (string, error) {
	originalPath := filepath.Join(root, m.file)
	source, err := os.ReadFile(originalPath)
	if err != nil {
		return "", err
	}
	if n := strings.Count(string(source), m.original); n != 1 {
		return "", fmt.Errorf("%s must contain %q once, but contains it %d times", m.file, m.original, n)
	}

	mutatedPath := filepath.Join(dir, "mutant.go")
	if err := os.WriteFile(mutatedPath, []byte(strings.Replace(string(source), m.original, m.replacement, 1)), 0o600); err != nil {
		return "", err
	}
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {originalPath: mutatedPath}})
	if err != nil {
		return "", err
	}
	overlayPath := filepath.Join(dir, "overlay.json")
	return overlayPath, os.WriteFile(overlayPath, overlay, 0o600)
}
