package clustertest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
)

// caughtUpTimeBeforePromotion is how long a new member must stay caught up before it can become a voter
// (Config.StableFor). It is shorter than the default, because every scenario waits for it while the cluster
// forms.
const caughtUpTimeBeforePromotion = 3 * time.Second

// Cluster is a set of nodes on one Network. Its methods must be called from one goroutine.
type Cluster struct {
	Net *Network
	// LoadInterval is the pause between two proposals of each writer that the step "begin" starts.
	LoadInterval time.Duration

	dir string

	mu              sync.Mutex
	nodes           map[string]*machine
	backgroundTasks sync.WaitGroup
}

// machine is a simulated machine. Its directory outlives its process.
type machine struct {
	id             string
	dir            string
	process        *cluster.Node // nil while the machine is down
	failureErr     error         // the failure that stopped the process, if any
	diskStallEnded chan struct{} // if not nil, writes block until it is closed and then fail
}

// New returns a cluster without nodes. The nodes' directories are created under dir.
func New(dir string) *Cluster {
	return &Cluster{Net: NewNetwork(200 * time.Microsecond), LoadInterval: 10 * time.Millisecond, dir: dir, nodes: map[string]*machine{}}
}

// Start starts a node. A node with an empty directory bootstraps a new cluster or, if join is true, waits
// to be added to one.
func (c *Cluster) Start(id string, join bool) error {
	c.mu.Lock()
	n, ok := c.nodes[id]
	if !ok {
		n = &machine{id: id, dir: filepath.Join(c.dir, id)}
		c.nodes[id] = n
	}
	running := n.process != nil
	n.failureErr, n.diskStallEnded = nil, nil
	c.mu.Unlock()
	if running {
		return fmt.Errorf("%s is up", id)
	}
	stream := c.Net.Listen(id)
	p, err := cluster.Open(context.Background(), cluster.Config{
		NodeID: id, Dir: n.dir, Stream: stream, Join: join, StableFor: caughtUpTimeBeforePromotion,
		Forward: func(ctx context.Context, leader string, raw []byte) (cluster.ForwardResult, error) {
			return c.forward(ctx, id, leader, raw)
		},
		FailStop:    func(err error) { c.backgroundTasks.Go(func() { c.failStop(n, err) }) },
		BeforeWrite: func() error { return c.beforeWrite(n) },
	})
	if err != nil {
		return err
	}
	c.mu.Lock()
	failed := n.failureErr
	if failed == nil {
		n.process = p
	}
	c.mu.Unlock()
	if failed != nil {
		return errors.Join(failed, p.Abort())
	}
	return nil
}

func (c *Cluster) beforeWrite(n *machine) error {
	c.mu.Lock()
	stalled := n.diskStallEnded
	c.mu.Unlock()
	if stalled == nil {
		return nil
	}
	<-stalled
	return errors.New("input/output error")
}

// failStop terminates the process of a node that has called Config.FailStop.
func (c *Cluster) failStop(n *machine, err error) {
	c.mu.Lock()
	n.failureErr = err
	p := n.process
	n.process = nil
	if n.diskStallEnded != nil {
		close(n.diskStallEnded)
		n.diskStallEnded = nil
	}
	c.mu.Unlock()
	if p != nil {
		_ = p.Abort() // the node has already failed
	}
}

// Kill stops a node abruptly, like kill -9.
func (c *Cluster) Kill(id string) error { return c.stopWith(id, (*cluster.Node).Abort) }

// Stop stops a node gracefully.
func (c *Cluster) Stop(id string) error { return c.stopWith(id, (*cluster.Node).Close) }

func (c *Cluster) stopWith(id string, how func(*cluster.Node) error) error {
	c.mu.Lock()
	n := c.nodes[id]
	var p *cluster.Node
	if n != nil {
		p, n.process = n.process, nil
	}
	c.mu.Unlock()
	if p == nil {
		return fmt.Errorf("%s is down", id)
	}
	return how(p)
}

// Wipe deletes the directory of a stopped node.
func (c *Cluster) Wipe(id string) error {
	if c.Node(id) != nil {
		return fmt.Errorf("%s is up", id)
	}
	return os.RemoveAll(filepath.Join(c.dir, id))
}

// Stall makes the next write to a node's disk hang.
func (c *Cluster) Stall(id string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nodes[id]
	if n == nil || n.process == nil {
		return fmt.Errorf("%s is down", id)
	}
	n.diskStallEnded = make(chan struct{})
	return nil
}

// Failed returns the failure that stopped a node, or nil.
func (c *Cluster) Failed(id string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.nodes[id]; n != nil {
		return n.failureErr
	}
	return nil
}

// Dir returns a node's directory.
func (c *Cluster) Dir(id string) string { return filepath.Join(c.dir, id) }

// Node returns a running node, or nil if it is down.
func (c *Cluster) Node(id string) *cluster.Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.nodes[id]; n != nil {
		return n.process
	}
	return nil
}

// Running returns the sorted IDs of the running nodes.
func (c *Cluster) Running() (ids []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, n := range c.nodes {
		if n.process != nil {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// IDs returns the sorted IDs of all nodes.
func (c *Cluster) IDs() (ids []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.nodes {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// Leader returns the ID of the node that considers itself the leader, or "" if there is none. If there
// are several, it returns the leader with the highest term.
func (c *Cluster) Leader() string {
	leader, term := "", uint64(0)
	for _, id := range c.Running() {
		n := c.Node(id)
		if _, self := n.Leader(); !self {
			continue // skip Status, which reads the disk
		}
		if s := n.Status(); s.Role == "leader" && s.Term > term {
			leader, term = id, s.Term
		}
	}
	return leader
}

// Close kills all nodes.
func (c *Cluster) Close() error {
	c.Net.Heal()
	c.mu.Lock()
	for _, n := range c.nodes {
		if n.diskStallEnded != nil {
			close(n.diskStallEnded)
			n.diskStallEnded = nil
		}
	}
	c.mu.Unlock()
	var err error
	for _, id := range c.Running() {
		err = errors.Join(err, c.Kill(id))
	}
	c.backgroundTasks.Wait()
	return err
}

// forward carries a proposal to the leader and the response back. The leader's handler keeps running after
// the caller has given up, which is the worst case on a real network.
func (c *Cluster) forward(ctx context.Context, from, leader string, raw []byte) (cluster.ForwardResult, error) {
	if err := c.Net.deliver(ctx, from, leader); err != nil {
		return cluster.ForwardResult{}, err
	}
	p := c.Node(leader)
	if p == nil {
		return cluster.ForwardResult{}, bulkhead.NewError(bulkhead.CodeNodeUnreachable, "The node cannot be reached.")
	}
	type reply struct {
		raw []byte
		err error
	}
	response := make(chan reply, 1)
	c.backgroundTasks.Go(func() {
		f, err := p.HandleForward(context.Background(), raw)
		if err != nil {
			response <- reply{err: err}
			return
		}
		raw, err := json.Marshal(f)
		response <- reply{raw, err}
	})
	select {
	case r := <-response:
		if err := c.Net.deliver(ctx, leader, from); err != nil || r.err != nil {
			return cluster.ForwardResult{}, errors.Join(err, r.err)
		}
		var f cluster.ForwardResult
		return f, json.Unmarshal(r.raw, &f)
	case <-ctx.Done():
		return cluster.ForwardResult{}, ctx.Err()
	}
}
