package translate

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"
)

// message reads a message, or an item of the Responses API that stands between messages.
func (r *reader) message(o object) {
	role := o.text("role")
	switch role {
	case "":
		r.say(role, o.part(o.text("type")))
	case "tool":
		r.say(role, o.part("tool_result"))
	case "user", "assistant", "system", "developer":
		o.take("type")
		parts := append([]Part{{Kind: Thinking, Text: o.text("reasoning_content") + o.text("reasoning"), Field: o.path}}, o.parts("content")...)
		parts = append(parts, o.parts("refusal")...)
		o.each("tool_calls", func(o object) { parts = append(parts, o.part("tool_use")) })
		if mark := o.cache(); mark != "" { // of the whole message: opencode, OpenRouter
			parts[len(parts)-1].Cache = mark
		}
		r.say(role, parts...)
	default:
		r.fail(o.at("role"), "user, assistant, system, developer or tool")
	}
}

// say adds parts to the conversation. The kind of some tells who speaks.
func (r *reader) say(role string, parts ...Part) {
	for _, p := range parts {
		system := role == "system" || role == "developer"
		switch {
		case p.empty():
		case p.Kind == Thinking || p.Kind == ToolCall || p.Kind != ToolResult && role == "assistant":
			r.turn.add(Assistant, p)
		case p.Kind == ToolResult:
			r.results[p.ID] = append(r.results[p.ID], p)
			r.turn.add(User, p) // it ends the Assistant's message
		case !system:
			r.turn.add(User, p)
		case p.Kind != Text:
			r.fail(p.Field, "a text")
		case len(r.turn.Messages) == 0:
			r.turn.System = append(r.turn.System, p)
		default:
			r.turn.add(System, p)
		}
	}
}

func (p Part) empty() bool {
	return (p.Kind == Text || p.Kind == Thinking) && p.Text == "" && p.Signature == ""
}

// parts returns the content in a field: a text or a list.
func (o object) parts(name string) (parts []Part) {
	if o.first(name) == `"` {
		parts = append(parts, Part{Text: o.text(name), Field: o.at(name)})
	}
	o.each(name, func(o object) { parts = append(parts, o.part(o.text("type"))) })
	return slices.DeleteFunc(parts, Part.empty)
}

func (o object) part(kind string) Part {
	o.take("type")
	p := Part{Field: o.path, Cache: o.cache()}
	switch kind {
	case "text", "input_text", "output_text", "summary_text", "reasoning_text", "refusal", "tool_reference":
		p.Text = o.text("text") + o.text("refusal") + o.text("tool_name")
		o.take("citations") // of an earlier answer
	case "image", "image_url", "input_image":
		p.Kind, p.Media = Image, o.media()
	case "document", "file", "input_file":
		p.Kind, p.Media = Document, o.media()
	case "input_audio":
		p.Kind, p.Media = Audio, o.media()
	case "thinking", "redacted_thinking":
		p.Kind, p.Text, p.Signature = Thinking, o.text("thinking"), o.text("signature")+o.text("data")
	case "reasoning":
		p.Kind, p.Signature = Thinking, o.text("encrypted_content")
		for i, t := range append(o.parts("summary"), o.parts("content")...) {
			p.Text += strings.Repeat("\n\n", min(i, 1)) + t.Text
		}
	case "tool_use", "function_call", "custom_tool_call":
		in := o.inner("function", "custom")
		p.Kind, p.ID, p.Name, p.Arguments = ToolCall, cmp.Or(o.text("call_id"), o.text("id")), in.named(), in.arguments()
	case "tool_result", "function_call_output", "custom_tool_call_output":
		p.Kind, p.ID, p.Failed = ToolResult, cmp.Or(o.text("tool_use_id"), o.text("tool_call_id"), o.text("call_id")), o.is("is_error")
		p.Parts = append(o.parts("content"), o.parts("output")...)
	case "item_reference": // of clients that are not told store: false
		if p.Kind = Thinking; !strings.HasPrefix(o.text("id"), "rs_") {
			o.fail(o.path, "the item itself, since this provider stores none: set store to false")
		}
		o.turn.Changed = append(o.turn.Changed, o.path) // without the thinking
	default:
		o.fail(o.at("type"), "a kind that this provider knows, not "+kind)
	}
	return p
}

// arguments returns the arguments of a call: a JSON object. For a custom tool see custom.
func (o object) arguments() string {
	if o.first("input") == `"` {
		return `{"input":` + string(o.take("input")) + `}`
	}
	all := cmp.Or(strings.TrimPrefix(strings.TrimSpace(o.text("arguments")), "null"), string(o.take("input")), "{}")
	if all[0] != '{' || !json.Valid([]byte(all)) {
		o.fail(o.at("arguments"), "a JSON object")
	}
	return all
}

