package translate

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"slices"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// Object is a JSON object that an adapter builds for its provider.
type Object map[string]any

// OmitEmpty deletes the fields with a zero value or an empty list or map, and returns o. Adapters
// use it so that options which the client did not set are not sent to the provider.
func (o Object) OmitEmpty() Object {
	maps.DeleteFunc(o, func(_ string, value any) bool {
		v := reflect.ValueOf(value)
		isCollection := v.Kind() == reflect.Slice || v.Kind() == reflect.Map
		isEmptyCollection := isCollection && v.Len() == 0
		return !v.IsValid() || v.IsZero() || isEmptyCollection
	})
	return o
}

// BuildRequest parses the client's request in c, calls write to convert it to the provider's body,
// and returns the upstream request for path. It fails if the client set a significant field that
// write did not take. The result's Changed lists the fields that were dropped or adapted.
func BuildRequest(c *provider.Call, path string, write func(*Request) (Object, error)) (*provider.Request, error) {
	request, err := ParseRequest(c)
	if err != nil {
		return nil, err
	}
	body, err := write(request)
	if err != nil {
		return nil, err
	}
	dropped, err := request.CheckRemaining()
	if err != nil {
		return nil, err
	}
	raw, err := json.Marshal(body)

	changed := slices.Concat(request.Changed, dropped)
	// The prefix matches both Anthropic's cache_control and Bedrock's cachePoint.
	keptCacheControl := bytes.Contains(raw, []byte(`"cache`))
	if !keptCacheControl && bytes.Contains(c.Body, []byte(`"cache_control"`)) {
		changed = append(changed, "cache_control")
	}
	for _, m := range request.Messages {
		// Many models reject a system message inside a conversation, so all adapters send it
		// as a user message.
		if m.Role == System {
			changed = append(changed, m.Parts[0].Field)
		}
	}
	slices.Sort(changed)
	return &provider.Request{Path: path, Body: raw, Changed: slices.Compact(changed)}, err
}

// AllowedTools returns the tools that the model may call.
func (r *Request) AllowedTools() []Tool {
	only := r.ToolChoice.Only
	return slices.DeleteFunc(slices.Clone(r.Tools), func(tool Tool) bool {
		return only != nil && !slices.Contains(only, tool.Name)
	})
}
