package e2e_test

import (
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// oidcProviderDir is the directory of the Node.js identity provider.
const oidcProviderDir = "../../scripts/compat/idp/oidc-provider"

// oidcProvider is a running instance of the npm package oidc-provider.
type oidcProvider struct {
	issuer  string
	process idpProcess
}

// startOIDCProvider starts the provider, and skips the test if Node.js or the package is missing.
func startOIDCProvider(t testing.TB, users []idpUser) *oidcProvider {
	t.Helper()
	node, err := exec.LookPath("node")
	if err != nil {
		t.Skip("node is not installed: the npm package oidc-provider needs it")
	}
	if _, err := os.Stat(filepath.Join(oidcProviderDir, "node_modules", "oidc-provider")); err != nil {
		if os.Getenv("CI") != "true" {
			t.Skip("the npm package is not installed: run `npm ci` in scripts/compat/idp/oidc-provider")
		}
		cmd := exec.Command("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund")
		cmd.Dir = oidcProviderDir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("npm ci: %v\n%s", err, out)
		}
	}
	list, err := json.Marshal(users)
	requireNoError(t, err)
	addr := freeAddr(t)
	o := &oidcProvider{issuer: "http://" + addr}
	_, port, err := net.SplitHostPort(addr)
	requireNoError(t, err)
	o.process = idpProcess{
		t: t, name: node, args: []string{"server.mjs", port, string(list)},
		dir: oidcProviderDir, logPath: filepath.Join(t.TempDir(), "oidc-provider.log"),
	}
	t.Cleanup(o.process.close)
	o.process.start(o.issuer + "/.well-known/openid-configuration")
	return o
}
