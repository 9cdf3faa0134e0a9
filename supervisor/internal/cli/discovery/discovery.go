// Package discovery lists the models of an OpenAI-compatible server, for bulkhead provider add.
//
// The server is not trusted: its response is bounded, a redirect is never followed because the request carries the
// credential, and names that would be wildcards are dropped.
package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	requestTimeout   = 15 * time.Second
	maxResponseBytes = 8 << 20
)

// Model is a model that a server lists.
type Model struct {
	// ID is the server's name for the model. llama.cpp uses the path of the model's file.
	ID string
	// Name is a name that clients can use. It equals ID unless that is a file path or has characters that clients cannot send.
	Name string
	// Context is the context window in tokens, or 0 if the server does not report it.
	Context int64
}

// listedModel is an entry of the server's response. Servers report the context window under different names.
type listedModel struct {
	ID            string `json:"id"`
	MaxModelLen   int64  `json:"max_model_len"`  // vLLM and SGLang
	ContextLength int64  `json:"context_length"` // OpenRouter and Together AI
	ContextWindow int64  `json:"context_window"` // Groq
	Meta          struct {
		// Context is the limit per request of llama.cpp. The field n_ctx_train is not used, because that can be far larger.
		Context int64 `json:"n_ctx"`
	} `json:"meta"`
}

// ListModels returns the models at baseURL + "/models" with distinct names, sorted by name. apiKey may be empty. It
// returns an error, which says how to fix the cause, if the server lists no usable model.
func ListModels(ctx context.Context, baseURL, apiKey string) ([]Model, error) {
	body, err := fetch(ctx, strings.TrimRight(baseURL, "/")+"/models", apiKey)
	if err != nil {
		return nil, err
	}

	// Together AI returns the list without the enclosing object.
	var list struct{ Data []listedModel }
	err = json.Unmarshal(body, &list)
	if err != nil {
		err = json.Unmarshal(body, &list.Data)
	}
	if err != nil {
		return nil, errors.New("the response is not a list of models; check --base-url, which usually ends in /v1")
	}

	var models []Model
	for _, entry := range list.Data {
		model := Model{ID: entry.ID, Name: clientName(entry.ID)}
		if !bulkhead.ValidUpstreamModel(model.ID) || !bulkhead.ValidModel(model.Name) || strings.Contains(model.ID, "*") {
			continue
		}
		window := cmp.Or(entry.MaxModelLen, entry.Meta.Context, entry.ContextLength, entry.ContextWindow)
		if window > 0 && window <= bulkhead.MaxTokens {
			model.Context = window
		}
		models = append(models, model)
	}
	if len(models) == 0 {
		return nil, errors.New("the server lists no models; load one first, for example with ollama pull")
	}

	slices.SortFunc(models, func(a, b Model) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return withDistinctNames(models), nil
}

// fetch returns the body of a successful GET request. Its errors never quote the response, which may repeat the credential.
func fetch(ctx context.Context, url, apiKey string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	if apiKey != "" {
		req.Header.Set("Authorization", "Bearer "+apiKey)
	}
	client := &http.Client{
		Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true},
		Timeout:       requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%w; start the server or correct --base-url", err)
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s returned status %d; %s", url, resp.StatusCode, adviceFor(resp.StatusCode))
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return nil, fmt.Errorf("read the response of %s: %w", url, err)
	}
	return body, nil
}

// adviceFor returns the remedy for an HTTP status other than 200.
func adviceFor(status int) string {
	switch {
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return "pass a valid API key with --key-env or --key-file, or check the port: Bulkhead itself uses 8080 by default"
	case status < http.StatusBadRequest:
		return "redirects are not followed, so set --base-url to the final address"
	case status < http.StatusInternalServerError:
		return "check --base-url, which usually ends in /v1"
	}
	return "try again when the server is ready"
}

// clientName derives the name that clients use from a server's model ID. A file path becomes the file's name without
// the extension .gguf. Names such as llama3.2:3b and Qwen/Qwen3-8B stay as they are.
func clientName(id string) string {
	name := strings.ReplaceAll(id, `\`, "/")
	isWindowsPath := strings.Contains(id, `\`)
	isUnixPath := strings.IndexAny(name, "/.~") == 0
	isFileInDirectory := strings.HasSuffix(name, ".gguf") && strings.Contains(name, "/")
	if isWindowsPath || isUnixPath || isFileInDirectory {
		name = strings.TrimSuffix(path.Base(name), ".gguf")
	}
	return strings.TrimSpace(strings.NewReplacer(`"`, "", "<", "", ">", "").Replace(name))
}

// withDistinctNames removes repeated entries from the sorted models, and numbers those that share a name.
func withDistinctNames(models []Model) []Model {
	models = slices.CompactFunc(models, func(a, b Model) bool { return a.ID == b.ID })
	taken := map[string]bool{}
	for _, model := range models {
		taken[model.ID] = true
	}
	for i, model := range models {
		if model.Name == model.ID {
			continue
		}
		for n := 2; taken[models[i].Name]; n++ {
			models[i].Name = fmt.Sprintf("%s-%d", model.Name, n)
		}
		taken[models[i].Name] = true
	}
	return models
}
