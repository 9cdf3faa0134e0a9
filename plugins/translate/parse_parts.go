package translate

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"
)

// parseMessage parses a message, or an input item of the Responses API that has no role.
func (p *parser) parseMessage(o jsonObject) {
	role := o.takeString("role")
	switch role {
	case "":
		p.addParts(role, o.parsePart(o.takeString("type")))
	case "tool":
		p.addParts(role, o.parsePart("tool_result"))
	case "user", "assistant", "system", "developer":
		o.takeRaw("type")
		thinking := Part{Kind: Thinking, Text: o.takeString("reasoning_content") + o.takeString("reasoning"), Field: o.path}
		parts := append([]Part{thinking}, o.takeParts("content")...)
		parts = append(parts, o.takeParts("refusal")...)
		o.forEachObject("tool_calls", func(o jsonObject) { parts = append(parts, o.parsePart("tool_use")) })
		if mark := o.takeCacheTTL(); mark != "" { // opencode and OpenRouter put cache_control on the message
			parts[len(parts)-1].Cache = mark
		}
		p.addParts(role, parts...)
	default:
		p.rejectField(o.fieldPath("role"), "user, assistant, system, developer or tool")
	}
}

// addParts appends the non-empty parts to the conversation under the given role. Thinking and tool
// calls always belong to the assistant, and tool results to the user.
func (p *parser) addParts(role string, parts ...Part) {
	system := role == "system" || role == "developer"
	for _, part := range parts {
		switch {
		case part.isEmpty():
		case part.Kind == ToolResult:
			p.toolResultsByID[part.ID] = append(p.toolResultsByID[part.ID], part)
			p.request.appendParts(User, part) // orderToolResults later moves this tool result behind its call
		case part.Kind == Thinking || part.Kind == ToolCall || role == "assistant":
			p.request.appendParts(Assistant, part)
		case !system:
			p.request.appendParts(User, part)
		case part.Kind != Text:
			p.rejectField(part.Field, "a text")
		case len(p.request.Messages) == 0:
			p.request.System = append(p.request.System, part)
		default:
			p.request.appendParts(System, part)
		}
	}
}

// isEmpty reports whether p is a text or thinking part without content.
func (p Part) isEmpty() bool {
	return (p.Kind == Text || p.Kind == Thinking) && p.Text == "" && p.Signature == ""
}

// takeParts returns the non-empty content parts in the named field, which may be a string or an array.
func (o jsonObject) takeParts(name string) (parts []Part) {
	if o.peekFirstByte(name) == `"` {
		parts = append(parts, Part{Text: o.takeString(name), Field: o.fieldPath(name)})
	}
	o.forEachObject(name, func(o jsonObject) { parts = append(parts, o.parsePart(o.takeString("type"))) })
	return slices.DeleteFunc(parts, Part.isEmpty)
}

// parsePart parses o as a content part with the given "type" value.
func (o jsonObject) parsePart(kind string) Part {
	o.takeRaw("type")
	p := Part{Field: o.path, Cache: o.takeCacheTTL()}
	switch kind {
	case "text", "input_text", "output_text", "summary_text", "reasoning_text", "refusal", "tool_reference":
		p.Text = o.takeString("text") + o.takeString("refusal") + o.takeString("tool_name")
		o.takeRaw("citations") // discard citations, which only annotate an earlier response
	case "image", "image_url", "input_image":
		p.Kind, p.Media = Image, o.parseMedia()
	case "document", "file", "input_file":
		p.Kind, p.Media = Document, o.parseMedia()
	case "input_audio":
		p.Kind, p.Media = Audio, o.parseMedia()
	case "thinking", "redacted_thinking":
		p.Kind = Thinking
		p.Text = o.takeString("thinking")
		p.Signature = o.takeString("signature") + o.takeString("data")
	case "reasoning":
		p.Kind, p.Signature = Thinking, o.takeString("encrypted_content")
		var texts []string
		for _, t := range append(o.takeParts("summary"), o.takeParts("content")...) {
			texts = append(texts, t.Text)
		}
		p.Text = strings.Join(texts, "\n\n")
	case "tool_use", "function_call", "custom_tool_call":
		in := o.firstNestedObjectOrSelf("function", "custom")
		p.Kind = ToolCall
		p.ID = cmp.Or(o.takeString("call_id"), o.takeString("id"))
		p.Name = in.takeToolName()
		p.Arguments = in.takeArguments()
	case "tool_result", "function_call_output", "custom_tool_call_output":
		p.Kind = ToolResult
		p.ID = cmp.Or(o.takeString("tool_use_id"), o.takeString("tool_call_id"), o.takeString("call_id"))
		p.Failed = o.takeBool("is_error")
		p.Parts = append(o.takeParts("content"), o.takeParts("output")...)
	case "item_reference":
		// Clients of the Responses API refer to earlier items by ID unless they set store to false. A reference
		// to a reasoning item can be dropped; any other would lose content.
		p.Kind = Thinking
		if !strings.HasPrefix(o.takeString("id"), "rs_") {
			o.rejectField(o.path, "the item itself, since this provider stores none: set store to false")
		}
		o.request.Changed = append(o.request.Changed, o.path)
	default:
		o.rejectField(o.fieldPath("type"), "a kind that this provider knows, not "+kind)
	}
	return p
}

// takeArguments returns the arguments of a tool call as a JSON object. The free-form input of a
// custom tool becomes the argument "input"; see convertCustomTool.
func (o jsonObject) takeArguments() string {
	if o.peekFirstByte("input") == `"` {
		return `{"input":` + string(o.takeRaw("input")) + `}`
	}
	all := cmp.Or(strings.TrimPrefix(strings.TrimSpace(o.takeString("arguments")), "null"), string(o.takeRaw("input")), "{}")
	if all[0] != '{' || !json.Valid([]byte(all)) {
		o.rejectField(o.fieldPath("arguments"), "a JSON object")
	}
	return all
}

