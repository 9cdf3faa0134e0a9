package guardrail

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// maxRemovedFields limits how many fields can be stripped from a request, because each removal
// copies the body.
const maxRemovedFields = 32

// standardServiceTiers lists the values of service_tier that need no permission.
var standardServiceTiers = []string{"auto", "default", "flex", "standard", "standard_only"}

// Filtered is the result of FilterFields.
type Filtered struct {
	Body           []byte
	Stripped       []string // names of the removed fields and tools, for x-bulkhead-changed
	HasHostedTools bool     // Body still has tools that the provider runs itself, such as web search
}

// FilterFields applies the route's permissions to hosted tools, service tiers and undocumented
// fields. It returns an error if the route refuses one of them, or if the body names a further
// model that the key may not use.
func FilterFields(req Request) (Filtered, error) {
	f := fieldFilter{req: req, result: Filtered{Body: req.Body}}
	for _, field := range req.Summary.Fields {
		keep, err := f.checkField(field)
		if err != nil {
			return Filtered{}, err
		}
		if !keep {
			f.fieldsToRemove = append(f.fieldsToRemove, string(field.Key))
		}
	}
	for _, name := range f.fieldsToRemove {
		f.result.Body = rawjson.RemoveMember(f.result.Body, name)
	}
	return f.result, nil
}

// fieldFilter holds the state of one call of FilterFields.
type fieldFilter struct {
	req            Request
	result         Filtered
	fieldsToRemove []string // names of top-level fields
}

// checkField reports whether a top-level field stays in the request.
func (f *fieldFilter) checkField(field scan.Field) (keep bool, err error) {
	value := f.req.Body[field.Start:field.End]
	if rawjson.IsNull(value) {
		return true, nil
	}

	switch string(field.Key) {
	case "web_search_options", "search_parameters", "enable_search": // OpenAI, xAI and Qwen
		return f.applyPermission("web_search", string(field.Key))
	case "mcp_servers": // Anthropic
		return f.applyPermission("mcp", "mcp_servers")
	case "plugins": // OpenRouter
		return f.applyPermission("plugins", "plugins")
	case "service_tier":
		return f.checkServiceTier("service_tier", value)
	case "speed":
		if value[0] != '"' { // a number is the speed of generated audio
			return true, nil
		}
		return f.checkServiceTier("speed", value) // Anthropic's fast mode
	case "tools":
		return f.filterTools(field)
	case "models", "fallback", "fallbacks": // OpenRouter, Anthropic and LiteLLM
		// A value such as true would let the provider choose fallback models that the key may not use.
		if !mayContainModelNames(value) {
			return f.checkUndocumentedField(string(field.Key), value)
		}
		return true, f.checkModelList(string(field.Key), value)
	}

	if documentedRequestFields[string(field.Key)] {
		return true, nil
	}
	return f.checkUndocumentedField(string(field.Key), value)
}

// checkUndocumentedField reports whether a field that no published API defines stays in the request.
func (f *fieldFilter) checkUndocumentedField(name string, value []byte) (keep bool, err error) {
	mayBeFallback := strings.Contains(name, "fallback") && mayContainModelNames(value)
	if mayBeFallback && value[0] == '[' { // such as LiteLLM's context_window_fallbacks
		return true, f.checkModelList(name, value)
	}
	if len(f.fieldsToRemove) >= maxRemovedFields {
		message := fmt.Sprintf("The request has more than %d unknown fields that the route strips. Remove them.", maxRemovedFields)
		return false, bulkhead.NewError(bulkhead.CodeInvalidValue, message).WithParam(name)
	}

	kind := manifest.UnknownFields
	if mayEnableProviderFeature(name, value) {
		kind = riskyUnknownFieldsPermission
	}
	keep, err = f.applyPermission(kind, name)
	if keep && mayBeFallback {
		return true, f.checkModel(value)
	}
	return keep, err
}

// mayContainModelNames reports whether a JSON value is a string, an array or an object.
func mayContainModelNames(value []byte) bool {
	return value[0] == '"' || value[0] == '[' || value[0] == '{'
}

