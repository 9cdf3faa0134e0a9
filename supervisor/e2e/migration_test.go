package e2e_test

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
)

// A LiteLLM configuration is imported and applied. Clients keep using their LiteLLM keys until those
// are rotated.
func TestImportedLiteLLMKeysWorkUntilRotated(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, ""), startUpstream(t)
	n.CLIEnv = []string{"BULKHEAD_URL=" + n.URL, "PROXY_KEY=sk-master", "UP_KEY=sk-up"}
	const old = "sk-client-of-old-1234"
	sum := sha256.Sum256([]byte(old))
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer sk-master" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		fmt.Fprint(w, map[string]string{
			"/model/info": `{"data":[{"model_name":"Small one","litellm_params":{"model":"openai/tiny","api_base":"` + upstream.URL + `/v1"},"model_info":{"db_model":true}}]}`,
			"/team/list":  `[{"team_id":"t1","team_alias":"Scoring","models":["Local LLM"],"rpm_limit":100}]`,
			"/key/list":   `{"keys":[{"token":"` + hex.EncodeToString(sum[:]) + `","key_name":"sk-...1234","key_alias":"scorer","team_id":"t1","models":["Local LLM"]}]}`,
		}[r.URL.Path])
	}))
	defer proxy.Close()
	config, keys := filepath.Join(n.Dir, "config.yaml"), filepath.Join(n.Dir, "keys.json")
	writeFile(t, config, fmt.Sprintf(`model_list:
  - model_name: Local LLM
    litellm_params: {model: openai/big, api_base: "%s/v1", api_key: os.environ/UP_KEY, input_cost_per_token: 0.000001, output_cost_per_token: 0.000002}
litellm_settings: {fallbacks: [{Local LLM: [Small one]}]}
`, upstream.URL))
	team := n.mustRun("", "import", "litellm", config, "--url", proxy.URL, "--key-env", "PROXY_KEY", "--tenant", "support",
		"--owner", "o@bank.example", "--cost-center", "CC-1", "--keys", keys, "--strict")
	n.mustRun(team, "apply", "-f", "-")
	if out := n.mustRun(team, "apply", "-f", "-"); !strings.HasPrefix(out, "0 created, 0 updated") {
		t.Errorf("applied twice: %s", out)
	}

	body := chatBodyFor("Local LLM", "hello")
	n.chat(http.StatusUnauthorized, old, body)
	n.mustRun("", "key", "import", keys)
	n.chat(http.StatusOK, old, body)
	if calls := upstream.Calls(); calls[len(calls)-1].Header.Get("Authorization") != "Bearer sk-up" {
		t.Error("the provider did not get its own credential")
	}
	n.chat(http.StatusForbidden, old, strings.Replace(body, "Local LLM", "Small one", 1))
	n.chat(http.StatusUnauthorized, old+"5", body)
	n.waitForUsage("support", 2)

	left := decode[[]struct{ ID string }](t, n.mustRun("", "key", "rotations", "-o", "json"))
	if len(left) != 1 {
		t.Fatalf("keys of the old gateway: %v", left)
	}
	own := n.issueKey("key", "rotate", left[0].ID, "--overlap", "0")
	n.chat(http.StatusOK, own.Key, body)
	n.chat(http.StatusUnauthorized, old, body)
	if out := n.mustRun("", "key", "rotations", "-o", "json"); strings.TrimSpace(out) != "[]" {
		t.Errorf("imported keys remain after the rotation: %s", out)
	}
}

func TestProviderTestCommandDiagnosesFailures(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, ""), startUpstream(t)
	n.CLIEnv = []string{"BULKHEAD_URL=" + n.URL}
	n.createTenant("fraud", "{}", upstream)
	const provider = "kind: Provider\nmetadata: {name: %s, tenant: fraud}\nspec: {preset: vllm, base_url: %q, allow_private: true, models: [%s]}\n"
	n.apply(provider, "house", upstream.URL+"/v1", "qwen3")
	n.apply(provider, "dead", "http://127.0.0.1:1/v1", "qwen4")
	before := n.mustRun("", "get", "all", "-o", "yaml")
	test := func(name string, code int) (found string) {
		result := n.run("", "provider", "test", name, "--tenant", "fraud", "-o", "json")
		if result.ExitCode != code {
			t.Errorf("%s: exit %d %s", name, result.ExitCode, result.Stderr)
		}
		for _, f := range decode[[]readinessCheckFinding](t, result.Stdout) {
			found += f.Check + " " + f.Result + "\n"
			if f.Result == "FAIL" {
				found += f.Why + "\n"
			}
		}
		return found
	}
	want := "connection and credential ok\nusage ok\nstream ok\ntools ok\ncleaned up ok\n"
	if got := test("house", 0); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	got := test("dead", 1)
	if !strings.HasPrefix(got, "connection and credential FAIL\nqwen4: 502 upstream_unreachable (Provider ") || !strings.Contains(got, "was refused.") {
		t.Errorf("unreachable provider: %s", got)
	}
	for name, c := range map[string]struct {
		server *httptest.Server
		more   string
		want   string
	}{
		"key": {httptest.NewServer(fixedResponse(401, `{"error":{"message":"Bad key sk-secret"}}`)),
			", allow_private: true", `The provider responded: "401 Bad key [redacted]". Check the credential`},
		"model": {httptest.NewServer(fixedResponse(404, `{}`)), ", allow_private: true", "Check the model name"},
		"login": {httptest.NewServer(fixedResponse(200, `<html>`)), ", allow_private: true", "it may point to another service"},
		"tls": {httptest.NewTLSServer(fixedResponse(200, `{}`)), ", allow_private: true",
			"its certificate is signed by an unknown authority."},
		"private": {httptest.NewServer(fixedResponse(200, `{}`)), "", "its address is not allowed"},
	} {
		t.Cleanup(c.server.Close)
		n.apply("kind: Provider\nmetadata: {name: %s, tenant: fraud}\nspec: {preset: vllm, base_url: %q, models: [to-%[1]s]%[3]s}\n",
			name, c.server.URL+"/v1", c.more)
		if got := test(name, 1); !strings.Contains(got, c.want) || strings.Contains(got, "sk-secret") {
			t.Errorf("%s: %s", name, got)
		}
		n.mustRun("", "delete", "Provider", name, "--tenant", "fraud")
	}
	if after := n.mustRun("", "get", "all", "-o", "yaml"); after != before {
		t.Errorf("left behind: %s", after)
	}
	// A model that a provider lists is available without a route.
	key := n.createKey("fraud", "prod")
	n.chat(http.StatusOK, key.Key, chatBodyFor("qwen3", "hello"))
}

// fixedResponse returns a handler that always responds with the given status and body.
func fixedResponse(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}
