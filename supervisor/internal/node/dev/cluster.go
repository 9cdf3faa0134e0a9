package dev

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/daemon"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

const (
	setupStepTimeout = time.Minute            // limit for each step of forming the cluster
	setupRetryDelay  = 200 * time.Millisecond // pause before a step is retried

	// defaultRestartDelay is the pause before a node that exited is restarted. It is long enough to
	// watch the other nodes take over.
	defaultRestartDelay = 15 * time.Second
)

// localCluster is a development cluster on this host. Each node is a `bulkhead server` process with
// its own data directory and configuration file.
type localCluster struct {
	dataDir        string // parent of the nodes' data directories
	binaryPath     string // path of the bulkhead binary
	adminToken     string
	cli            adminCLI
	allowPlainHTTP bool
	out            io.Writer
	nodes          []*localNode
	restartDelay   time.Duration
}

// runCluster runs opts.Nodes nodes as child processes until ctx ends.
func runCluster(ctx context.Context, opts Options) error {
	c, err := newLocalCluster(opts)
	if err != nil {
		return err
	}

	var running sync.WaitGroup
	defer running.Wait()
	nodesCtx, stopNodes := context.WithCancel(ctx)
	defer stopNodes()
	start := func(node *localNode) {
		running.Go(func() { c.supervise(nodesCtx, node) })
	}

	err = c.formCluster(ctx, start)
	if err == nil {
		err = c.seedDemoTenants(ctx)
	}
	if ctx.Err() != nil {
		return nil // an error would only be a consequence of the interrupt
	}
	if err != nil {
		return fmt.Errorf("%w (logs: %s)", err, filepath.Join(c.dataDir, "node*", logFile))
	}
	c.printBanner(ctx, opts)
	<-ctx.Done()
	return nil
}

// newLocalCluster chooses the nodes' addresses and writes their configuration files.
func newLocalCluster(opts Options) (*localCluster, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	c := &localCluster{
		dataDir:        opts.Data,
		binaryPath:     program,
		allowPlainHTTP: opts.AllowPlain,
		out:            opts.Out,
		restartDelay:   defaultRestartDelay,
	}
	for i := range opts.Nodes {
		id := fmt.Sprintf("node%d", i+1)
		c.nodes = append(c.nodes, &localNode{id: id, dir: filepath.Join(c.dataDir, id)})
	}

	if err := c.checkDataDirFormats(); err != nil {
		return nil, err
	}
	if err := c.loadSharedSecrets(); err != nil {
		return nil, err
	}
	taken := map[string]bool{}
	for i, node := range c.nodes {
		if err := node.chooseAddrs(opts, i, taken); err != nil {
			return nil, fmt.Errorf("addresses of %s: %w", node.id, err)
		}
		if err := c.writeConfig(node); err != nil {
			return nil, err
		}
	}
	_, adminURLs := c.urls()
	c.cli = newAdminCLI(adminURLs, c.adminToken)
	return c, nil
}

// checkDataDirFormats returns an error if a node's data directory has the format of an incompatible Bulkhead version.
// It runs before anything is written.
func (c *localCluster) checkDataDirFormats() error {
	if err := member.CheckFormat(c.dataDir); err != nil {
		return err
	}
	for _, node := range c.nodes {
		if err := member.CheckFormat(node.dir); err != nil {
			return err
		}
	}
	return nil
}

func (c *localCluster) keyFile() string   { return filepath.Join(c.dataDir, "cluster.key") }
func (c *localCluster) tokenFile() string { return filepath.Join(c.dataDir, "admin.token") }

// loadSharedSecrets creates or reads the cluster key and the admin token, which all nodes share.
func (c *localCluster) loadSharedSecrets() error {
	if err := os.MkdirAll(c.dataDir, 0o700); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	key, err := seal.Source{File: c.keyFile(), Create: true}.Load()
	if err != nil {
		return err
	}
	clear(key)
	c.adminToken, err = daemon.ReadAdminToken(c.tokenFile())
	return err
}

// formCluster calls start for every node and waits until all are voters. At the first start it creates the
// cluster on the first node. Existing members start before new nodes join, which needs a quorum.
func (c *localCluster) formCluster(ctx context.Context, start func(*localNode)) error {
	if first := c.nodes[0]; !first.isMember() {
		if _, err := c.cli(ctx, "", "cluster", "init", "--config", first.configFile(), "-o", "json"); err != nil {
			return fmt.Errorf("create the cluster: %w", err)
		}
		if err := first.writeMemberMarkerFile(); err != nil {
			return err
		}
	}

	var newNodes []*localNode
	for _, node := range c.nodes {
		if node.isMember() {
			start(node)
		} else {
			newNodes = append(newNodes, node)
		}
	}
	for _, node := range newNodes {
		if err := c.join(ctx, node); err != nil {
			return fmt.Errorf("add %s to the cluster: %w", node.id, err)
		}
		start(node)
	}
	return retry(ctx, "every node to vote", c.checkAllNodesAreVoters)
}

// join adds a stopped node to the cluster.
func (c *localCluster) join(ctx context.Context, node *localNode) error {
	var token []byte
	err := retry(ctx, "a join token", func(ctx context.Context) (err error) {
		token, err = c.cli(ctx, "", "cluster", "token", "--expires-in", "10m")
		return err
	})
	if err != nil {
		return err
	}
	_, err = c.cli(ctx, string(token), "cluster", "join", "--config", node.configFile(), "--token", "-", "--peer",
		c.nodes[0].clusterAddr)
	if err != nil {
		return err
	}
	return node.writeMemberMarkerFile()
}

// checkAllNodesAreVoters returns an error unless there is a leader and every node is a live voter.
func (c *localCluster) checkAllNodesAreVoters(ctx context.Context) error {
	var status wire.ClusterStatus
	if err := c.cli.decode(ctx, &status, "cluster", "status"); err != nil {
		return err
	}
	liveVoters := 0
	for _, node := range status.Nodes {
		if node.Voter && node.Alive {
			liveVoters++
		}
	}
	if status.Leader == "" || liveVoters < len(c.nodes) {
		return fmt.Errorf("%d of %d nodes are live voters, leader %q", liveVoters, len(c.nodes), status.Leader)
	}
	return nil
}

// retry repeats step until it succeeds or setupStepTimeout has passed. goal is for the error message.
func retry(ctx context.Context, goal string, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, setupStepTimeout)
	defer cancel()
	for {
		err := step(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w: %w", goal, ctx.Err(), err)
		case <-time.After(setupRetryDelay):
		}
	}
}

// urls returns the comma-separated URLs of the nodes' data ports and of their admin ports.
func (c *localCluster) urls() (data, admin string) {
	var dataURLs, adminURLs []string
	for _, node := range c.nodes {
		dataURLs = append(dataURLs, localURL(node.dataAddr))
		adminURLs = append(adminURLs, localURL(node.adminAddr))
	}
	return strings.Join(dataURLs, ","), strings.Join(adminURLs, ",")
}
