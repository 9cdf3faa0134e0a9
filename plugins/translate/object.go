package translate

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"slices"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// Object is a JSON object of a provider's API.
type Object map[string]any

// OmitEmpty removes the fields that have no value, such as "", 0 and an empty list, and returns o:
// what a client has not set does not go to the provider.
func (o Object) OmitEmpty() Object {
	maps.DeleteFunc(o, func(_ string, value any) bool {
		v := reflect.ValueOf(value)
		return !v.IsValid() || v.IsZero() || (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0
	})
	return o
}

// BuildRequest returns the request in c for the path, with the body that write makes of its Turn.
func BuildRequest(c *provider.Call, path string, write func(*Request) (Object, error)) (*provider.Request, error) {
	t, err := ParseRequest(c)
	if err != nil {
		return nil, err
	}
	body, err := write(t)
	if err != nil {
		return nil, err
	}
	dropped, err := t.CheckRemaining()
	if err != nil {
		return nil, err
	}
	raw, err := json.Marshal(body)
	changed := append(t.Changed, dropped...)
	if mark := []byte(`"cache`); bytes.Contains(c.Body, []byte(`"cache_control"`)) && !bytes.Contains(raw, mark) { // or cachePoint
		changed = append(changed, "cache_control")
	}
	for _, m := range t.Messages {
		if m.Role == System { // many models know none there, so all adapters let the user say it
			changed = append(changed, m.Parts[0].Field)
		}
	}
	slices.Sort(changed)
	return &provider.Request{Path: path, Body: raw, Changed: slices.Compact(changed)}, err
}

// AllowedTools returns the tools that the model may call.
func (t *Request) AllowedTools() []Tool {
	return slices.DeleteFunc(slices.Clone(t.Tools), func(f Tool) bool { return t.ToolChoice.Only != nil && !slices.Contains(t.ToolChoice.Only, f.Name) })
}
