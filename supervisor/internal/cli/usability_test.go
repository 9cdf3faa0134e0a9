package cli_test

import (
	"crypto/tls"
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

// The selected CLI context applies only if no flag or variable gives an address, so that the context's token is
// never sent to another address.
func TestSavedCLIContextSuppliesServerAddressAndToken(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.env = map[string]string{"XDG_CONFIG_HOME": t.TempDir()}
	token := s.tempFile("admin.token", admintest.Token)
	s.mustRun("context", "add", "prod", "--addr", f.URL, "--token-file", token)
	s.mustRun("get", "all")
	s.mustRun("context", "add", "gone", "--addr", "http://127.0.0.1:1", "--token-file", token)
	s.mustFail(cli.ExitFailure, "nothing is listening at http://127.0.0.1:1", "get", "all")
	s.mustRun("context", "use", "prod")
	s.mustRun("get", "all")
	if out := s.mustRun("context", "list"); !strings.Contains(out, "*        prod") || !strings.Contains(out, "-        gone") {
		t.Errorf("contexts:\n%s", out)
	}
	s.mustFail(cli.ExitUsage, "no admin token", "get", "all", "--addr", f.URL)
	s.env["BULKHEAD_ADDR"] = f.URL
	s.mustFail(cli.ExitUsage, "no admin token", "get", "all")
	s.env["BULKHEAD_TOKEN_FILE"] = token
	s.mustRun("get", "all")
	delete(s.env, "BULKHEAD_ADDR")
	delete(s.env, "BULKHEAD_TOKEN_FILE")
	s.mustRun("context", "remove", "prod")
	s.mustFail(cli.ExitUsage, "no admin token", "get", "all")
	s.mustFail(cli.ExitFailure, "was not found", "context", "use", "prod")
	s.mustFail(cli.ExitUsage, "no admin address", "context", "add", "x")
	s.mustFail(cli.ExitUsage, "a name may contain only", "context", "add", "../x", "--addr", f.URL)
}

func TestTLSMismatchErrorsSuggestFix(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	secure := httptest.NewUnstartedServer(http.HandlerFunc(f.API.ServeHTTP))
	secure.TLS = &tls.Config{MinVersion: tls.VersionTLS13}
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	s.mustFail(cli.ExitFailure, "use https://", "get", "all", "--addr", strings.Replace(secure.URL, "https", "http", 1))
	s.mustFail(cli.ExitFailure, "use http://", "get", "all", "--addr", strings.Replace(f.URL, "http", "https", 1))
	s.mustFail(cli.ExitFailure, "BULKHEAD_CA_FILE", "get", "all", "--addr", secure.URL)
	s.env["BULKHEAD_CA_FILE"] = s.tempFile("ca.pem",
		string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})))
	s.mustRun("get", "all", "--addr", secure.URL)
}

func TestTablesFit120Columns(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	s.mustRun("key", "create", "--tenant", "acme", "--project", "web", "--env", "prod",
		"--service-account", "bot", "--label", strings.Repeat("long ", 12))
	for _, args := range []string{"key list", "get orphans", "audit coverage", "usage", "logs --tenant acme"} {
		status, out, errs := s.run(strings.Fields(args)...)
		if status != cli.ExitOK && args != "logs --tenant acme" {
			t.Errorf("%s: %s", args, errs)
		}
		for line := range strings.Lines(out) {
			if len(line) > 121 && !strings.HasPrefix(line, "not checked:") {
				t.Errorf("%s: %d characters: %s", args, len(line), line)
			}
		}
	}
	if out := s.mustRun("key", "list", "-o", "wide"); !strings.Contains(out, "LABEL") {
		t.Errorf("-o wide:\n%s", out)
	}
}

func TestMistypedCommandsAndArgumentsGetDidYouMeanSuggestions(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	for args, want := range map[string]string{
		"kye list": "did you mean bulkhead key", "key lst": "bulkhead key list?",
		"init": "bulkhead config init", "drain n1 --wait": "did you mean bulkhead cluster drain?",
		"route create fast": "run bulkhead apply -f FILE", "delete key key_1": "use bulkhead key revoke",
		"apply " + filepath.Join("configs", "acme.yaml"): "did you mean --file configs/acme.yaml?",
		"explain Rout": "unknown kind", "explain Route.target": "its fields are targets, order",
	} {
		s.mustFail(cli.ExitUsage, want, strings.Fields(args)...)
	}
	s.programs.Version = "v1.2.3"
	if out := s.mustRun("--version"); out != "v1.2.3\n" {
		t.Errorf("--version: %q", out)
	}
}
