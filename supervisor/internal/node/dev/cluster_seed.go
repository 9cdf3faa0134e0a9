package dev

import (
	"context"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/doctor"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/apikey"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// listedObject holds the fields of an object that seedDemoTenants needs from the output of `bulkhead get`.
type listedObject struct {
	Kind     manifest.Kind
	Metadata struct{ Name, Tenant string }
}

// seedDemoTenants creates the demo tenants if the cluster is empty, and writes dev.env.
func (c *localCluster) seedDemoTenants(ctx context.Context) error {
	var objects []listedObject
	if err := c.cli.decode(ctx, &objects, "get", "all"); err != nil {
		return err
	}
	if len(objects) == 0 {
		if _, err := c.cli(ctx, demoTenantsYAML, "apply", "-f", "-"); err != nil {
			return fmt.Errorf("set up the demo tenants: %w", err)
		}
		if err := c.cli.decode(ctx, &objects, "get", "all"); err != nil {
			return err
		}
	}
	var existingKeys []wire.Key
	if err := c.cli.decode(ctx, &existingKeys, "key", "list"); err != nil {
		return err
	}

	dataURLs, adminURLs := c.urls()
	vars := []envVar{
		{"BULKHEAD_URL", localURL(c.nodes[0].dataAddr)},
		{"BULKHEAD_URLS", dataURLs},
		{"BULKHEAD_ADDR", adminURLs},
		{"BULKHEAD_TOKEN", c.adminToken},
	}
	_, err := writeEnvFile(c.dataDir, vars, demoKeys, func(key demoKey, previous string) (string, error) {
		if isActiveKey(previous, existingKeys) {
			return previous, nil
		}
		if !hasDemoAccount(objects, key) {
			return "", nil
		}
		return c.createKey(ctx, key)
	})
	return err
}

// isActiveKey reports whether secret belongs to one of the keys and is not revoked.
func isActiveKey(secret string, keys []wire.Key) bool {
	if apikey.ParseKey([]byte(secret)) != nil {
		return false
	}
	return slices.ContainsFunc(keys, func(key wire.Key) bool {
		return key.Display == apikey.Display(secret) && key.RevokedAt.IsZero()
	})
}

// hasDemoAccount reports whether objects include the service account of the demo key.
func hasDemoAccount(objects []listedObject, key demoKey) bool {
	return slices.ContainsFunc(objects, func(object listedObject) bool {
		meta := object.Metadata
		return object.Kind == manifest.KindServiceAccount && meta.Tenant == string(key.tenant) && meta.Name == key.account
	})
}

// createKey creates a demo key and returns its secret.
func (c *localCluster) createKey(ctx context.Context, key demoKey) (string, error) {
	var created wire.KeyCreated
	err := c.cli.decode(ctx, &created, "key", "create",
		"--tenant", string(key.tenant), "--project", key.project, "--env", key.environment, "--service-account", key.account)
	return created.Key, err
}

// printBanner prints the nodes' addresses, sets up the providers from the environment, and prints how to get started.
// Information that cannot be fetched from the cluster is left out.
func (c *localCluster) printBanner(ctx context.Context, opts Options) {
	for _, node := range c.nodes {
		fmt.Fprintf(c.out, "bulkhead dev: %s: inference API %s/v1, admin API %s, pid in %s\n",
			node.id, localURL(node.dataAddr), localURL(node.adminAddr), node.pidFile())
	}
	var console wire.ConsoleLink
	if err := c.cli.decode(ctx, &console, "console"); err == nil {
		printConsoleLink(c.out, console.Link)
	}

	var checks []doctor.Check
	_ = c.cli.decode(ctx, &checks, "doctor", "--config", c.nodes[0].configFile())
	var layers []control.Layer
	for _, check := range checks {
		if slices.Contains(configs.Layers(), check.Layer) {
			layers = append(layers, control.Layer{Name: check.Layer, On: check.On, Detail: check.Detail})
		}
	}
	printIsolation(c.out, layers)
	printGettingStarted(opts, setUpProviders(ctx, c.cli, opts))
}
