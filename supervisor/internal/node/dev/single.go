package dev

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/daemon"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/apikey"
)

// runSingleNode runs one node in this process until ctx ends.
func runSingleNode(ctx context.Context, opts Options) error {
	node, err := openNode(ctx, singleNodeConfig(opts), daemon.Options{CreateKey: true, Version: opts.Version})
	if err != nil {
		return err
	}
	defer node.Close()

	if err := createDemoTenants(ctx, node.Cluster()); err != nil {
		return fmt.Errorf("set up the demo tenants: %w", err)
	}
	env, err := writeNodeEnvFile(ctx, node, opts.Data, demoKeys)
	if err != nil {
		return err
	}

	printAddresses(opts, node, env)
	printIsolation(opts.Out, node.SandboxLayers())

	// Providers are set up through the admin API, whose port queues connections until the node runs.
	var setup sync.WaitGroup
	defer setup.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	setup.Go(func() {
		printGettingStarted(opts, setUpProviders(ctx, newAdminCLI(env.adminURL, env.token), opts))
	})
	return node.Run(ctx)
}

// singleNodeConfig returns the configuration of a node in this process.
func singleNodeConfig(opts Options) configs.Server {
	cfg := configs.Defaults()
	cfg.NodeID = "dev"
	cfg.DataDir = opts.Data
	cfg.Listen = opts.Listen
	cfg.Admin.Listen = opts.AdminListen
	cfg.AllowPlain = opts.AllowPlain
	cfg.Cluster.KeyFile = filepath.Join(opts.Data, "cluster.key")
	cfg.Isolation.Mode = configs.BestEffort
	cfg.Log.Level = "warn"
	if opts.Demo {
		cfg.NodeID = "demo"
		cfg.Cluster.Name = demoClusterName
		cfg.Log.Level = "error" // The demo's alerts and its worker crash are logged as warnings.
	}
	return cfg
}

// openNode opens a node in this process.
func openNode(ctx context.Context, cfg configs.Server, opts daemon.Options) (*daemon.Node, error) {
	node, err := daemon.Open(ctx, cfg, opts)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%w; choose other ports with --listen and --admin-listen", err)
	}
	return node, err
}

// nodeEnv holds the values in the dev.env of a node in this process.
type nodeEnv struct {
	dataURL, adminURL, token string
	keys                     map[string]string // API keys by variable
}

// writeNodeEnvFile writes the node's addresses, its admin token and the given keys to dev.env in dataDir.
func writeNodeEnvFile(ctx context.Context, node *daemon.Node, dataDir string, keys []demoKey) (nodeEnv, error) {
	token, err := node.AdminToken()
	if err != nil {
		return nodeEnv{}, err
	}
	env := nodeEnv{dataURL: localURL(node.DataAddr().String()), adminURL: localURL(node.AdminAddr().String()), token: token}
	vars := []envVar{{"BULKHEAD_URL", env.dataURL}, {"BULKHEAD_ADDR", env.adminURL}, {"BULKHEAD_TOKEN", token}}
	env.keys, err = writeEnvFile(dataDir, vars, keys, func(key demoKey, previous string) (string, error) {
		return issueKey(ctx, node.Cluster(), key, previous)
	})
	return env, err
}

// printAddresses prints where the node listens and stores its data, and a link to its console.
func printAddresses(opts Options, node *daemon.Node, env nodeEnv) {
	fmt.Fprintf(opts.Out, "bulkhead dev: inference API %s/v1, admin API %s, data in %s\n", env.dataURL, env.adminURL, opts.Data)
	printConsoleLink(opts.Out, env.adminURL+node.NewConsoleLink("dev", env.token))
}

// createDemoTenants creates acme and globex if there are no tenants.
func createDemoTenants(ctx context.Context, node *cluster.Node) error {
	if len(node.State().View().Tenants()) > 0 {
		return nil
	}
	objects, err := documents.Objects("demo.yaml", strings.NewReader(demoTenantsYAML))
	if err != nil {
		return err
	}
	_, err = node.Propose(ctx, &command.Apply{Upsert: objects})
	return err
}

// issueKey is the keyIssuer for a node in this process.
func issueKey(ctx context.Context, node *cluster.Node, key demoKey, previous string) (string, error) {
	view := node.State().View()
	if _, exists := view.Tenant(key.tenant); !exists {
		return "", nil
	}
	previousHash := apikey.HashKey([]byte(previous))
	for _, existing := range view.Keys(key.tenant) {
		if bytes.Equal(existing.Hash, previousHash[:]) && existing.RevokedAt == 0 {
			return previous, nil
		}
	}

	secret, hash := apikey.NewKey()
	var id [10]byte
	rand.Read(id[:])
	_, err := node.Propose(ctx, &command.CreateKey{Key: command.Key{
		ID:      bulkhead.KeyID(fmt.Sprintf("key_%x", id)),
		Hash:    hash[:],
		Display: apikey.Display(secret),
		Label:   key.envVarName,
		Tenant:  key.tenant,
		Project: key.project,
		Env:     key.environment,
		Account: key.account,
	}})
	if refusal, ok := errors.AsType[*bulkhead.Error](err); ok && refusal.Kind == bulkhead.NotFound {
		return "", nil // the user has deleted the demo project
	}
	return secret, err
}
