package translate

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// harmless lists fields that change nothing which a client can count on, wherever they stand
// and with all that is in them. Some do so with one value only, which follows the name.
const harmless = `annotations caller description detail display generate_summary id index name obfuscation phase prediction scope seed status summary user verbosity
client_metadata context_management defer_loading eager_input_streaming include max_tool_calls metadata parsed parsed_arguments prompt_cache_key prompt_cache_options prompt_cache_retention stream_options
allowed_callers=["direct"] background=false citations=[] citations={"enabled":false} frequency_penalty=0 frequency_penalty=0.0
logit_bias={} logprobs=false logprobs=[] modalities=["text"] n=1 parallel_tool_calls=true presence_penalty=0 presence_penalty=0.0 store=false
service_tier="auto" service_tier="default" service_tier="standard_only" speed="standard" top_logprobs=0 truncation="disabled"`

// ParseRequest returns the request in c as a Turn, which shares memory with c.Body. Its MaxOutput is
// within c.MaxOutput. An error is a *bulkhead.Error that names the field at fault.
//
// One reader knows the words of all three APIs, since the same word means the same in each.
func ParseRequest(c *provider.Call) (*Request, error) {
	o := begin(c)
	r := o.reader
	if !slices.Contains([]string{"", "2023-06-01", "2026-10-21"}, c.Header["Anthropic-Version"]) {
		r.fail("anthropic-version", "2023-06-01 or 2026-10-21 for this provider")
	}
	r.options(o, c)
	r.say("system", append(o.parts("system"), o.parts("instructions")...)...)
	o.each("tools", func(o object) { r.tool(o, "") })
	for _, name := range [...]string{"input", "prompt"} {
		if o.first(name) == `"` {
			r.say("user", o.parts(name)...)
		}
	}
	o.each("input", r.message)
	o.each("messages", r.message)
	r.choice(o)
	r.settle()
	if mark := o.cache(); mark != "" && r.err == nil { // of the whole prompt
		parts := r.turn.Messages[len(r.turn.Messages)-1].Parts
		parts[len(parts)-1].Cache = mark
	}
	return r.turn, r.err
}

// TakeField returns the raw value of a field that the Turn has no place for, such as "seed" or
// "text.verbosity", and marks it as carried; nil = the client has not set it.
func (t *Request) TakeField(name string) json.RawMessage {
	value := t.rest[name]
	delete(t.rest, name)
	return value
}

// CheckRemaining returns the names of the fields that nobody has taken and that change nothing which a
// client can count on, for provider.Request.Changed. If there is another one, it is the error.
func (t *Request) CheckRemaining() (dropped []string, err error) {
	rows := strings.Fields(harmless)
	for _, path := range slices.Sorted(maps.Keys(t.rest)) {
		i := slices.IndexFunc(rows, func(row string) bool {
			name, value, only := strings.Cut(row, "=")
			return strings.Contains("."+path+".", "."+name+".") && (!only || value == string(t.rest[path]))
		})
		if i < 0 {
			return nil, UnsupportedField(path)
		}
		dropped = append(dropped, strings.Split(rows[i], "=")[0])
	}
	slices.Sort(dropped)
	return slices.Compact(dropped), nil
}

// options reads what does not depend on the conversation.
func (r *reader) options(o object, c *provider.Call) {
	t := r.turn
	for _, n := range [...]int64{c.MaxOutput, o.tokens("max_tokens"), o.tokens("max_completion_tokens"), o.tokens("max_output_tokens")} {
		if n > 0 && (t.MaxOutput == 0 || n < t.MaxOutput) {
			t.MaxOutput = n
		}
	}
	t.Temperature, t.TopP, t.TopK = o.number("temperature"), o.number("top_p"), o.number("top_k")
	t.Stop = slices.DeleteFunc(append(o.texts("stop"), o.texts("stop_sequences")...), func(s string) bool { return s == "" })
	t.User = cmp.Or(o.text("safety_identifier"), o.text("user"), o.object("metadata").text("user_id"))
	config := o.object("output_config")
	r.format(o.object("response_format"))
	r.format(o.object("text").object("format"))
	r.format(config.object("format"))
	thinking := o.object("thinking")
	kind, effort := thinking.text("type"), cmp.Or(o.effort("reasoning_effort"), o.object("reasoning").effort("effort"), config.effort("effort"))
	if kind != "" || effort != "" {
		t.Reasoning = &Reasoning{Off: kind == "disabled" || effort == "none", Effort: strings.TrimPrefix(effort, "none"), Budget: thinking.tokens("budget_tokens")}
	}
}

func (r *reader) format(o object) {
	switch o.text("type") {
	case "", "text":
	case "json_object":
		r.turn.Format = &Format{}
	case "json_schema":
		in := o.inner("json_schema")
		name := in.text("name") // Messages has none, and strict formats only
		r.turn.Format = &Format{Name: name, Schema: in.take("schema"), Strict: in.is("strict") || name == ""}
	default:
		r.fail(o.at("type"), "text, json_object or json_schema")
	}
}

func (o object) effort(name string) string {
	effort := o.text(name)
	if !slices.Contains([]string{"", "none", "minimal", "low", "medium", "high", "xhigh", "max"}, effort) {
		o.fail(o.at(name), "none, minimal, low, medium, high, xhigh or max")
	}
	return effort
}

// add puts parts into the last message if that has the role, else into a new one.
func (t *Request) add(role Role, parts ...Part) {
	if n := len(t.Messages); len(parts) > 0 && (n == 0 || t.Messages[n-1].Role != role) {
		t.Messages = append(t.Messages, Message{Role: role})
	}
	if last := len(t.Messages) - 1; last >= 0 {
		t.Messages[last].Parts = append(t.Messages[last].Parts, parts...)
	}
}

// settle moves the results of calls to the place that the strictest provider wants: directly
// behind the message with the calls, in their order.
func (r *reader) settle() {
	said := r.turn.Messages
	r.turn.Messages = nil
	for _, m := range said {
		var results []Part
		for _, p := range m.Parts {
			if p.Kind != ToolResult {
				r.turn.add(m.Role, p)
			}
			if found := r.results[p.ID]; p.Kind == ToolCall && len(found) > 0 {
				found[0].Name, r.results[p.ID] = p.Name, found[1:]
				results = append(results, found[0])
			} else if p.Kind == ToolCall {
				r.fail(p.Field, "followed by its result, and there is none for the call "+p.ID)
			}
		}
		r.turn.add(User, results...)
	}
	for _, id := range slices.Sorted(maps.Keys(r.results)) {
		for _, p := range r.results[id] {
			r.fail(p.Field, "the result of a call, and there is no call "+id)
		}
	}
	if len(r.turn.Messages) == 0 {
		r.fail("messages", "a conversation with some content")
	}
}
