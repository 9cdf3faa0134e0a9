package dev

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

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
	cfg := configs.Defaults()
	cfg.NodeID = "dev"
	cfg.DataDir = opts.Data
	cfg.Listen = opts.Listen
	cfg.Admin.Listen = opts.AdminListen
	cfg.AllowPlain = opts.AllowPlain
	cfg.Cluster.KeyFile = filepath.Join(opts.Data, "cluster.key")
	cfg.Isolation.Mode = configs.BestEffort
	cfg.Log.Level = "warn"
	if err := cfg.Validate(); err != nil {
		return err
	}

	node, err := daemon.Open(ctx, cfg, daemon.Options{CreateKey: true, Version: opts.Version})
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("%w; choose other ports with --listen and --admin-listen", err)
	}
	if err != nil {
		return err
	}
	defer node.Close()

	if err := createDemoTenants(ctx, node.Cluster(), opts.Demo); err != nil {
		return fmt.Errorf("set up the demo tenants: %w", err)
	}
	token, err := node.AdminToken()
	if err != nil {
		return err
	}
	dataURL, adminURL := localURL(node.DataAddr().String()), localURL(node.AdminAddr().String())
	vars := []envVar{{"BULKHEAD_URL", dataURL}, {"BULKHEAD_ADDR", adminURL}, {"BULKHEAD_TOKEN", token}}
	keys, err := writeEnvFile(opts.Data, vars, func(key demoKey, previous string) (string, error) {
		return issueKey(ctx, node.Cluster(), key, previous)
	})
	if err != nil {
		return err
	}

	fmt.Fprintf(opts.Out, "bulkhead dev: data plane %s/v1, admin %s, data in %s\n", dataURL, adminURL, opts.Data)
	printConsoleLink(opts.Out, adminURL+node.NewConsoleLink("dev", token))
	printGettingStarted(opts.Out, node.SandboxLayers(), opts.Data)

	var demo sync.WaitGroup
	defer demo.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if opts.Demo {
		demo.Go(func() { playDemo(ctx, opts.Out, node.Tenants(), dataURL, keys) })
	}
	return node.Run(ctx)
}

// createDemoTenants creates acme and globex if there are no tenants. With withBudgetTenant it also
// creates initech if that is missing.
func createDemoTenants(ctx context.Context, node *cluster.Node, withBudgetTenant bool) error {
	var manifests []string
	view := node.State().View()
	if len(view.Tenants()) == 0 {
		manifests = append(manifests, demoTenantsYAML)
	}
	if _, exists := view.Tenant("initech"); withBudgetTenant && !exists {
		manifests = append(manifests, lowBudgetTenantYAML)
	}
	if len(manifests) == 0 {
		return nil
	}

	objects, err := documents.Objects("demo.yaml", strings.NewReader(strings.Join(manifests, "---\n")))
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
	_, err := node.Propose(ctx, &command.CreateKey{Key: command.Key{
		ID:      bulkhead.KeyID(fmt.Sprintf("key_%s_%d", strings.ToLower(key.envVarName), time.Now().UnixMilli())),
		Hash:    hash[:],
		Display: apikey.Display(secret),
		Tenant:  key.tenant,
		Project: demoProject,
		Env:     key.environment,
		Account: demoAccount,
	}})
	if refusal, ok := errors.AsType[*bulkhead.Error](err); ok && refusal.Kind == bulkhead.NotFound {
		return "", nil // the user has deleted the demo project
	}
	return secret, err
}
