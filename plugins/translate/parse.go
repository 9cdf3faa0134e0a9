package translate

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// droppableFields lists the fields that can be dropped without changing any behavior that a client
// can rely on. A name matches at any depth and includes the field's contents. An entry of the form
// name=value matches only that value.
const droppableFields = `
annotations caller description detail display generate_summary id index name obfuscation phase prediction
scope seed status summary user verbosity client_metadata context_management defer_loading eager_input_streaming
include max_tool_calls metadata parsed parsed_arguments prompt_cache_key prompt_cache_options
prompt_cache_retention stream_options
allowed_callers=["direct"] background=false citations=[] citations={"enabled":false} frequency_penalty=0
frequency_penalty=0.0 logit_bias={} logprobs=false logprobs=[] modalities=["text"] n=1 parallel_tool_calls=true
presence_penalty=0 presence_penalty=0.0 store=false service_tier="auto" service_tier="default"
service_tier="standard_only" speed="standard" top_logprobs=0 truncation="disabled"`

// ParseRequest parses the client's request in c. The result shares memory with c.Body, and its
// MaxOutput does not exceed c.MaxOutput. An error is a *bulkhead.Error that names the invalid field.
//
// A single parser handles all client APIs, because a field name means the same in each API that has it.
func ParseRequest(c *provider.Call) (*Request, error) {
	o := newRequestParser(c)
	r := o.parser
	if !slices.Contains([]string{"", "2023-06-01", "2026-10-21"}, c.Header["Anthropic-Version"]) {
		r.rejectField("anthropic-version", "2023-06-01 or 2026-10-21 for this provider")
	}
	r.parseOptions(o, c)
	r.addParts("system", append(o.takeParts("system"), o.takeParts("instructions")...)...)
	o.forEachObject("tools", func(o jsonObject) { r.parseTool(o, "") })
	for _, name := range [...]string{"input", "prompt"} {
		if o.peekFirstByte(name) == `"` {
			r.addParts("user", o.takeParts(name)...)
		}
	}
	o.forEachObject("input", r.parseMessage)
	o.forEachObject("messages", r.parseMessage)
	r.parseToolChoice(o)
	r.orderToolResults()
	if mark := o.takeCacheTTL(); mark != "" && r.err == nil { // a top-level cache_control covers the whole prompt
		parts := r.request.Messages[len(r.request.Messages)-1].Parts
		parts[len(parts)-1].Cache = mark
	}
	return r.request, r.err
}

// TakeField returns the raw value of a field that Request does not model, such as "seed" or
// "text.verbosity", and marks the field as handled. It returns nil if the client did not set it.
func (r *Request) TakeField(name string) json.RawMessage {
	value := r.unhandledFields[name]
	delete(r.unhandledFields, name)
	return value
}

// CheckRemaining checks the fields that neither the parser nor the adapter has taken. It returns
// the names of those that can be dropped safely, for provider.Request.Changed. Any other remaining
// field results in an UnsupportedField error.
func (r *Request) CheckRemaining() (dropped []string, err error) {
	rows := strings.Fields(droppableFields)
	for _, path := range slices.Sorted(maps.Keys(r.unhandledFields)) {
		i := slices.IndexFunc(rows, func(row string) bool {
			name, value, only := strings.Cut(row, "=")
			return strings.Contains("."+path+".", "."+name+".") && (!only || value == string(r.unhandledFields[path]))
		})
		if i < 0 {
			return nil, UnsupportedField(path)
		}
		dropped = append(dropped, strings.Split(rows[i], "=")[0])
	}
	slices.Sort(dropped)
	return slices.Compact(dropped), nil
}

