// Package doctor implements `bulkhead doctor`, which shows an operator whether a host can run a node.
//
// Whether a sandbox layer works depends on the kernel, the container runtime and the service's
// settings together, so the package starts a real spawner and reports its results instead of
// guessing from versions. It also checks the prerequisites for GPUs.
package doctor

import (
	"crypto/fips140"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"text/tabwriter"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Check is the result for one sandbox layer or other prerequisite, and one row of the output.
type Check struct {
	Layer    string `json:"layer"`            // name of the layer or prerequisite
	On       bool   `json:"on"`               // it works on this host
	Required bool   `json:"required"`         // a node with this configuration does not start without it
	Detail   string `json:"detail,omitempty"` // explanation or advice
}

// Run checks this host and prints the results to out, as a table or as JSON. It returns an error if
// a layer that cfg requires is missing.
func Run(cfg configs.Server, asJSON bool, out io.Writer) error {
	layers, err := probeSandbox(cfg.DataDir)
	if err != nil {
		return err
	}

	var checks []Check
	required := cfg.Isolation.Required()
	for _, layer := range layers {
		checks = append(checks, Check{
			Layer:    layer.Name,
			On:       layer.On,
			Required: slices.Contains(required, layer.Name),
			Detail:   layer.Detail,
		})
	}
	checks = append(checks, Check{
		Layer:  "fips140",
		On:     fips140.Enabled(),
		Detail: "GODEBUG=fips140=on for the node also applies to workers and plugins",
	})
	checks = append(checks, checkGPUs()...)
	if err := printChecks(checks, asJSON, out); err != nil {
		return err
	}

	if slices.ContainsFunc(checks, func(c Check) bool { return c.Required && !c.On }) {
		return fmt.Errorf("this host lacks sandbox layers that the configuration requires (isolation.mode: %s); "+
			"see docs/deploy/requirements.md, or set isolation.mode: %s as `bulkhead dev` does", cfg.Isolation.Mode, configs.BestEffort)
	}
	return nil
}

// probeSandbox starts a spawner and returns the sandbox layers that it found.
func probeSandbox(dataDir string) ([]control.Layer, error) {
	workerBinary, err := tenants.WorkerBinary()
	if err != nil {
		return nil, err
	}
	scratchDir, err := makeScratchDir(os.TempDir(), dataDir, ".")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(scratchDir)

	spawner, err := spawn.Start(spawn.Config{WorkerBinary: workerBinary, ScratchDir: scratchDir})
	if err != nil {
		return nil, err
	}
	defer spawner.Close()
	return spawner.Layers(), nil
}

// makeScratchDir creates a temporary directory in the first of the parents that is writable.
func makeScratchDir(parents ...string) (string, error) {
	var errs []error
	for _, parent := range parents {
		parent, err := filepath.Abs(parent)
		if err != nil {
			return "", fmt.Errorf("create scratch directory: %w", err)
		}
		dir, err := os.MkdirTemp(parent, "bulkhead-doctor-")
		if err == nil {
			return dir, nil
		}
		errs = append(errs, err)
	}
	return "", fmt.Errorf("create scratch directory: %w", errors.Join(errs...))
}

// printChecks writes the results to out, as a table or as JSON.
func printChecks(checks []Check, asJSON bool, out io.Writer) error {
	if asJSON {
		return json.NewEncoder(out).Encode(checks)
	}
	table := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	fmt.Fprintln(table, "LAYER\tSTATUS\tREQUIRED\tDETAIL")
	for _, check := range checks {
		status, required := "off", "no"
		if check.On {
			status = "on"
		}
		if check.Required {
			required = "yes"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", check.Layer, status, required, check.Detail)
	}
	return table.Flush()
}