// cache reads the mark that the prompt up to here shall be cached.
func (o object) cache() string {
	if mark := o.object("cache_control"); mark.text("type") != "" {
		return cmp.Or(mark.text("ttl"), "5m")
	}
	return ""
}

// media reads a picture, a document or sound.
func (o object) media() *Media {
	in := o.inner("source", "image_url", "file", "input_audio")
	m := &Media{Type: in.text("media_type"), Data: in.text("data"), ID: in.text("file_id"), Name: in.text("filename") + o.text("title")}
	switch format := in.text("format"); {
	case format != "":
		m.Type = "audio/" + format
	case in.text("type") == "text":
		m.Data = base64.StdEncoding.EncodeToString([]byte(m.Data))
	}
	for _, name := range [...]string{"url", "image_url", "file_url", "file_data"} {
		address := in.text(name)
		head, data, inline := strings.Cut(address, ";base64,")
		switch {
		case address == "":
		case strings.HasPrefix(address, "http://") || strings.HasPrefix(address, "https://"):
			m.URL = address
		case inline:
			m.Type, m.Data = strings.TrimPrefix(head, "data:"), data
		default:
			o.fail(in.at(name), "an http address or a data URL in base64")
		}
	}
	if m.Data == "" && m.URL == "" && m.ID == "" {
		o.fail(o.path, "content with data, an address or the id of a file")
	}
	return m
}

// tool reads a tool, or those of a namespace.
func (r *reader) tool(o object, namespace string) {
	kind, in := o.text("type"), o.inner("function", "custom")
	if !slices.Contains([]string{"", "function", "custom", "namespace"}, kind) {
		r.fail(o.at("type"), "function for this provider, not "+kind)
	}
	t := Tool{Name: within(namespace, in.named()), Description: in.text("description"), Cache: o.cache(), Strict: in.is("strict"), Schema: in.take("parameters")}
	if kind == "namespace" {
		r.say("system", Part{Text: "The tools " + within(t.Name, "*") + ": " + t.Description, Field: o.path})
		o.each("tools", func(o object) { r.tool(o, t.Name) })
		return
	}
	if t.Schema == nil {
		t.Schema = in.take("input_schema")
	}
	if t.Schema == nil && kind == "custom" {
		in.custom(&t)
	}
	r.turn.Tools = append(r.turn.Tools, t)
}

// custom makes t, which takes a text, a plain tool: the text is the argument input. A grammar
// that it must follow becomes a part of the description.
func (o object) custom(t *Tool) {
	t.Schema = []byte(`{"type":"object","properties":{"input":{"type":"string"}},"required":["input"],"additionalProperties":false}`)
	format := o.object("format")
	format.take("type")
	grammar := format.inner("grammar")
	if definition := grammar.text("definition"); definition != "" {
		t.Description += "\n\nThe input follows this grammar (" + grammar.text("syntax") + "):\n" + definition
	}
}

// named returns the name of the tool that o describes, calls or means.
func (o object) named() string {
	o.take("type")
	in := o.inner("function", "custom")
	name := within(in.text("namespace"), in.text("name"))
	if name == "" {
		o.fail(in.at("name"), "the name of a tool")
	}
	return name
}

// inNamespace stands between the names of a namespace and of a tool in it; all providers take it.
const inNamespace = "__-__"

// within returns a name for a tool in a namespace, "" = none.
func within(namespace, name string) string {
	return strings.TrimPrefix(namespace+inNamespace+name, inNamespace)
}

func (r *reader) choice(o object) {
	c, choice := &r.turn.ToolChoice, o.inner("tool_choice")
	kind := o.text("tool_choice") + choice.text("type")
	r.turn.NoParallelCalls = o.first("parallel_tool_calls") == "f" && !o.is("parallel_tool_calls") || choice.is("disable_parallel_tool_use")
	if kind == "allowed_tools" {
		allowed := choice.inner("allowed_tools")
		kind = allowed.text("mode")
		allowed.each("tools", func(o object) { c.Only = append(c.Only, o.named()) })
	}
	switch kind {
	case "function", "custom", "tool":
		c.Required, c.Only = true, []string{choice.named()}
	case "any", "required":
		c.Required = true
	case "", "auto", "none":
		c.None = kind == "none"
	default:
		r.fail("tool_choice", "a choice of functions for this provider, not "+kind)
	}
}
