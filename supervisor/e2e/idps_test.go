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

// Programs is the folder with the built providers: Dex and a SAML provider behind it,
// which `make idps` builds from a module of their own. A story that needs one that is
// not there is skipped.
type Programs string

func (p Programs) program(t testing.TB, name string) string {
	t.Helper()
	path := filepath.Join(string(p), name)
	if _, err := os.Stat(path); err != nil {
		t.Skip("the identity providers are not built; `make idps` does it: ", err)
	}
	return path
}

// idpProcess runs a provider until the test ends or stop is called.
type idpProcess struct {
	t    testing.TB
	name string
	args []string
	dir  string
	log  string
	*testbed.Child
}

func (p *idpProcess) start(ready string) {
	p.t.Helper()
	cmd := exec.Command(p.name, p.args...)
	cmd.Dir, cmd.Stdout = p.dir, openForAppend(p.t, p.log)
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

// tell shows what the provider said when the story has failed.
func (p *idpProcess) tell() {
	if p.t.Failed() {
		out, _ := os.ReadFile(p.log)
		p.t.Logf("%s:\n%s", p.name, out[max(0, len(out)-4000):])
	}
}

func (p *idpProcess) stop() { p.Kill() }

// freeAddr is an address of loopback that was free a moment ago: an issuer's is part
// of its tokens, so it must be known before it starts.
func freeAddr(t testing.TB) string {
	t.Helper()
	return fmt.Sprintf("127.0.0.1:%d", freePort(t))
}
