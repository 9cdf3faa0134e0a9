package translate

import (
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// FuzzParseRequest checks that every string of a request appears in the parsed Request, unless a field
// is rejected or reported as dropped.
func FuzzParseRequest(f *testing.F) {
	for _, body := range []string{
		`{"messages":[{"role":"user","content":[{"type":"text","text":"a"},{"type":"image_url","image_url":{"url":"data:image/png;base64,AAAA"}}]},{"role":"assistant","tool_calls":[{"id":"1","function":{"name":"f","arguments":"{\"x\":\"y\"}"}}]},{"role":"tool","tool_call_id":"1","content":"b"}]}`,
		`{"input":[{"type":"reasoning","summary":[{"type":"summary_text","text":"a"}],"encrypted_content":"b"},{"type":"function_call","call_id":"1","name":"f","arguments":"{}"},{"type":"function_call_output","call_id":"1","output":"c"}],"tools":[{"type":"namespace","name":"n","description":"d","tools":[{"name":"g"}]}]}`,
		`{"system":"s","messages":[{"role":"user","content":[{"type":"document","source":{"type":"text","data":"a"}}]},{"role":"assistant","content":[{"type":"thinking","thinking":"b","signature":"c"}]}],"tool_choice":{"type":"tool","name":"f"},"stop_sequences":["x"]}`,
		`{"instructions":"i","input":"q","tools":[{"type":"custom","name":"p","format":{"syntax":"lark","definition":"d"}}],"text":{"format":{"type":"json_schema","name":"n","schema":{"a":"b"}}},"user":"u"}`,
	} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var in any
		turn, err := ParseRequest(&provider.Call{Endpoint: bulkhead.ChatCompletions, Body: body})
		if err != nil || json.Unmarshal(body, &in) != nil {
			return
		}
		dropped, err := turn.CheckRemaining()
		if err != nil {
			return
		}
		raw, err := json.Marshal(turn)
		if err != nil {
			t.Fatal(err)
		}
		var out any
		if err := json.Unmarshal(raw, &out); err != nil {
			t.Fatal(err)
		}
		kept := strings.Join(collectStrings("", out, nil), "\n")
		// These fields are converted or become structure, so their text need not appear in the Request.
		dropped = append(dropped, "model", "type", "role", "format", "mode", "tool_choice", "effort", "id", "citations", "stream")
		for _, text := range collectStrings("", in, dropped) {
			if !strings.Contains(kept, text) {
				t.Errorf("%q of %s is lost in %s", text, body, raw)
			}
		}
	})
}

// collectStrings returns the strings in a JSON value, except those in the fields named in without. It
// unwraps data URLs and JSON inside strings.
func collectStrings(name string, v any, without []string) (all []string) {
	switch v := v.(type) {
	case map[string]any:
		for name, v := range v {
			if !slices.Contains(without, name) {
				all = append(all, collectStrings(name, v, without)...)
			}
		}
	case []any:
		for _, v := range v {
			all = append(all, collectStrings(name, v, without)...)
		}
	case string:
		var inner any
		if json.Unmarshal([]byte(v), &inner) == nil {
			return append(collectStrings(name, inner, nil), v)
		}
		if plain, err := base64.StdEncoding.DecodeString(v); err == nil && name == "Data" {
			all = append(all, string(plain))
		}
		if _, data, inline := strings.Cut(v, ";base64,"); inline {
			v = data
		}
		return append(all, strings.TrimSpace(v))
	}
	return all
}
