package cli_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

// serveModelList starts a server that lists the given models if the request has wantAuthorization, and returns its base URL.
func serveModelList(t *testing.T, wantAuthorization, models string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/models" || r.Header.Get("Authorization") != wantAuthorization {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		io.WriteString(w, `{"data":[`+models+`]}`)
	}))
	t.Cleanup(server.Close)
	return server.URL + "/v1"
}

func storedProvider(t *testing.T, f *admintest.Fixture, name string) *manifest.Provider {
	t.Helper()
	object, _, ok := f.Cluster.State().View().Object(manifest.Ref{Kind: manifest.KindProvider, Name: name})
	if !ok {
		t.Fatalf("provider %s does not exist", name)
	}
	return object.Spec.(*manifest.Provider)
}

// mustPrint runs a command that must succeed, and requires each of want in its standard output or standard error.
func (s *shell) mustPrint(args []string, want ...string) {
	s.t.Helper()
	status, out, errs := s.run(args...)
	isMissing := func(text string) bool { return !strings.Contains(out+errs, text) }
	if status != cli.ExitOK || slices.ContainsFunc(want, isMissing) {
		s.t.Errorf("bulkhead %s: exit %d, want %q in\n%s%s", strings.Join(args, " "), status, want, out, errs)
	}
}

func TestProviderAddUsesThePresetAndNeverOverwritesSilently(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.env["BULKHEAD_URL"] = "https://gateway.example"
	add := []string{"provider", "add", "openai", "--key-env", "UPSTREAM_KEY"}
	s.mustPrint(add, "Provider openai created", providers.CatalogDate(), "curl -s https://gateway.example/v1/chat/completions")
	s.mustPrint(add, "Provider openai unchanged")

	s.env["UPSTREAM_KEY"] = "sk-other"
	s.mustFail(cli.ExitFailure, "add --replace", add...)
	key, err := f.Box.Open(seal.CredentialContext("", "openai"), storedProvider(t, f, "openai").Credential.Sealed)
	if err != nil || string(key) != "sk-canary" {
		t.Errorf("the stored key is %q, %v", key, err)
	}
	s.mustPrint(append(add, "--replace"), "Provider openai updated")
}

func TestProviderAddDiscoversALocalServerAndDeclaresItFree(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	url := serveModelList(t, "", `{"id":"/models/tiny.gguf","meta":{"n_ctx":4096}},{"id":"llama3.2:3b"}`)
	add := []string{"provider", "add", "local", "--base-url", url, "--allow-private"}
	s.mustPrint(add, "free and self-hosted", "llama3.2:3b", "4096")
	if p := storedProvider(t, f, "local"); !p.Free || p.Hosting != manifest.HostingOwn {
		t.Errorf("provider: %+v", p)
	}
	s.mustPrint([]string{"route", "get", "tiny"}, "local//models/tiny.gguf")

	var again struct {
		Result string
		Models []struct{ Model string }
	}
	out := s.mustRun(append(add, "-o", "json")...)
	if err := json.Unmarshal([]byte(out), &again); err != nil || again.Result != "unchanged" || len(again.Models) != 3 {
		t.Errorf("second run: %v\n%s", err, out)
	}
}

func TestProviderWithAKeyOrWithFreeOffIsUnpriced(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	for name, flags := range map[string][]string{
		"keyed": {"--base-url", serveModelList(t, "Bearer sk-canary", `{"id":"m-keyed"}`), "--key-env", "UPSTREAM_KEY"},
		"paid":  {"--base-url", "http://127.0.0.1:1/v1", "--models", "m-paid", "--free=false"},
	} {
		s.mustPrint(append([]string{"provider", "add", name, "--allow-private"}, flags...), "bulkhead prices set "+name+"/m-"+name)
		if p := storedProvider(t, f, name); p.Free || p.Hosting != "" {
			t.Errorf("provider %s: %+v", name, p)
		}
	}
}

func TestProviderAddWarnsIfAnotherProviderHasTheSameModel(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	add := func(name string) []string {
		return []string{"provider", "add", name, "--base-url", "http://127.0.0.1:1/v1", "--allow-private", "--models", "m"}
	}
	s.mustRun(add("b")...)
	s.mustPrint(add("c"), "requests for m still go to another provider")
	s.mustPrint(add("a"), "requests for m now go to provider a")
}

func TestProviderAddErrorsSayWhatToDo(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	for args, want := range map[string]string{
		"openai":                             "requires --key-env OPENAI_API_KEY",
		"azure":                              "requires --base-url https://{resource}.openai.azure.com/openai/v1, and --key-env",
		"mine":                               "requires --base-url or --preset",
		"mine --preset opnai":                "did you mean openai?",
		"mine --base-url http://127.0.0.1:1": "add --allow-private",
		"mine --base-url localhost:11434":    "--base-url: must start with http://",
		"mine --base-url 127.0.0.1:8000":     "--base-url: must start with http://",
	} {
		s.mustFail(cli.ExitUsage, want, append([]string{"provider", "add"}, strings.Fields(args)...)...)
	}
	s.mustFail(cli.ExitFailure, "start the server", "provider", "add", "mine", "--base-url", "http://127.0.0.1:1", "--allow-private")
	s.mustFail(cli.ExitFailure, "UNSET is empty or not set", "provider", "add", "openai", "--key-env", "UNSET")
	s.env["OPENAI_API_KEY"] = "bh_client_key"
	s.mustFail(cli.ExitFailure, "is a Bulkhead API key", "provider", "add", "openai", "--key-env", "OPENAI_API_KEY")

	for _, secret := range []string{"sk-proj-canary", "gsk_canary"} {
		status, out, errs := s.run("provider", "add", "openai", "--key-env", secret, "--dry-run", "-o", "yaml")
		if status != cli.ExitUsage || strings.Contains(out+errs, "canary") {
			t.Errorf("a secret in place of a variable: exit %d\n%s%s", status, out, errs)
		}
	}
	if f.Cluster.State().Index() != 0 {
		t.Error("a rejected command changed the state")
	}
}

func TestDryRunPrintsManifestsThatApplyAccepts(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	commands := [][]string{
		{"tenant", "create", "search", "--owner", "owner@example.com", "--monthly-budget", "500"},
		{"provider", "add", "openai", "--key-env", "UPSTREAM_KEY", "--tenant", "search", "--option", "organization=org-1"},
		{"provider", "add", "anthropic", "--key-file", s.tempFile("key", "sk-canary\n")},
	}
	for _, args := range commands {
		index := f.Cluster.State().Index()
		s.mustPrint(append(args, "--dry-run"), "dry run: nothing was applied")
		s.stdin = s.mustRun(append(args, "--dry-run", "-o", "yaml")...)
		if strings.Contains(s.stdin, "sk-canary") || f.Cluster.State().Index() != index {
			t.Errorf("%v printed the secret or changed the state:\n%s", args, s.stdin)
		}
		s.mustPrint([]string{"apply", "-f", "-"}, "created, 0 updated")
	}
	s.mustPrint(commands[1], "Provider openai unchanged")
}

func TestDiscoveryDoesNotSendABulkheadKeyToThePresetsAddress(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.env["CLIENT_KEY"] = "bh_client_key"
	s.mustFail(cli.ExitFailure, "is a Bulkhead API key", "provider", "add", "openrouter", "--key-env", "CLIENT_KEY")
}
