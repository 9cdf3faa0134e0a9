package daemon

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
)

// checkedLayer is the state of one sandbox layer, a row of the doctor's table.
type checkedLayer struct {
	Layer    string `json:"layer"`
	On       bool   `json:"on"`
	Required bool   `json:"required"`
	Detail   string `json:"detail,omitempty"`
}

// Doctor tests every sandbox layer on this host by starting a spawner, and prints the
// results to out. It returns an error if a required layer is missing.
func Doctor(cfg configs.Server, asJSON bool, out io.Writer) error {
	worker, err := workerBinary()
	if err != nil {
		return err
	}
	scratch, err := scratchDir(os.TempDir(), cfg.DataDir, ".")
	if err != nil {
		return err
	}
	s, err := spawn.Start(spawn.Config{WorkerBinary: worker, ScratchDir: scratch})
	os.RemoveAll(scratch) // now: who reads the output may be gone before its end
	if err != nil {
		return err
	}
	defer s.Close()
	var lines []checkedLayer
	missing := false
	required := cfg.Isolation.Required()
	for _, l := range s.Layers() {
		c := checkedLayer{l.Name, l.On, slices.Contains(required, l.Name), l.Detail}
		missing = missing || c.Required && !c.On
		lines = append(lines, c)
	}
	lines = append(lines, checkedLayer{Layer: "fips140", On: fips140.Enabled(), Detail: "GODEBUG=fips140=on of the node counts for workers and plugins"})
	lines = append(lines, gpuRows()...)
	if err := printLayers(lines, asJSON, out); err != nil {
		return err
	}
	if missing {
		return fmt.Errorf("this host does not give every layer that isolation.mode: %s requires (without --config it is %s); with %s, as in `bulkhead dev`, a node runs all the same",
			cfg.Isolation.Mode, configs.Defaults().Isolation.Mode, configs.BestEffort)
	}
	return nil
}

// scratchDir creates a temporary directory in the first writable one of parents.
func scratchDir(parents ...string) (string, error) {
	var errs []error
	for _, parent := range parents {
		parent, err := filepath.Abs(parent)
		if err != nil {
			return "", fmt.Errorf("make scratch directory: %w", err)
		}
		dir, err := os.MkdirTemp(parent, "bulkhead-doctor-")
		if err == nil {
			return dir, nil
		}
		errs = append(errs, err)
	}
	return "", fmt.Errorf("make scratch directory: %w", errors.Join(errs...))
}

func printLayers(lines []checkedLayer, asJSON bool, out io.Writer) error {
	if asJSON {
		return json.NewEncoder(out).Encode(lines)
	}
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	fmt.Fprintln(w, "LAYER\tHERE\tREQUIRED\tDETAIL")
	for _, l := range lines {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", l.Layer, word(l.On, "on", "off"), word(l.Required, "yes", "no"), l.Detail)
	}
	return w.Flush()
}

func word(b bool, yes, no string) string {
	if b {
		return yes
	}
	return no
}
