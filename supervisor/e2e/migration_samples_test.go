package e2e_test

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// serveVendorAPIs responds in the API format that the request's path belongs to.
func serveVendorAPIs(w http.ResponseWriter, r *http.Request) {
	for path, response := range map[string]string{
		"/token":            `{"access_token":"t","token_type":"Bearer","expires_in":3600}`,
		"/chat/completions": `{"choices":[{"index":0,"message":{"role":"assistant","content":"moved"},"finish_reason":"stop"}],"usage":{"prompt_tokens":3,"completion_tokens":1,"total_tokens":4}}`,
		"/messages":         `{"id":"m","type":"message","role":"assistant","content":[{"type":"text","text":"moved"}],"stop_reason":"end_turn","usage":{"input_tokens":3,"output_tokens":1}}`,
		":generateContent":  `{"candidates":[{"content":{"role":"model","parts":[{"text":"moved"}]},"finishReason":"STOP"}],"usageMetadata":{"promptTokenCount":3,"candidatesTokenCount":1,"totalTokenCount":4}}`,
		"/converse":         `{"output":{"message":{"role":"assistant","content":[{"text":"moved"}]}},"stopReason":"end_turn","usage":{"inputTokens":3,"outputTokens":1,"totalTokens":4}}`,
	} {
		if strings.HasSuffix(r.URL.Path, path) {
			w.Header().Set("Content-Type", "application/json")
			io.WriteString(w, response)
			return
		}
	}
	serveNonChatAPIs(w, r)
}

// vendorCredentials returns a credential for each authentication scheme. url serves the token endpoints.
func vendorCredentials(t *testing.T, url string) map[string]string {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	requireNoError(t, err)
	private := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	google, err := json.Marshal(map[string]string{"client_email": "a@b.example", "private_key": string(private), "token_uri": url + "/token"})
	requireNoError(t, err)
	return map[string]string{"": "sk-new", manifest.AuthAWS: "ID:SECRET", manifest.AuthGoogle: string(google),
		manifest.AuthEntra: `{"tenant_id":"t","client_id":"c","client_secret":"s","token_uri":"` + url + `/token"}`}
}

// Real-world configurations of other gateways are imported, or taken from the migration guides, and
// applied. A client's existing key must then work with each model. Only the vendors' URLs are replaced.
func TestConfigurationsMigratedFromOtherGatewaysServeEveryModel(t *testing.T) {
	longParallelTest(t)
	upstream := httptest.NewServer(http.HandlerFunc(serveVendorAPIs))
	t.Cleanup(upstream.Close)
	n, secrets := startServer(t, ""), vendorCredentials(t, upstream.URL)
	samples, _ := filepath.Glob("../internal/cli/litellm/testdata/*.golden")
	pages, _ := filepath.Glob("../../docs/migration/*.md")
	if len(samples) < 9 || len(pages) < 5 {
		t.Fatal(samples, pages)
	}
	for _, from := range append(samples, pages...) {
		from = strings.TrimSuffix(from, ".golden")
		name := strings.NewReplacer(".", "-").Replace(filepath.Base(from))
		t.Run(name, func(t *testing.T) {
			n, old := n.forSubtest(t), "sk-old-key-of-"+name
			sum := sha256.Sum256([]byte(old))
			var team, keys string
			if strings.HasSuffix(from, ".md") {
				team, keys = manifestsFromMigrationGuide(t, from, name, hex.EncodeToString(sum[:]))
			} else {
				team, keys = n.importLiteLLM(from, name, hex.EncodeToString(sum[:]))
			}
			if team != "" {
				n.checkMigratedKeyWorksWithEveryModel(team, keys, old, upstream.URL, secrets)
			}
		})
	}
}

// importLiteLLM imports a LiteLLM configuration file or server dump, plus one key with the given
// hash. It returns the manifests and the path of the key file.
func (n *node) importLiteLLM(from, tenant, hash string) (team, keys string) {
	var server struct{ Models, Teams, Keys []any }
	args := []string{"import", "litellm"}
	if raw, err := os.ReadFile(from); strings.HasSuffix(from, ".json") {
		requireNoError(n.t, err)
		requireNoError(n.t, json.Unmarshal(raw, &server))
	} else {
		args = append(args, from)
	}
	server.Keys = append(server.Keys, map[string]any{"token": hash, "key_name": "sk-...-old", "key_alias": "old"})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string]any{
			"/model/info": map[string]any{"data": server.Models},
			"/team/list":  server.Teams,
			"/key/list":   map[string]any{"keys": server.Keys},
		}[r.URL.Path])
	}))
	defer proxy.Close()
	n.CLIEnv = []string{"LITELLM_MASTER_KEY=sk-1", "LAB_MODEL=hosted_vllm/qwen3"}
	keys = filepath.Join(n.Dir, tenant+".json")
	args = append(args, "--url", proxy.URL, "--tenant", tenant, "--owner", "o@bank.example", "--cost-center", "CC-1", "--keys", keys)
	return n.mustRun("", args...), keys
}

