package discovery_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/discovery"
)

func serve(t *testing.T, status int, body string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestModelsGetCallableNamesAndContextWindows(t *testing.T) {
	t.Parallel()
	for body, want := range map[string][]discovery.Model{
		`{"data":[{"id":"llama3.2:3b"},{"id":"llama3.2:3b"},{"id":"Qwen/Qwen3-8B","max_model_len":32768}]}`: {
			{ID: "Qwen/Qwen3-8B", Name: "Qwen/Qwen3-8B", Context: 32768},
			{ID: "llama3.2:3b", Name: "llama3.2:3b"},
		},
		`{"data":[{"id":"/srv/tiny.gguf","meta":{"n_ctx":4096,"n_ctx_train":131072}},{"id":"C:\\m\\tiny.gguf"},{"id":"x.gguf"}]}`: {
			{ID: "/srv/tiny.gguf", Name: "tiny", Context: 4096},
			{ID: `C:\m\tiny.gguf`, Name: "tiny-2"},
			{ID: "x.gguf", Name: "x.gguf"},
		},
		`[{"id":"*"},{"id":"gpt-*"},{"id":"\u001b[2J"},{"id":"<odd>","context_length":-1}]`: {
			{ID: "<odd>", Name: "odd"},
		},
	} {
		got, err := discovery.ListModels(t.Context(), serve(t, http.StatusOK, body), "")
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v, %v, want %v", body, got, err, want)
		}
	}
}

func TestErrorsNameTheFixAndNeverQuoteTheResponse(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		serve(t, http.StatusUnauthorized, "bad key sk-canary"): "--key-env",
		serve(t, http.StatusNotFound, "sk-canary"):             "usually ends in /v1",
		serve(t, http.StatusServiceUnavailable, ""):            "when the server is ready",
		serve(t, http.StatusOK, "<html>sk-canary"):             "not a list of models",
		serve(t, http.StatusOK, `{"data":null}`):               "lists no models",
		"http://127.0.0.1:1":                                   "start the server",
	} {
		_, err := discovery.ListModels(t.Context(), url, "sk-canary")
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sk-canary") {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestRedirectIsNotFollowed(t *testing.T) {
	t.Parallel()
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the redirect was followed") }))
	defer target.Close()
	redirect := httptest.NewServer(http.RedirectHandler(target.URL, http.StatusTemporaryRedirect))
	defer redirect.Close()

	_, err := discovery.ListModels(t.Context(), redirect.URL, "sk-canary")
	if err == nil || !strings.Contains(err.Error(), "redirects are not followed") {
		t.Errorf("got %v", err)
	}
}
