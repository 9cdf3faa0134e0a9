package sandbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Probe implements control.ProbeCommand. The only argument in args is a control.Sandbox as JSON. Probe applies
// it with the Worker profile and writes the resulting layers to out as JSON.
func Probe(args []string, out io.Writer) error {
	if len(args) != 1 {
		return errors.New("expected one argument: the sandbox configuration as JSON")
	}
	var cfg control.Sandbox
	if err := json.Unmarshal([]byte(args[0]), &cfg); err != nil {
		return fmt.Errorf("decode sandbox configuration: %w", err)
	}
	layers, err := Apply(cfg, Worker)
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(layers)
}
