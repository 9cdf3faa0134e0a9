package e2e_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
)

// The commands in the README and in docs/ run verbatim, and print the output that the page shows. Each page
// has a node of its own, like that of `make run`. Under -short, only the pages that a new user reads first run.
func TestDocumentedCommandsWork(t *testing.T) {
	t.Parallel()
	pattern := "docs/*/*.md"
	if testing.Short() {
		pattern = "docs/getting-started/quickstart.md"
	}
	paths, err := filepath.Glob(filepath.Join(repositoryRoot, pattern))
	if err != nil || len(paths) == 0 {
		t.Fatalf("found no pages that match %s: %v", pattern, err)
	}

	for _, path := range append(paths, filepath.Join(repositoryRoot, "README.md")) {
		page := readDocPage(t, path)
		if len(page.examples) == 0 || path == pluginGuidePath {
			continue
		}
		t.Run(strings.TrimSuffix(filepath.Base(path), ".md"), func(t *testing.T) {
			t.Parallel()
			page.skipIfProgramIsMissing(t)
			n := startDevNode(t)
			provider := httptest.NewServer(documentedProvider())
			t.Cleanup(provider.Close)

			checkout := newCheckout(n)
			checkout.link(programDir(), "bin")
			checkout.link(filepath.Join(repositoryRoot, "configs"), "configs")
			checkout.env = []string{"HOME=" + checkout.dir, "OPENAI_API_KEY=sk-example", "ANTHROPIC_API_KEY=sk-ant-example"}
			checkout.addresses = append(checkout.addresses,
				"http://127.0.0.1:11434", provider.URL,
				"http://127.0.0.1:8000", provider.URL)
			page.run(t, checkout)
		})
	}
}

// documentedProvider stands in for the OpenAI-compatible server that the pages expect on the ports of Ollama and vLLM.
func documentedProvider() http.Handler {
	const (
		usage = `"usage":{"prompt_tokens":9,"completion_tokens":7,"total_tokens":16}`
		reply = `{"role":"assistant","content":"Hello! How can I help?"}`
	)
	mux := http.NewServeMux()
	mux.Handle("GET /v1/models", fixedResponse(http.StatusOK,
		`{"object":"list","data":[{"id":"llama3.2","object":"model"},{"id":"qwen3","object":"model"}]}`))
	mux.HandleFunc("POST /v1/chat/completions", func(w http.ResponseWriter, r *http.Request) {
		var request struct {
			Model  string
			Stream bool
		}
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}

		head := `{"id":"chatcmpl-1","created":1700000000,"model":` + quote(request.Model)
		if request.Stream {
			w.Header().Set("Content-Type", "text/event-stream")
			io.WriteString(w, "data: "+head+`,"object":"chat.completion.chunk",`+
				`"choices":[{"index":0,"delta":`+reply+`,"finish_reason":"stop"}],`+usage+"}\n\ndata: [DONE]\n\n")
			return
		}
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, head+`,"object":"chat.completion","choices":[{"index":0,"message":`+reply+`,"finish_reason":"stop"}],`+usage+"}")
	})
	mux.HandleFunc("POST /v1/moderations", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		result := map[string]bool{"flagged": strings.Contains(string(body), "weapon")}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{"results": []any{result}})
	})
	return mux
}

func TestShownOutputMatchesOnlyIfItsWordsAppearInOrder(t *testing.T) {
	t.Parallel()
	const actual = "TENANT  COST\nacme    0.25 USD\nglobex  0.50 USD\n"
	for shown, wantMissing := range map[string]string{
		"TENANT COST\nacme 9.99 USD\n...": "",
		"globex ...":                      "",
		"TENANT PRICE":                    "PRICE",
		"globex\nacme":                    "acme",
	} {
		if got := firstMissingWord(shown, actual); got != wantMissing {
			t.Errorf("shown output %q lacks %q, want %q", shown, got, wantMissing)
		}
	}
}
