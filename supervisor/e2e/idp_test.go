package e2e_test

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// idpDir is the directory into which `make idps` builds Dex and a SAML provider.
type idpDir string

// programPath returns the path of an identity provider, and skips the test if it has not been built.
func (p idpDir) programPath(t testing.TB, name string) string {
	t.Helper()
	path := filepath.Join(string(p), name)
	if _, err := os.Stat(path); err != nil {
		t.Skip("the identity providers are not built; `make idps` does it: ", err)
	}
	return path
}

// idpProcess is the restartable process of an identity provider.
type idpProcess struct {
	t       testing.TB
	name    string
	args    []string
	dir     string
	logPath string
	*testbed.Child
}

// start starts the process and waits until the URL ready responds with 200.
func (p *idpProcess) start(ready string) {
	p.t.Helper()
	cmd := exec.Command(p.name, p.args...)
	cmd.Dir, cmd.Stdout = p.dir, openForAppend(p.t, p.logPath)
	cmd.Stderr = cmd.Stdout
	var err error
	p.Child, err = testbed.Start(cmd)
	requireNoError(p.t, err)
	requireNoError(p.t, p.WaitUntilReady(testbed.Timeout, func() error {
		resp, err := http.Get(ready)
		if err != nil {
			return err
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s", ready, resp.Status)
		}
		return nil
	}))
}

// close kills the process, and logs the end of its output if the test has failed.
func (p *idpProcess) close() {
	p.stop()
	if p.t.Failed() {
		out, _ := os.ReadFile(p.logPath)
		p.t.Logf("%s:\n%s", p.name, out[max(0, len(out)-4000):])
	}
}

func (p *idpProcess) stop() { p.Kill() }

// freeAddr returns an unused loopback address for a server whose address must be known in advance.
func freeAddr(t testing.TB) string {
	t.Helper()
	return fmt.Sprintf("127.0.0.1:%d", freePort(t))
}
