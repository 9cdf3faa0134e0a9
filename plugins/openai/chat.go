package openai

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// object is one of the API's objects: platform.openai.com/docs/api-reference/chat/create.
type object = translate.Object

// translated reports whether the provider gets a chat for what the client asks with another
// API, or in a conversation with thinking that it cannot read, since another one has done it.
func translated(c *provider.Call) bool {
	return c.Endpoint == bulkhead.Messages || c.Endpoint == bulkhead.Responses && (c.Options["responses"] == "off" || foreign.Match(c.Body))
}

// foreign finds thinking of other providers.
var foreign = regexp.MustCompile(`"encrypted_content"\s*:\s*"(?:gemini_|anthropic|unsigned)`)

// asChat returns the request for a client of another API.
func asChat(c *provider.Call) (*provider.Request, error) {
	own := *c
	own.Endpoint = bulkhead.ChatCompletions
	body, err := translate.BuildRequest(c, "", func(t *translate.Request) (object, error) {
		own.MaxOutput = t.MaxOutput
		return chat(&own, t)
	})
	if err != nil {
		return nil, err
	}
	own.Body = body.Body
	r, err := pass(&own)
	if err == nil {
		r.Changed, r.Verbatim = body.Changed, false
	}
	return r, err
}

// chat makes a chat of a Turn, without model and ceiling.
func chat(c *provider.Call, t *translate.Request) (object, error) {
	o := object{
		"stream": t.Stream, "temperature": t.Temperature, "top_p": t.TopP, "top_k": t.TopK, "stop": t.Stop, "verbosity": t.TakeField("text.verbosity"),
		"user": t.User[:min(len(t.User), 64)], // OpenAI takes no more
	}
	if r := t.Reasoning; r != nil && !r.Off {
		if reasons(c.Model) || c.Options["effort"] == "on" {
			o["reasoning_effort"] = strings.Replace(r.Effort, "max", "xhigh", 1)
		} else {
			t.Changed = append(t.Changed, "reasoning")
		}
	}
	if f := t.Format; f != nil {
		o["response_format"] = object{"type": "json_object"}
		if f.Schema != nil {
			o["response_format"] = object{"type": "json_schema", "json_schema": object{"name": cmp.Or(f.Name, "answer"), "schema": f.Schema, "strict": f.Strict}}
		}
	}
	if len(t.Tools) > 0 {
		o["tool_choice"] = "auto"
		if t.ToolChoice.Required {
			o["tool_choice"] = "required"
		}
		if t.ToolChoice.None {
			o["tool_choice"] = "none"
		}
		var tools []object
		for _, f := range t.AllowedTools() {
			function := object{"name": f.Name, "description": f.Description, "parameters": f.Schema, "strict": f.Strict}
			tools = append(tools, object{"type": "function", "function": function.OmitEmpty()})
		}
		o["tools"] = tools
	}
	o.OmitEmpty()
	if t.NoParallelCalls && len(t.Tools) > 0 {
		o["parallel_tool_calls"] = false
	}
	var err error
	o["messages"], err = messages(t, c.Options["thinking_field"])
	return o, err
}

// messages returns the conversation. Servers take back what their model thought in the field
// named thinking; "" = nowhere.
func messages(t *translate.Request, thinking string) (out []object, err error) {
	if len(t.System) > 0 { // one message: many models take no second one
		out = append(out, object{"role": "system", "content": joined(t.System, translate.Text)})
	}
	for _, m := range t.Messages {
		if m.Role == translate.Assistant {
			out = append(out, said(m.Parts, thinking))
			continue
		}
		var parts []translate.Part
		for _, p := range m.Parts {
			if p.Kind != translate.ToolResult {
				parts = append(parts, p)
				continue
			}
			if out = append(out, object{"role": "tool", "tool_call_id": p.ID, "content": joined(p.Parts, translate.Text)}); p.Failed {
				t.Changed = append(t.Changed, "is_error")
			}
			// A result has text only, so the user shows its files.
			parts = append(parts, slices.DeleteFunc(p.Parts, func(p translate.Part) bool { return p.Kind == translate.Text })...)
		}
		content := make([]object, len(parts))
		for i, p := range parts {
			if content[i] = part(&p); content[i] == nil {
				return nil, translate.UnsupportedField(p.Field)
			}
		}
		switch { // the user also gives the instructions in the middle of a conversation
		case slices.ContainsFunc(parts, func(p translate.Part) bool { return p.Kind != translate.Text }):
			out = append(out, object{"role": "user", "content": content})
		case len(parts) > 0: // many servers take text only as a string
			out = append(out, object{"role": "user", "content": joined(parts, translate.Text)})
		}
	}
	return out, nil
}

// said returns the message of what the model has said.
func said(parts []translate.Part, thinking string) object {
	var calls []object
	for _, p := range parts {
		if p.Kind == translate.ToolCall {
			calls = append(calls, object{"id": p.ID, "type": "function", "function": object{"name": p.Name, "arguments": p.Arguments}})
		}
	}
	o := object{"role": "assistant", "tool_calls": calls, thinking: joined(parts, translate.Thinking)}.OmitEmpty()
	delete(o, "") // there is no field for the thinking
	o["content"] = joined(parts, translate.Text)
	return o
}

// joined returns the texts of the parts of one kind.
func joined(parts []translate.Part, kind translate.PartKind) string {
	var texts []string
	for _, p := range parts {
		if p.Kind == kind {
			texts = append(texts, p.Text)
		}
	}
	return strings.Join(texts, "\n\n")
}

// part returns a part of a message, nil if the API has none for it.
func part(p *translate.Part) object {
	if p.Kind == translate.Text {
		return object{"type": "text", "text": p.Text}
	}
	m := p.Media
	switch url := cmp.Or(m.URL, "data:"+m.Type+";base64,"+m.Data); {
	case m.ID != "": // the file would be another provider's
	case p.Kind == translate.Image:
		return object{"type": "image_url", "image_url": object{"url": url}}
	case m.URL != "":
	case p.Kind == translate.Audio:
		return object{"type": "input_audio", "input_audio": object{"data": m.Data, "format": strings.TrimPrefix(m.Type, "audio/")}}
	default:
		return object{"type": "file", "file": object{"filename": cmp.Or(m.Name, "document.pdf"), "file_data": url}}
	}
	return nil
}