// parseOptions parses the output limit, sampling options, response format and reasoning settings.
func (p *parser) parseOptions(o jsonObject, c *provider.Call) {
	request := p.request
	request.MaxOutput = max(c.MaxOutput, 0)
	for _, name := range [...]string{"max_tokens", "max_completion_tokens", "max_output_tokens"} {
		n := o.takePositiveInt(name)
		if n > 0 && (request.MaxOutput == 0 || n < request.MaxOutput) {
			request.MaxOutput = n
		}
	}
	request.Temperature = o.takeNumber("temperature")
	request.TopP = o.takeNumber("top_p")
	request.TopK = o.takeNumber("top_k")
	stops := append(o.takeStrings("stop"), o.takeStrings("stop_sequences")...)
	request.Stop = slices.DeleteFunc(stops, func(s string) bool { return s == "" })
	request.User = cmp.Or(o.takeString("safety_identifier"), o.takeString("user"), o.takeObject("metadata").takeString("user_id"))

	config := o.takeObject("output_config")
	p.parseFormat(o.takeObject("response_format"))
	p.parseFormat(o.takeObject("text").takeObject("format"))
	p.parseFormat(config.takeObject("format"))

	thinking := o.takeObject("thinking")
	kind := thinking.takeString("type")
	effort := cmp.Or(o.takeReasoningEffort("reasoning_effort"), o.takeObject("reasoning").takeReasoningEffort("effort"),
		config.takeReasoningEffort("effort"))
	if kind != "" || effort != "" {
		request.Reasoning = &Reasoning{
			Off:    kind == "disabled" || effort == "none",
			Effort: strings.TrimPrefix(effort, "none"),
			Budget: thinking.takePositiveInt("budget_tokens"),
		}
	}
}

// parseFormat parses a response format, such as OpenAI's response_format.
func (p *parser) parseFormat(o jsonObject) {
	switch o.takeString("type") {
	case "", "text":
	case "json_object":
		p.request.Format = &Format{}
	case "json_schema":
		in := o.firstNestedObjectOrSelf("json_schema")
		name := in.takeString("name") // a Messages format has no name and is always strict
		p.request.Format = &Format{Name: name, Schema: in.takeRaw("schema"), Strict: in.takeBool("strict") || name == ""}
	default:
		p.rejectField(o.fieldPath("type"), "text, json_object or json_schema")
	}
}

// takeReasoningEffort returns the reasoning effort in the named field, or "" if the field is absent.
func (o jsonObject) takeReasoningEffort(name string) string {
	effort := o.takeString(name)
	if !slices.Contains([]string{"", "none", "minimal", "low", "medium", "high", "xhigh", "max"}, effort) {
		o.rejectField(o.fieldPath(name), "none, minimal, low, medium, high, xhigh or max")
	}
	return effort
}

// appendParts appends parts to the last message if it has the given role, and to a new message otherwise.
func (r *Request) appendParts(role Role, parts ...Part) {
	if n := len(r.Messages); len(parts) > 0 && (n == 0 || r.Messages[n-1].Role != role) {
		r.Messages = append(r.Messages, Message{Role: role})
	}
	if last := len(r.Messages) - 1; last >= 0 {
		r.Messages[last].Parts = append(r.Messages[last].Parts, parts...)
	}
}

// orderToolResults moves each tool result directly behind the message that contains its call, in
// the order of the calls, as the strictest provider requires. A call without a result, or a result
// without a call, is an error.
func (p *parser) orderToolResults() {
	original := p.request.Messages
	p.request.Messages = nil
	for _, m := range original {
		var results []Part
		for _, part := range m.Parts {
			if part.Kind != ToolResult {
				p.request.appendParts(m.Role, part)
			}
			if part.Kind != ToolCall {
				continue
			}
			found := p.toolResultsByID[part.ID]
			if len(found) == 0 {
				p.rejectField(part.Field, "followed by its result, and there is none for the call "+part.ID)
				continue
			}
			found[0].Name = part.Name
			results = append(results, found[0])
			p.toolResultsByID[part.ID] = found[1:]
		}
		p.request.appendParts(User, results...)
	}

	for _, id := range slices.Sorted(maps.Keys(p.toolResultsByID)) {
		for _, part := range p.toolResultsByID[id] {
			p.rejectField(part.Field, "the result of a call, and there is no call "+id)
		}
	}
	if len(p.request.Messages) == 0 {
		p.rejectField("messages", "a conversation with some content")
	}
}
