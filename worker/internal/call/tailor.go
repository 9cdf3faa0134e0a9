package call

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// tailor finds the request's route and fits the body to it: what the provider would do beside
// answering stays, goes or is refused, fields that the body lacks get the route's values, personal
// data get masks, and the operator's instructions come on top.
func (q *request) tailor() (err error) {
	if q.route, err = q.view.Route(q.key, q.doc.Model); err != nil {
		return err
	}
	body, err := q.judge()
	if err != nil {
		return err
	}
	if body, err = q.guard(q.complete(body)); err != nil || bytes.Equal(body, q.body) {
		return err
	}
	if q.in.ContentType != "" { // a form, whose fields were read
		q.body = body
		return nil
	}
	doc, err := scan.Body(body, q.endpoint)
	if err != nil {
		return err
	}
	doc.Model, doc.MediaTokens = q.doc.Model, q.doc.MediaTokens // the path and a stored response may tell more
	if q.route.Parameters["tools"] == "" {
		doc.HasHostedTools = q.doc.HasHostedTools
	}
	q.body, q.doc, q.size, q.sum = body, doc, len(body), q.h.learned.sum(body)
	return nil
}

// judge returns the body without the tools that the route strips. It fails if the route
// refuses a tool, or if the body names a model that the client may not use.
func (q *request) judge() (body []byte, err error) {
	body = q.body
	asked := q.doc.HasHostedTools
	q.doc.HasHostedTools = false
	var gone []string
	for _, f := range q.doc.Fields {
		key, value, keep := string(f.Key), q.body[f.Start:f.End], true
		switch {
		case rawjson.IsNull(value):
		case key == "models" || strings.Contains(key, "fallback"): // OpenRouter's, Anthropic's and LiteLLM's: who may answer instead
			if rawjson.EachElement(value, func(v []byte) bool { err = q.mayName(v); return err == nil }) != nil {
				err = bulkhead.NewError(bulkhead.CodeInvalidValue, key+" must be a list.").WithParam(key)
			}
		case key == "web_search_options", key == "search_parameters", key == "enable_search": // OpenAI's, xAI's and Qwen's
			keep, err = q.permit("web_search", key)
		case key == "mcp_servers":
			keep, err = q.permit("mcp", key)
		case key == "plugins": // OpenRouter's
			keep, err = q.permit(key, key)
		case key == "service_tier", key == "speed" && value[0] == '"': // the latter is Anthropic's; that of sound is a number
			if tier, _ := rawjson.String(value); !slices.Contains([]string{"auto", "default", "flex", "standard", "standard_only"}, tier) {
				keep, err = q.permit(manifest.ServiceTier, key)
			}
		case key == "tools" && asked:
			var kept [][]byte
			stripped := len(q.strips)
			_ = rawjson.EachElement(value, func(tool []byte) bool { // it was scanned
				kind, _ := rawjson.String(rawjson.Find(tool, "type"))
				if keep, err = q.permit(cmp.Or(kind, "function"), key); keep {
					kept = append(kept, tool)
				}
				if keep && rawjson.Find(tool, "model") != nil {
					err = q.mayName(tool)
				}
				return err == nil
			})
			if keep = len(kept) > 0; !keep {
				gone = append(gone, "tool_choice", "parallel_tool_calls")
			} else if list := "[" + string(bytes.Join(kept, []byte(","))) + "]"; len(q.strips) > stripped {
				body = rawjson.Splice(q.body, []rawjson.Edit{{Start: f.Start, End: f.End, Text: list}})
			}
		case !q.h.documented[key]:
			kind := manifest.UnknownFields
			if beyond.MatchString(`"` + key + `":` + string(value)) {
				kind += "_beyond"
			}
			if keep, err = q.permit(kind, key); len(gone) == maxUnknown {
				err = bulkhead.NewError(bulkhead.CodeInvalidValue, "The request has too many fields that the API does not have.").WithParam(key)
			}
		}
		if err != nil {
			return nil, err
		}
		if !keep {
			gone = append(gone, key)
		}
	}
	for _, key := range gone {
		body = rawjson.RemoveMember(body, key)
	}
	return body, nil
}

// permit reports whether a tool, or a dearer tier, stays in the request. param is the field that
// asks for it.
func (q *request) permit(kind, param string) (keep bool, err error) {
	permission, hosted := q.route.Permission(kind)
	if !bulkhead.ValidName(strings.ReplaceAll(kind, "_", "-")) {
		kind = "unknown"
	}
	name := "tools." + kind
	if kind == manifest.ServiceTier || strings.HasPrefix(kind, manifest.UnknownFields) {
		name, hosted = param, false
	}
	if !bulkhead.ValidName(strings.ReplaceAll(param, "_", "-")) { // the client's own word, for a header
		name = "unknown"
	}
	switch permission {
	case manifest.Allow:
		q.doc.HasHostedTools = q.doc.HasHostedTools || hosted
		return true, nil
	case manifest.Strip:
		q.strips = append(q.strips, name)
		return false, nil
	}
	return false, bulkhead.NewError(bulkhead.CodeParameterNotAllowed, "The route does not allow "+kind+".").WithParam(param)
}

// mayName fails if raw is a model, or an object with one, that the client may not use.
func (q *request) mayName(raw []byte) error {
	model, ok := rawjson.String(raw)
	if !ok {
		if model, ok = rawjson.String(rawjson.Find(raw, "model")); !ok {
			return bulkhead.NewError(bulkhead.CodeInvalidValue, "A model must be named by a string or in the field model.").WithParam("model")
		}
	}
	_, err := q.view.Route(q.key, model)
	return cmp.Or(q.view.CheckAccess(q.key, q.endpoint, model), err)
}

// complete adds the route's parameters that body lacks, if the endpoint generates text.
func (q *request) complete(body []byte) []byte {
	if len(q.route.Parameters) == 0 || q.doc.Outputs() == 0 {
		return body
	}
	var edits []rawjson.Edit
	for _, name := range slices.Sorted(maps.Keys(q.route.Parameters)) {
		value := q.route.Parameters[name]
		if !json.Valid([]byte(value)) {
			value = rawjson.Quote(value)
		}
		if in := map[bulkhead.Endpoint]string{bulkhead.Responses: "reasoning", bulkhead.Messages: "output_config"}[q.endpoint]; in != "" && name == "reasoning_effort" {
			name, value = in, `{"effort":`+value+`}`
		}
		if rawjson.Find(body, name) == nil {
			edits = append(edits, rawjson.InsertMember(body, name, value))
		}
	}
	return rawjson.Splice(body, edits)
}