// checkServiceTier reports whether a field that selects a service tier stays in the request.
func (f *fieldFilter) checkServiceTier(name string, value []byte) (keep bool, err error) {
	if tier, _ := rawjson.String(value); slices.Contains(standardServiceTiers, tier) {
		return true, nil
	}
	return f.applyPermission(manifest.ServiceTier, name)
}

// filterTools removes the tools that the route strips, and reports whether any tool remains.
func (f *fieldFilter) filterTools(field scan.Field) (keep bool, err error) {
	if !f.req.Summary.HasHostedTools {
		return true, nil
	}

	var kept [][]byte
	strippedBefore := len(f.result.Stripped)
	_ = rawjson.EachElement(f.req.Body[field.Start:field.End], func(tool []byte) bool { // the scanner has validated the syntax
		var allowed bool
		allowed, err = f.checkTool(tool)
		if allowed {
			kept = append(kept, tool)
		}
		return err == nil
	})
	if err != nil {
		return false, err
	}

	if len(kept) == 0 {
		// Providers reject these fields in a request without tools.
		f.fieldsToRemove = append(f.fieldsToRemove, "tool_choice", "parallel_tool_calls")
		return false, nil
	}
	if len(f.result.Stripped) > strippedBefore {
		list := "[" + string(bytes.Join(kept, []byte(","))) + "]"
		f.result.Body = rawjson.Splice(f.req.Body, []rawjson.Edit{{Start: field.Start, End: field.End, Text: list}})
	}
	return true, nil
}

// checkTool reports whether an element of the tools array stays in the request.
func (f *fieldFilter) checkTool(tool []byte) (keep bool, err error) {
	kind, _ := rawjson.String(rawjson.Find(tool, "type"))
	keep, err = f.applyPermission(cmp.Or(kind, "function"), "tools")
	if keep && rawjson.Find(tool, "model") != nil {
		return true, f.checkModel(tool)
	}
	return keep, err
}

// applyPermission looks up the route's permission for a kind of tool or field, and reports whether
// it stays in the request. param is the top-level field that contains it.
func (f *fieldFilter) applyPermission(kind, param string) (keep bool, err error) {
	permission, hosted := f.req.Route.Permission(kind)
	kind = headerSafeName(kind)
	isTool := kind != manifest.ServiceTier && !strings.HasPrefix(kind, manifest.UnknownFields)

	switch permission {
	case manifest.Allow:
		if isTool && hosted {
			f.result.HasHostedTools = true
		}
		return true, nil
	case manifest.Strip:
		name := headerSafeName(param)
		if isTool {
			name = "tools." + kind
		}
		f.result.Stripped = append(f.result.Stripped, name)
		return false, nil
	}
	refusal := bulkhead.CodeParameterNotAllowed.Errorf("Route %q does not allow %s (field %.64q).", f.req.Route.Name, kind, param)
	return false, refusal.WithParam(param)
}

// headerSafeName returns name, a field or tool name that the client chose, if it can safely appear in a response
// header, and otherwise "unknown".
func headerSafeName(name string) string {
	if !bulkhead.ValidName(strings.ReplaceAll(name, "_", "-")) {
		return "unknown"
	}
	return name
}

// checkModelList returns an error unless the field's value is an array of models that the key may use.
func (f *fieldFilter) checkModelList(name string, value []byte) (err error) {
	syntaxErr := rawjson.EachElement(value, func(element []byte) bool {
		err = f.checkModel(element)
		return err == nil
	})
	if syntaxErr != nil {
		return bulkhead.NewError(bulkhead.CodeInvalidValue, fmt.Sprintf("Field %.64q must be a list of models.", name)).WithParam(name)
	}
	return err
}

// checkModel returns an error unless value names a model that the key may use. value is a JSON
// string, or an object with the field "model".
func (f *fieldFilter) checkModel(value []byte) error {
	model, ok := rawjson.String(value)
	if !ok {
		model, ok = rawjson.String(rawjson.Find(value, "model"))
	}
	if !ok {
		const message = `A model must be a string, or an object with the field "model".`
		return bulkhead.NewError(bulkhead.CodeInvalidValue, message).WithParam("model")
	}

	if err := f.req.View.CheckAccess(f.req.Key, f.req.Endpoint, model); err != nil {
		return err
	}
	_, err := f.req.View.Route(f.req.Key, model)
	return err
}
