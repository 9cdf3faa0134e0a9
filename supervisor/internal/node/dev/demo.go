package dev

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/daemon"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/demo"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

const (
	// demoClusterName is part of the signing key's name and of every statement, which labels them as simulated. It also
	// enters the encryption of secrets, so no node of another cluster can use the demo's data.
	demoClusterName = "simulated-demo"
	// demoMarkerFile identifies a data directory as that of the demo.
	demoMarkerFile = "SIMULATED"
)

// checkDataDirPurpose returns an error if the demo would use the data directory of an ordinary node, or the reverse.
func checkDataDirPurpose(opts Options) error {
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(opts.Data, name))
		return err == nil
	}
	holdsDemo := exists(demoMarkerFile)
	holdsNode := exists("cluster") || exists("node1")
	switch {
	case opts.Demo && holdsNode && !holdsDemo:
		return configs.Invalidf("%s holds the data of another node, and the demo would add simulated usage to it; "+
			"choose another directory with --data", opts.Data)
	case !opts.Demo && holdsDemo:
		return configs.Invalidf("%s holds the simulated data of the demo; add --demo, or choose another directory with --data", opts.Data)
	}
	return nil
}

// markDemoDataDir creates dataDir with the demo's marker file.
func markDemoDataDir(dataDir string) error {
	if err := member.PrepareDataDir(dataDir); err != nil {
		return err
	}
	const text = "All usage in this directory was simulated by `bulkhead dev --demo`.\n"
	if err := os.WriteFile(filepath.Join(dataDir, demoMarkerFile), []byte(text), 0o600); err != nil {
		return fmt.Errorf("mark the data directory as simulated: %w", err)
	}
	return nil
}

// runDemo runs a node with the simulated company of package demo until ctx ends. It sets up no provider from the environment.
func runDemo(ctx context.Context, opts Options) error {
	if err := markDemoDataDir(opts.Data); err != nil {
		return err
	}
	history := func(view *state.View, tenant bulkhead.TenantID) []control.SimulatedRequest {
		return demo.History(view, tenant, time.Now())
	}
	node, err := openNode(ctx, singleNodeConfig(opts), daemon.Options{CreateKey: true, Version: opts.Version, SimulatedHistory: history})
	if err != nil {
		return err
	}
	defer node.Close()

	if err := createDemoCompany(ctx, node.Cluster()); err != nil {
		return fmt.Errorf("set up the demo's tenants: %w", err)
	}
	var appKeys []demoKey
	for _, app := range demo.Applications() {
		appKeys = append(appKeys, demoKey{app.KeyVariable(), app.Tenant, app.Project, app.Env, app.Account})
	}
	env, err := writeNodeEnvFile(ctx, node, opts.Data, appKeys)
	if err != nil {
		return err
	}
	fmt.Fprintln(opts.Out, "demo: simulating several weeks of usage by five tenants. No request leaves this machine.")

	var traffic sync.WaitGroup
	defer traffic.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	traffic.Go(func() { presentDemo(ctx, opts, node, env) })
	return node.Run(ctx)
}

// createDemoCompany applies the demo's manifests if there are no tenants, so that a restart keeps the user's changes.
func createDemoCompany(ctx context.Context, node *cluster.Node) error {
	if len(node.State().View().Tenants()) > 0 {
		return nil
	}
	objects, err := demo.Manifests()
	if err != nil {
		return err
	}
	_, err = node.Propose(ctx, &command.Apply{Upsert: objects})
	return err
}

// presentDemo waits until the node has loaded the history, prints what to look at, and runs the live traffic.
func presentDemo(ctx context.Context, opts Options, node *daemon.Node, env nodeEnv) {
	select {
	case <-node.Serving():
	case <-ctx.Done():
		return
	}
	printAddresses(opts, node, env)
	replicated := node.Cluster().State()
	demo.PrintTour(opts.Out, replicated.View(), output.ShellQuote(filepath.Join(opts.Data, "dev.env")), output.ShellQuote(os.Args[0]))

	traffic := demo.Traffic{URL: env.dataURL, Keys: env.keys, State: replicated, Workers: node.Tenants(), Out: opts.Out}
	traffic.Run(ctx)
}
