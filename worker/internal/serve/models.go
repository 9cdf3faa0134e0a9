package serve

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
	"github.com/bulkhead-ai/bulkhead/worker/internal/policy"
)

// modelCreatedAt is the creation time of every model in Unix seconds (2025-01-01). Clients require
// such a time, but routes have none.
const modelCreatedAt = 1735689600

// The default and maximum page size of Anthropic's list of models.
const (
	defaultPageSize = 20
	maxPageSize     = 1000
)

// listModels serves GET /v1/models with the models that the sender may use.
func (h *Handler) listModels(w http.ResponseWriter, r *http.Request, in call.Request) {
	format := clientAPIFormat(r)
	models, err := h.caller.Models(r.Context(), in)
	if err != nil {
		writeError(w, err, format, in.Meta.Request)
		return
	}

	query := r.URL.Query()
	if format == bulkhead.Anthropic {
		page, err := anthropicModelListPage(models, query)
		if err != nil {
			writeError(w, err, format, in.Meta.Request)
			return
		}
		writeJSON(w, page)
		return
	}

	list := map[string]any{"object": "list", "data": describeModels(models, openAIModel)}
	if query.Has("client_version") { // Codex sends this parameter and reads only "models"
		list["models"] = describeModels(models, codexModel)
	}
	writeJSON(w, list)
}

// getModel serves GET /v1/models/{id}.
func (h *Handler) getModel(w http.ResponseWriter, r *http.Request, in call.Request) {
	format := clientAPIFormat(r)
	models, err := h.caller.Models(r.Context(), in)
	if err != nil {
		writeError(w, err, format, in.Meta.Request)
		return
	}

	i, found := searchModels(models, in.PathID)
	switch {
	case !found:
		writeError(w, policy.ModelNotFound(in.PathID), format, in.Meta.Request)
	case format == bulkhead.Anthropic:
		writeJSON(w, anthropicModel(models[i]))
	default:
		writeJSON(w, openAIModel(models[i]))
	}
}

// clientAPIFormat returns the API that the client speaks. Both APIs list models under the same path.
func clientAPIFormat(r *http.Request) bulkhead.APIFormat {
	if r.Header.Get("Anthropic-Version") != "" {
		return bulkhead.Anthropic
	}
	return bulkhead.OpenAI
}

// searchModels returns the position of name in the sorted models, or where it would be inserted.
func searchModels(models []call.Model, name string) (i int, found bool) {
	return slices.BinarySearchFunc(models, name, func(m call.Model, name string) int { return cmp.Compare(m.Name, name) })
}

// describeModels returns the JSON objects that describe returns for the models.
func describeModels(models []call.Model, describe func(call.Model) any) []any {
	objects := make([]any, len(models))
	for i, m := range models {
		objects[i] = describe(m)
	}
	return objects
}

func openAIModel(m call.Model) any {
	return map[string]any{"id": m.Name, "object": "model", "created": modelCreatedAt, "owned_by": "bulkhead"}
}

func anthropicModel(m call.Model) any {
	return map[string]any{"type": "model", "id": m.Name, "display_name": m.Name, "created_at": time.Unix(modelCreatedAt, 0).UTC()}
}

// anthropicModelListPage returns the page of models that the parameters limit, after_id and before_id select,
// as described at platform.claude.com/docs/en/api/models-list. The IDs need not exist any more.
func anthropicModelListPage(models []call.Model, query url.Values) (any, error) {
	limit, err := strconv.Atoi(cmp.Or(query.Get("limit"), strconv.Itoa(defaultPageSize)))
	if err != nil || limit < 1 || limit > maxPageSize {
		message := fmt.Sprintf(`Parameter "limit" must be an integer from 1 to %d.`, maxPageSize)
		return nil, bulkhead.NewError(bulkhead.CodeInvalidValue, message).WithParam("limit")
	}

	if after := query.Get("after_id"); after != "" {
		i, found := searchModels(models, after)
		if found {
			i++
		}
		models = models[i:]
	}
	hasMore := len(models) > limit
	if before := query.Get("before_id"); before != "" {
		i, _ := searchModels(models, before)
		hasMore = i > limit
		models = models[max(0, i-limit):i]
	}
	models = models[:min(len(models), limit)]

	page := map[string]any{"data": describeModels(models, anthropicModel), "has_more": hasMore, "first_id": nil, "last_id": nil}
	if len(models) > 0 {
		page["first_id"], page["last_id"] = models[0].Name, models[len(models)-1].Name
	}
	return page, nil
}

// codexModel describes a model to Codex. Codex replaces its built-in description with this one, and
// rejects the list if a field is missing. See codex-rs/protocol/src/openai_models.rs in openai/codex.
func codexModel(m call.Model) any {
	var contextWindow any
	if m.ContextWindow > 0 {
		contextWindow = m.ContextWindow
	}
	return map[string]any{
		"slug":                                 m.Name,
		"display_name":                         m.Name,
		"description":                          nil,
		"context_window":                       contextWindow,
		"base_instructions":                    codexInstructions,
		"supported_reasoning_levels":           []any{},
		"supports_reasoning_summaries":         false,
		"supports_reasoning_summary_parameter": false,
		"support_verbosity":                    false,
		"default_verbosity":                    nil,
		"shell_type":                           "default",
		"apply_patch_tool_type":                nil,
		"supports_parallel_tool_calls":         true,
		"experimental_supported_tools":         []any{},
		"truncation_policy":                    map[string]any{"mode": "bytes", "limit": 10_000},
		"visibility":                           "list",
		"supported_in_api":                     true,
		"priority":                             1,
		"availability_nux":                     nil,
		"upgrade":                              nil,
	}
}

// codexInstructions is the system prompt that Codex uses in place of its own.
const codexInstructions = "You are a coding agent in the Codex CLI, a terminal program on the user's computer. " +
	"Work on the task until it is solved, then say in a few sentences what you did.\n" +
	"Use the tools: read files before you change them, search with rg, and change files with apply_patch where you have it. " +
	"Obey the AGENTS.md files of the folders that you work in; the user's instructions take precedence.\n" +
	"Change only what the task needs, in the style of the code around it. " +
	"Keep changes that others have made, and do not commit unless asked. " +
	"Run the tests that fit the change. Say honestly what you could not do or check."
