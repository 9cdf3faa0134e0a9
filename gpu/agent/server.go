package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/bulkhead-ai/bulkhead/gpu"
)

// The verbs of a request. Each names the method of gpu.Driver that the agent process calls.
const (
	verbInventory = "inventory"
	verbEnsure    = "ensure"
	verbRemove    = "remove"
	verbSample    = "sample"
	verbWatch     = "watch" // sends one response for each event until the process exits
)

// request is the message that the supervisor sends to the agent.
type request struct {
	Verb      string             `json:"verb"`
	Placement gpu.SlicePlacement `json:"placement"`
	UUID      string             `json:"uuid,omitempty"`
	Fence     uint64             `json:"fence,omitempty"`
	UUIDs     []string           `json:"uuids,omitempty"` // GPUs or MIG instances whose utilization verbSample reads
}

// response is the agent's message to the supervisor. It holds the result of the verb, or an error.
type response struct {
	Inventory gpu.Inventory `json:"inventory"`
	Instance  gpu.Instance  `json:"instance"`
	Samples   []gpu.Sample  `json:"samples,omitempty"`
	Event     gpu.Event     `json:"event"`
	Err       string        `json:"err,omitempty"`
	Kind      string        `json:"kind,omitempty"` // text of the error in sentinelErrors that Err wraps, if any
}

// sentinelErrors lists the errors whose identity is preserved between the agent and the supervisor.
var sentinelErrors = [...]error{
	gpu.ErrAbsent, gpu.ErrUnsupported, gpu.ErrDenied, gpu.ErrInUse, gpu.ErrNoCapacity, gpu.ErrLost, gpu.ErrTimeout, gpu.ErrStale,
}

// Serve reads one request from in, executes it with d and writes the response to out. It also returns
// when in reaches EOF, without waiting for d, so the program must exit after Serve returns.
func Serve(in io.Reader, out io.Writer, d gpu.Driver) error {
	calls := json.NewDecoder(in)
	calls.DisallowUnknownFields()
	var c request
	if err := calls.Decode(&c); err != nil {
		return fmt.Errorf("read the call: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	done := make(chan error, 2)
	go func() { done <- executeRequest(ctx, json.NewEncoder(out), d, c) }()
	go func() {
		_, err := io.Copy(io.Discard, in)
		done <- err
	}()
	return <-done
}

// executeRequest calls the method of d that c names and writes the response.
func executeRequest(ctx context.Context, out *json.Encoder, d gpu.Driver, c request) error {
	var a response
	var err error
	switch c.Verb {
	case verbInventory:
		a.Inventory, err = d.Inventory(ctx)
	case verbEnsure:
		a.Instance, err = d.Ensure(ctx, c.Placement, c.Fence)
	case verbRemove:
		err = d.Remove(ctx, c.Placement, c.UUID, c.Fence)
	case verbSample:
		a.Samples, err = d.Sample(ctx, c.UUIDs)
	case verbWatch:
		err = d.Watch(ctx, func(e gpu.Event) { _ = out.Encode(response{Event: e}) }) // if the supervisor is gone, Serve sees EOF
	default:
		err = fmt.Errorf("verb %.40q is not known", c.Verb)
	}
	if err != nil {
		a = response{Err: err.Error()}
		for _, kind := range sentinelErrors {
			if errors.Is(err, kind) {
				a.Kind = kind.Error()
			}
		}
	}
	return out.Encode(a)
}
