package sandbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Probe is the whole life of a worker binary that was started with
// control.ProbeCommand. args is one control.Sandbox as JSON; Probe locks the
// process down by it as a worker does and writes the layers to out as JSON.
func Probe(args []string, out io.Writer) error {
	if len(args) != 1 {
		return errors.New("want one argument: the sandbox to try")
	}
	var cfg control.Sandbox
	if err := json.Unmarshal([]byte(args[0]), &cfg); err != nil {
		return fmt.Errorf("read the sandbox to try: %w", err)
	}
	layers, err := Apply(cfg, Worker)
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(layers)
}
