// Package dev implements `bulkhead dev`, which lets a newcomer try Bulkhead without writing a
// configuration.
//
// It starts a node in this process, or several nodes as child processes, creates the demo tenants
// acme and globex with API keys, and writes addresses and keys to DATA/dev.env for shells. It also
// sets up the providers whose API keys are in the environment; see providers.go. The data
// directory, keys included, is reused at the next start. The nodes are ordinary ones, and a cluster
// is set up with the commands that operators use, so dev has no behavior of its own to maintain.
package dev

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/preflight"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// demoTenantsYAML is the manifest of the tenants acme and globex.
//
//go:embed demo.yaml
var demoTenantsYAML string

// Options holds the flags of `bulkhead dev`.
type Options struct {
	Data        string    // data directory; created if missing
	Listen      string    // address of the inference API, on the first node
	AdminListen string    // address of the admin port, on the first node
	AllowPlain  bool      // allow plain HTTP on addresses other than loopback
	Nodes       int       // number of nodes; 0 means 1
	Demo        bool      // run the simulated company of package demo instead of acme and globex; only for a single node
	Version     string    // version of the build
	Out         io.Writer // receives the startup banner and the demo's commentary

	// Getenv looks up provider API keys. If it is nil, no provider is set up from the environment. The demo never calls it.
	Getenv func(name string) string
}

// Run runs the development nodes until ctx ends. When it returns, all its processes have exited.
func Run(ctx context.Context, opts Options) error {
	var err error
	opts.Data, err = filepath.Abs(opts.Data)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	if err := checkDataDirPurpose(opts); err != nil {
		return err
	}

	// The first node of a cluster has the same addresses and the same parent directory as a single node.
	checkHost := func(cfg configs.Server) []configs.Problem { return preflight.Check(cfg, true) }
	if err := singleNodeConfig(opts).Validate(checkHost); err != nil {
		return err
	}

	if opts.Demo {
		return runDemo(ctx, opts)
	}
	if opts.Nodes > 1 {
		return runCluster(ctx, opts)
	}
	return runSingleNode(ctx, opts)
}

// demoKey describes an API key in dev.env.
type demoKey struct {
	envVarName  string
	tenant      bulkhead.TenantID
	project     string
	environment string
	account     string
}

var demoKeys = []demoKey{
	{"ACME_PROD_KEY", "acme", "chat", "prod", "web"},
	{"ACME_TEST_KEY", "acme", "chat", "test", "web"},
	{"GLOBEX_PROD_KEY", "globex", "chat", "prod", "web"},
}

// envVar is one variable of dev.env.
type envVar struct{ name, value string }

// keyIssuer returns the secret for a demo key. It returns previous, the value from the last start,
// if that is still valid, and otherwise creates a key. It returns "" if the key's tenant or project
// does not exist.
type keyIssuer func(key demoKey, previous string) (string, error)

// writeEnvFile writes vars and keys to dev.env in dataDir, and returns the keys by variable.
func writeEnvFile(dataDir string, vars []envVar, keys []demoKey, issue keyIssuer) (map[string]string, error) {
	path := filepath.Join(dataDir, "dev.env")
	previous, err := readEnvFile(path)
	if err != nil {
		return nil, fmt.Errorf("read dev.env: %w", err)
	}
	secrets := map[string]string{}
	for _, key := range keys {
		secret, err := issue(key, previous[key.envVarName])
		if err != nil {
			return nil, fmt.Errorf("create %s: %w", key.envVarName, err)
		}
		if secret != "" {
			secrets[key.envVarName] = secret
			vars = append(vars, envVar{key.envVarName, secret})
		}
	}

	// Scripts parse the lines NAME=VALUE, so the export statement has a line of its own.
	var text strings.Builder
	var names []string
	for _, v := range vars {
		fmt.Fprintf(&text, "%s=%s\n", v.name, v.value)
		names = append(names, v.name)
	}
	fmt.Fprintf(&text, "export %s # each NAME=VALUE above\n", strings.Join(names, " "))
	if err := durable.Replace(path, []byte(text.String())); err != nil {
		return nil, fmt.Errorf("write dev.env: %w", err)
	}
	return secrets, nil
}

// readEnvFile returns the variables in a file of NAME=VALUE lines. A missing file has none.
func readEnvFile(path string) (map[string]string, error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	vars := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		vars[name] = value
	}
	return vars, nil
}
