package e2e_test

import (
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// source is the folder of the package, from supervisor/e2e.
const source = "../../scripts/compat/idp/oidc-provider"

// OIDCProvider is a running oidc-provider from npm.
type OIDCProvider struct {
	Issuer string
	p      idpProcess
}

// StartOIDCProvider starts it, or skips the story where there is no Node.
func StartOIDCProvider(t testing.TB, people []Person) *OIDCProvider {
	t.Helper()
	node, err := exec.LookPath("node")
	if err != nil {
		t.Skip("node is not installed: the npm package oidc-provider needs it")
	}
	if _, err := os.Stat(filepath.Join(source, "node_modules", "oidc-provider")); err != nil {
		if os.Getenv("CI") != "true" {
			t.Skip("the npm package is not installed: run `npm ci` in scripts/compat/idp/oidc-provider")
		}
		cmd := exec.Command("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund")
		cmd.Dir = source
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("npm ci: %v\n%s", err, out)
		}
	}
	list, err := json.Marshal(people)
	requireNoError(t, err)
	addr := freeAddr(t)
	o := &OIDCProvider{Issuer: "http://" + addr}
	_, port, err := net.SplitHostPort(addr)
	requireNoError(t, err)
	o.p = idpProcess{t: t, name: node, args: []string{"server.mjs", port, string(list)}, dir: source, log: filepath.Join(t.TempDir(), "oidc-provider.log")}
	t.Cleanup(func() { o.Stop(); o.p.tell() })
	o.Start()
	return o
}

// Start starts one that was stopped; it has new keys then.
func (o *OIDCProvider) Start() { o.p.start(o.Issuer + "/.well-known/openid-configuration") }

// Stop takes it down.
func (o *OIDCProvider) Stop() { o.p.stop() }