// takeCacheTTL returns the time to live of the object's cache_control, or "" if it has none.
func (o jsonObject) takeCacheTTL() string {
	if mark := o.takeObject("cache_control"); mark.takeString("type") != "" {
		return cmp.Or(mark.takeString("ttl"), "5m")
	}
	return ""
}

// parseMedia parses o as an image, document or audio part.
func (o jsonObject) parseMedia() *Media {
	in := o.firstNestedObjectOrSelf("source", "image_url", "file", "input_audio")
	m := &Media{
		Type: in.takeString("media_type"),
		Data: in.takeString("data"),
		ID:   in.takeString("file_id"),
		Name: in.takeString("filename") + o.takeString("title"),
	}
	switch format := in.takeString("format"); {
	case format != "":
		m.Type = "audio/" + format
	case in.takeString("type") == "text":
		m.Data = base64.StdEncoding.EncodeToString([]byte(m.Data))
	}
	for _, name := range [...]string{"url", "image_url", "file_url", "file_data"} {
		address := in.takeString(name)
		head, data, inline := strings.Cut(address, ";base64,")
		switch {
		case address == "":
		case strings.HasPrefix(address, "http://") || strings.HasPrefix(address, "https://"):
			m.URL = address
		case inline:
			m.Type, m.Data = strings.TrimPrefix(head, "data:"), data
		default:
			o.rejectField(in.fieldPath(name), "an http address or a data URL in base64")
		}
	}
	if m.Data == "" && m.URL == "" && m.ID == "" {
		o.rejectField(o.path, "content with data, an address or the id of a file")
	}
	return m
}

// parseTool parses a tool definition. For a namespace it parses each tool in it.
func (p *parser) parseTool(o jsonObject, namespace string) {
	kind, in := o.takeString("type"), o.firstNestedObjectOrSelf("function", "custom")
	if !slices.Contains([]string{"", "function", "custom", "namespace"}, kind) {
		p.rejectField(o.fieldPath("type"), "function for this provider, not "+kind)
	}
	t := Tool{
		Name:        qualifyToolName(namespace, in.takeToolName()),
		Description: in.takeString("description"),
		Cache:       o.takeCacheTTL(),
		Strict:      in.takeBool("strict"),
		Schema:      in.takeRaw("parameters"),
	}
	if kind == "namespace" {
		p.addParts("system", Part{Text: "The tools " + qualifyToolName(t.Name, "*") + ": " + t.Description, Field: o.path})
		o.forEachObject("tools", func(o jsonObject) { p.parseTool(o, t.Name) })
		return
	}
	if t.Schema == nil {
		t.Schema = in.takeRaw("input_schema")
	}
	if t.Schema == nil && kind == "custom" {
		in.convertCustomTool(&t)
	}
	p.request.Tools = append(p.request.Tools, t)
}

// convertCustomTool turns t, a custom tool with free-form text input, into a function with the
// single argument "input". If the input must follow a grammar, that is added to the description.
func (o jsonObject) convertCustomTool(t *Tool) {
	t.Schema = []byte(`{"type":"object","properties":{"input":{"type":"string"}},"required":["input"],"additionalProperties":false}`)
	format := o.takeObject("format")
	format.takeRaw("type")
	grammar := format.firstNestedObjectOrSelf("grammar")
	if definition := grammar.takeString("definition"); definition != "" {
		t.Description += "\n\nThe input follows this grammar (" + grammar.takeString("syntax") + "):\n" + definition
	}
}

// takeToolName returns the namespace-qualified tool name of a tool definition, call or choice.
func (o jsonObject) takeToolName() string {
	o.takeRaw("type")
	in := o.firstNestedObjectOrSelf("function", "custom")
	name := qualifyToolName(in.takeString("namespace"), in.takeString("name"))
	if name == "" {
		o.rejectField(in.fieldPath("name"), "the name of a tool")
	}
	return name
}

// namespaceSeparator joins a namespace and a tool name. Every provider accepts its characters in
// a tool name.
const namespaceSeparator = "__-__"

// qualifyToolName returns name prefixed with namespace, or name alone if namespace is empty.
func qualifyToolName(namespace, name string) string {
	return strings.TrimPrefix(namespace+namespaceSeparator+name, namespaceSeparator)
}

// parseToolChoice parses tool_choice and parallel_tool_calls.
func (p *parser) parseToolChoice(o jsonObject) {
	c, choice := &p.request.ToolChoice, o.firstNestedObjectOrSelf("tool_choice")
	kind := o.takeString("tool_choice") + choice.takeString("type")

	// Take parallel_tool_calls only if it is false. True is the default and is reported as dropped.
	disabledByOpenAIField := o.peekFirstByte("parallel_tool_calls") == "f" && !o.takeBool("parallel_tool_calls")
	p.request.NoParallelCalls = disabledByOpenAIField || choice.takeBool("disable_parallel_tool_use")

	if kind == "allowed_tools" {
		allowed := choice.firstNestedObjectOrSelf("allowed_tools")
		kind = allowed.takeString("mode")
		allowed.forEachObject("tools", func(o jsonObject) { c.Only = append(c.Only, o.takeToolName()) })
	}
	switch kind {
	case "function", "custom", "tool":
		c.Required, c.Only = true, []string{choice.takeToolName()}
	case "any", "required":
		c.Required = true
	case "", "auto", "none":
		c.None = kind == "none"
	default:
		p.rejectField("tool_choice", "a choice of functions for this provider, not "+kind)
	}
}