// manifestsFromMigrationGuide returns the manifests that the migration guide at page shows, and the path of a key file
// that holds one API key with the given hash. The manifests are empty if the guide uses commands instead.
func manifestsFromMigrationGuide(t *testing.T, page, tenant, hash string) (team, keys string) {
	text, err := os.ReadFile(page)
	requireNoError(t, err)
	for _, found := range regexp.MustCompile("(?s)```yaml\n(kind: Provider\n.*?)```").FindAllSubmatch(text, -1) {
		team = strings.ReplaceAll(string(found[1]), "tenant: support", "tenant: "+tenant) + fmt.Sprintf(`---
kind: Tenant
metadata: {name: %[1]s}
spec: {owner: o@bank.example, cost_center: CC-1}
---
kind: Project
metadata: {name: main, tenant: %[1]s}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: old, tenant: %[1]s, project: main}
spec: {owner: o@bank.example}
`, tenant)
	}
	keys = filepath.Join(t.TempDir(), "keys")
	writeFile(t, keys, fmt.Sprintf(`{"tenant":%q,"project":"main","env":"prod","service_account":"old","hash":%q}`, tenant, hash))
	return team, keys
}

// checkMigratedKeyWorksWithEveryModel applies the YAML manifests in team, with every provider pointed at the URL
// upstream. It then imports the key file keys, and calls each model with old, the client's API key from the previous
// gateway.
func (n *node) checkMigratedKeyWorksWithEveryModel(team, keys, old, upstream string, secrets map[string]string) {
	n.t.Helper()
	objects, err := documents.Objects("team", strings.NewReader(team))
	requireNoError(n.t, err)
	models := map[string]bool{}
	for _, o := range objects {
		switch s := o.Spec.(type) {
		case *manifest.Provider:
			path := map[string]string{"azure": "/openai/v1", "bedrock": ""}
			if _, ok := path[s.Preset]; !ok {
				path[s.Preset] = "/v1"
			}
			auth := s.Auth
			if s.Preset == "vertex" {
				auth = manifest.AuthGoogle
			}
			s.BaseURL = upstream + path[s.Preset]
			s.AllowPrivate = true
			if s.Credential != nil {
				n.CLIEnv = append(n.CLIEnv, s.Credential.Env+"="+secrets[auth])
			}
			for _, m := range s.Models {
				models[m] = true
			}
		case *manifest.Route:
			models[strings.Replace(o.Name, "*", "anything", 1)] = true
		}
	}
	var out bytes.Buffer
	requireNoError(n.t, documents.Write(&out, objects))
	n.mustRun(out.String(), "apply", "-f", "-")
	if again := n.mustRun(out.String(), "apply", "-f", "-"); !strings.HasPrefix(again, "0 created, 0 updated") {
		n.t.Errorf("applied twice: %s", again)
	}
	n.mustRun("", "key", "import", keys)
	for model := range models {
		endpoint, body := string(bulkhead.ChatCompletions), fmt.Sprintf(`{"model":%q,"messages":[{"role":"user","content":"hi"}]}`, model)
		switch model {
		case "pictures":
			endpoint, body = "images/generations", `{"model":"pictures","prompt":"a cat"}`
		case "voice":
			endpoint, body = "audio/speech", `{"model":"voice","input":"hi","voice":"alloy"}`
		}
		resp := n.post(old, endpoint, body)
		wrongText := endpoint == string(bulkhead.ChatCompletions) && !strings.Contains(resp.Body, "moved")
		if resp.Status != http.StatusOK || wrongText {
			n.t.Errorf("%s: %s", model, resp)
		}
	}
}

// serveNonChatAPIs implements OpenAI's endpoints for stored responses, images, audio and moderation.
// Its only stored response has the ID resp_1.
func serveNonChatAPIs(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	w.Header().Set("Content-Type", "application/json")
	path := r.Method + " " + strings.TrimPrefix(r.URL.Path, "/v1/")
	previous := "null"
	if bytes.Contains(body, []byte(`"resp_1"`)) {
		previous = `"resp_1"`
	}
	switch path {
	case "POST responses", "GET responses/resp_1", "POST responses/resp_1/cancel":
		fmt.Fprintf(w, `{"id":"resp_1","object":"response","status":"completed","output":[],"previous_response_id":%s,"usage":{"input_tokens":5,"output_tokens":7,"total_tokens":12}}`, previous)
	case "DELETE responses/resp_1", "GET responses/resp_1/input_items":
		io.WriteString(w, `{"object":"list","data":[]}`)
	case "POST images/generations":
		io.WriteString(w, `{"created":1,"data":[{"b64_json":"QQ=="}],"usage":{"input_tokens":5,"output_tokens":7,"total_tokens":12}}`)
	case "POST audio/speech":
		w.Header().Set("Content-Type", "audio/mpeg")
		w.Write(bytes.Repeat([]byte{0, 0xff, '\n'}, 100_000))
	case "POST audio/transcriptions":
		fmt.Fprintf(w, `{"text":"%d bytes","usage":{"type":"duration","seconds":2}}`, bytes.Count(body, []byte{0xfe}))
	case "POST moderations":
		io.WriteString(w, `{"id":"m","results":[{"flagged":true}]}`)
	default:
		w.WriteHeader(404)
	}
}
