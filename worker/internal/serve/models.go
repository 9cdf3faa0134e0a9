package serve

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
)

// created is the date of every model, in seconds since 1970: routes have none, and clients
// want one. It is 2025-01-01.
const created = 1735689600

// models serves GET /v1/models and /v1/models/ID with the models that the sender may
// use.
func (h *Handler) models(w http.ResponseWriter, r *http.Request, in call.Request) {
	one, shape := openAI, bulkhead.OpenAI
	if r.Header.Get("Anthropic-Version") != "" {
		one, shape = anthropic, bulkhead.Anthropic
	}
	models, err := h.calls.Models(r.Context(), in)
	i, found := slices.BinarySearchFunc(models, in.PathID, byName)
	var answer any
	switch {
	case err != nil:
	case in.Endpoint.HasID() && found:
		answer = one(models[i])
	case in.Endpoint.HasID():
		err = bulkhead.NewError(bulkhead.CodeModelNotFound, "The model was not found. List the available models with GET /v1/models.").WithParam("model")
	case shape == bulkhead.Anthropic:
		answer, err = page(models, r.URL.Query())
	case r.URL.Query().Has("client_version"): // Codex reads the second list only
		answer = map[string]any{"object": "list", "data": each(models, one), "models": each(models, codex)}
	default:
		answer = map[string]any{"object": "list", "data": each(models, one)}
	}
	if err != nil {
		call.WriteError(sink{w}, http.Header{}, bulkhead.AsError(err), shape, in.Meta.Request)
		return
	}
	writeJSON(w, answer)
}

func byName(m call.Model, name string) int { return cmp.Compare(m.Name, name) }

func each(models []call.Model, one func(call.Model) any) []any {
	out := make([]any, len(models))
	for i, m := range models {
		out[i] = one(m)
	}
	return out
}

func openAI(m call.Model) any {
	return map[string]any{"id": m.Name, "object": "model", "created": created, "owned_by": "bulkhead"}
}

func anthropic(m call.Model) any {
	return map[string]any{"type": "model", "id": m.Name, "display_name": m.Name, "created_at": time.Unix(created, 0).UTC()}
}

// page returns the part of models that limit, after_id and before_id choose, as
// platform.claude.com/docs/en/api/models-list describes it. An id need not exist any more.
func page(models []call.Model, q url.Values) (any, error) {
	limit, err := strconv.Atoi(cmp.Or(q.Get("limit"), "20"))
	if err != nil || limit < 1 || limit > 1000 {
		e := bulkhead.NewError(bulkhead.CodeInvalidValue, "limit must be an integer from 1 to 1000.")
		e.Param = "limit"
		return nil, e
	}
	if after := q.Get("after_id"); after != "" {
		i, found := slices.BinarySearchFunc(models, after, byName)
		if found {
			i++
		}
		models = models[i:]
	}
	more := len(models) > limit
	if before := q.Get("before_id"); before != "" {
		i, _ := slices.BinarySearchFunc(models, before, byName)
		more = i > limit
		models = models[max(0, i-limit):i]
	}
	models = models[:min(len(models), limit)]
	answer := map[string]any{"data": each(models, anthropic), "has_more": more, "first_id": nil, "last_id": nil}
	if len(models) > 0 {
		answer["first_id"], answer["last_id"] = models[0].Name, models[len(models)-1].Name
	}
	return answer, nil
}

// codex describes a model to Codex, which replaces all that it knows of a model by this, and
// refuses the list if a field is missing: openai/codex, codex-rs/protocol/src/openai_models.rs.
func codex(m call.Model) any {
	var window any
	if m.ContextWindow > 0 {
		window = m.ContextWindow
	}
	return map[string]any{
		"slug": m.Name, "display_name": m.Name, "description": nil, "context_window": window,
		"base_instructions": codexInstructions, "supported_reasoning_levels": []any{}, "supports_reasoning_summaries": false,
		"supports_reasoning_summary_parameter": false, "support_verbosity": false, "default_verbosity": nil,
		"shell_type": "default", "apply_patch_tool_type": nil, "supports_parallel_tool_calls": true, "experimental_supported_tools": []any{},
		"truncation_policy": map[string]any{"mode": "bytes", "limit": 10_000},
		"visibility":        "list", "supported_in_api": true, "priority": 1, "availability_nux": nil, "upgrade": nil,
	}
}

// codexInstructions is the system prompt that Codex uses instead of its own.
const codexInstructions = `You are a coding agent in the Codex CLI, a terminal program on the user's computer. Work on the task until it is solved, then say in a few sentences what you did.
Use the tools: read files before you change them, search with rg, and change files with apply_patch where you have it. Obey the AGENTS.md files of the folders that you work in; what the user says counts more.
Change only what the task needs, in the style of the code around it. Keep changes that others have made, and do not commit unless asked. Run the tests that fit the change. Say honestly what you could not do or check.`

// writeJSON sends v as a JSON response. It panics if v cannot be encoded.
func writeJSON(w http.ResponseWriter, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		panic("internal error: encode models: " + err.Error())
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // an error means that the client has disconnected
}
