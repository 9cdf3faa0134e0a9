package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"go.uber.org/zap"
)

// Config says how to start bulkhead-gpu.
type Config struct {
	// Binary is the path of the program; the default is bulkhead-gpu beside the running executable.
	// It is opened once, so that an upgrade on disk does not mix versions.
	Binary string

	Env []string    // environment of the program; nil passes only LD_LIBRARY_PATH
	Log *zap.Logger // nil disables logging
}

// Client implements gpu.Driver by running each call in a new bulkhead-gpu process. If a call's
// context ends first, the call's outcome is unknown and the error wraps gpu.ErrTimeout. The call may
// then take up to 5 s longer to return if the process is stuck in the kernel.
type Client struct {
	binary        *os.File
	env           []string
	log           *zap.Logger
	callSemaphore chan struct{} // holds a token while a call runs, so that calls run one at a time

	mu                     sync.Mutex
	unkillableProcessCount int           // number of agent processes that hang in the kernel despite SIGKILL
	highestFencingToken    uint64        // highest fencing token so far; calls with a lower one are rejected
	lastInventory          gpu.Inventory // most recent inventory, kept because the driver stops listing a failed GPU
}

// Start opens the agent program and probes the driver once. The error wraps gpu.ErrAbsent if the
// program or the driver is missing, which means that the node has no GPUs. A driver that does not
// respond is reported by later calls, not by Start.
func Start(cfg Config) (*Client, error) {
	if cfg.Binary == "" {
		self, err := os.Executable()
		if err != nil {
			return nil, fmt.Errorf("find this program: %w", err)
		}
		cfg.Binary = filepath.Join(filepath.Dir(self), "bulkhead-gpu")
	}
	binary, err := os.Open(cfg.Binary)
	if errors.Is(err, os.ErrNotExist) {
		text := cfg.Binary + " does not exist: nodes with NVIDIA GPUs need it, and `make build` needs a C compiler for it"
		return nil, &driverError{text, gpu.ErrAbsent}
	}
	if err != nil {
		return nil, fmt.Errorf("open the GPU agent: %w", err)
	}
	c := &Client{binary: binary, env: cfg.Env, log: cfg.Log, callSemaphore: make(chan struct{}, 1)}
	if c.env == nil {
		c.env = []string{"LD_LIBRARY_PATH=" + os.Getenv("LD_LIBRARY_PATH")}
	}
	if c.log == nil {
		c.log = zap.NewNop()
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	if _, err := c.Inventory(ctx); errors.Is(err, gpu.ErrAbsent) {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// Close makes later calls fail. It does not interrupt running calls.
func (c *Client) Close() error {
	if err := c.binary.Close(); !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}

// The timeouts of calls. Listing MIG instances can take 10 s under load.
const (
	startTimeout             = 10 * time.Second // for the first driver probe; short, because it delays node startup
	inventoryTimeout         = 30 * time.Second
	instanceChangeTimeout    = 60 * time.Second
	utilizationSampleTimeout = 5 * time.Second
)

// call waits for earlier calls to finish and then runs one request with the given timeout.
func (c *Client) call(ctx context.Context, limit time.Duration, q request) (a response, err error) {
	select {
	case c.callSemaphore <- struct{}{}:
		defer func() { <-c.callSemaphore }()
	case <-ctx.Done():
		return a, ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err = c.runAgent(ctx, q, func(got response) { a = got })
	return a, err
}

// Inventory implements gpu.Driver.
func (c *Client) Inventory(ctx context.Context) (gpu.Inventory, error) {
	a, err := c.call(ctx, inventoryTimeout, request{Verb: verbInventory})
	c.mu.Lock()
	defer c.mu.Unlock()
	inv := a.Inventory
	if errors.Is(err, gpu.ErrLost) && len(c.lastInventory.GPUs) > 0 {
		inv.Boot, inv.Driver = c.lastInventory.Boot, c.lastInventory.Driver
		err = nil
	}
	if err != nil {
		return gpu.Inventory{}, err
	}
	for _, device := range inv.GPUs {
		for _, in := range device.Instances {
			if err := checkOnlyNVIDIADeviceFiles(in); err != nil {
				return gpu.Inventory{}, err
			}
		}
	}
	for _, old := range c.lastInventory.GPUs {
		if !slices.ContainsFunc(inv.GPUs, func(device gpu.Device) bool { return device.UUID == old.UUID }) {
			old.Fault = "the driver does not list it any more"
			old.Profiles, old.Instances = nil, nil
			inv.GPUs = append(inv.GPUs, old)
		}
	}
	slices.SortFunc(inv.GPUs, func(a, b gpu.Device) int { return strings.Compare(a.UUID, b.UUID) })
	c.lastInventory = inv
	c.lastInventory.GPUs = slices.Clone(inv.GPUs)
	return inv, nil
}

// Ensure implements gpu.Driver.
func (c *Client) Ensure(ctx context.Context, p gpu.SlicePlacement, fence uint64) (gpu.Instance, error) {
	if err := c.advanceFencingToken(fence); err != nil {
		return gpu.Instance{}, err
	}
	a, err := c.call(ctx, instanceChangeTimeout, request{Verb: verbEnsure, Placement: p, Fence: fence})
	if err != nil {
		return gpu.Instance{}, err
	}
	in := a.Instance
	if in.ID != p.ID || in.Start != p.Start || in.Size != p.Size || in.UUID == "" {
		return in, fmt.Errorf("asked for profile %d at %d:%d, got %+v", p.ID, p.Start, p.Size, in)
	}
	return in, checkOnlyNVIDIADeviceFiles(in)
}

// Remove implements gpu.Driver.
func (c *Client) Remove(ctx context.Context, p gpu.SlicePlacement, uuid string, fence uint64) error {
	if err := c.advanceFencingToken(fence); err != nil {
		return err
	}
	_, err := c.call(ctx, instanceChangeTimeout, request{Verb: verbRemove, Placement: p, UUID: uuid, Fence: fence})
	return err
}

// Sample implements gpu.Driver.
func (c *Client) Sample(ctx context.Context, uuids []string) ([]gpu.Sample, error) {
	a, err := c.call(ctx, utilizationSampleTimeout, request{Verb: verbSample, UUIDs: uuids})
	return a.Samples, err
}

// Watch implements gpu.Driver.
func (c *Client) Watch(ctx context.Context, report func(gpu.Event)) error {
	return c.runAgent(ctx, request{Verb: verbWatch}, func(a response) { report(a.Event) })
}

// advanceFencingToken records the fencing token of a call, or returns gpu.ErrStale if a higher one was seen before.
func (c *Client) advanceFencingToken(fence uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if fence < c.highestFencingToken {
		return fmt.Errorf("change for binding %d after one for %d: %w", fence, c.highestFencingToken, gpu.ErrStale)
	}
	c.highestFencingToken = fence
	return nil
}

// checkOnlyNVIDIADeviceFiles verifies that an instance names only NVIDIA device files, because they are mounted
// into a model server's sandbox.
func checkOnlyNVIDIADeviceFiles(in gpu.Instance) error {
	for _, path := range in.Devices {
		if !strings.HasPrefix(path, "/dev/nvidia") || path != filepath.Clean(path) {
			return fmt.Errorf("instance %s has %q among its devices", in.UUID, path)
		}
	}
	return nil
}
