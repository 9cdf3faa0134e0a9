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

// jsonObject is a JSON object of the Chat Completions API: platform.openai.com/docs/api-reference/chat/create.
type jsonObject = translate.Object

// needsTranslation reports whether the client's request must be translated to a chat completion.
// That is so for the Messages API, and for the Responses API if the provider does not serve it or
// the conversation contains reasoning from another provider, which OpenAI would reject.
func needsTranslation(c *provider.Call) bool {
	if c.Endpoint == bulkhead.Responses {
		return c.Options["responses"] == "off" || nonOpenAIReasoningPattern.Match(c.Body)
	}
	return c.Endpoint == bulkhead.Messages
}

// nonOpenAIReasoningPattern matches a reasoning item that another provider produced.
var nonOpenAIReasoningPattern = regexp.MustCompile(`"encrypted_content"\s*:\s*"(?:gemini_|anthropic|unsigned)`)

// translateToChat returns the Chat Completions request for a call in another client API.
func translateToChat(c *provider.Call) (*provider.Request, error) {
	chatCall := *c
	chatCall.Endpoint = bulkhead.ChatCompletions
	body, err := translate.BuildRequest(c, "", func(t *translate.Request) (jsonObject, error) {
		chatCall.MaxOutput = t.MaxOutput
		return chatBody(&chatCall, t)
	})
	if err != nil {
		return nil, err
	}
	chatCall.Body = body.Body
	r, err := passthroughRequest(&chatCall)
	if err == nil {
		r.Changed, r.Verbatim = body.Changed, false
	}
	return r, err
}

// chatBody returns the Chat Completions body for t. passthroughRequest adds the model and the output limit.
func chatBody(c *provider.Call, t *translate.Request) (jsonObject, error) {
	o := jsonObject{
		"stream":      t.Stream,
		"temperature": t.Temperature,
		"top_p":       t.TopP,
		"top_k":       t.TopK,
		"stop":        t.Stop,
		"verbosity":   t.TakeField("text.verbosity"),
		"user":        t.User[:min(len(t.User), 64)], // truncated to OpenAI's length limit
	}
	if r := t.Reasoning; r != nil && !r.Off {
		if isReasoningModel(c.Model) || c.Options["effort"] == "on" {
			o["reasoning_effort"] = strings.Replace(r.Effort, "max", "xhigh", 1)
		} else {
			t.Changed = append(t.Changed, "reasoning")
		}
	}
	if f := t.Format; f != nil {
		o["response_format"] = jsonObject{"type": "json_object"}
		if f.Schema != nil {
			schema := jsonObject{"name": cmp.Or(f.Name, "response"), "schema": f.Schema, "strict": f.Strict}
			o["response_format"] = jsonObject{"type": "json_schema", "json_schema": schema}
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
		var tools []jsonObject
		for _, f := range t.AllowedTools() {
			function := jsonObject{"name": f.Name, "description": f.Description, "parameters": f.Schema, "strict": f.Strict}
			tools = append(tools, jsonObject{"type": "function", "function": function.OmitEmpty()})
		}
		o["tools"] = tools
	}
	o.OmitEmpty()
	if t.NoParallelCalls && len(t.Tools) > 0 {
		o["parallel_tool_calls"] = false
	}
	var err error
	o["messages"], err = chatMessages(t, c.Options["thinking_field"])
	return o, err
}

// chatMessages returns the conversation of t. The model's earlier reasoning goes into the message
// field named thinking, or is dropped if that name is empty.
func chatMessages(t *translate.Request, thinking string) (out []jsonObject, err error) {
	if len(t.System) > 0 { // joined, because many models accept only one system message
		out = append(out, jsonObject{"role": "system", "content": joinText(t.System, translate.Text)})
	}
	for _, m := range t.Messages {
		if m.Role == translate.Assistant {
			out = append(out, assistantMessage(m.Parts, thinking))
			continue
		}
		var parts []translate.Part
		for _, p := range m.Parts {
			if p.Kind != translate.ToolResult {
				parts = append(parts, p)
				continue
			}
			out = append(out, jsonObject{"role": "tool", "tool_call_id": p.ID, "content": joinText(p.Parts, translate.Text)})
			if p.Failed {
				t.Changed = append(t.Changed, "is_error")
			}
			// A tool message can hold only text, so its media moves to the following user message.
			parts = append(parts, slices.DeleteFunc(p.Parts, func(p translate.Part) bool { return p.Kind == translate.Text })...)
		}
		content := make([]jsonObject, len(parts))
		for i, p := range parts {
			if content[i] = contentPart(&p); content[i] == nil {
				return nil, translate.UnsupportedField(p.Field)
			}
		}
		// A system message inside the conversation is also sent as a user message.
		switch {
		case slices.ContainsFunc(parts, func(p translate.Part) bool { return p.Kind != translate.Text }):
			out = append(out, jsonObject{"role": "user", "content": content})
		case len(parts) > 0: // many servers accept text only as a string
			out = append(out, jsonObject{"role": "user", "content": joinText(parts, translate.Text)})
		}
	}
	return out, nil
}

// assistantMessage returns the chat message for the parts of an earlier response.
func assistantMessage(parts []translate.Part, thinking string) jsonObject {
	var calls []jsonObject
	for _, p := range parts {
		if p.Kind == translate.ToolCall {
			calls = append(calls, jsonObject{
				"id":       p.ID,
				"type":     "function",
				"function": jsonObject{"name": p.Name, "arguments": p.Arguments},
			})
		}
	}
	o := jsonObject{"role": "assistant", "tool_calls": calls, thinking: joinText(parts, translate.Thinking)}.OmitEmpty()
	delete(o, "") // drop the reasoning if no field name is configured for it
	o["content"] = joinText(parts, translate.Text)
	return o
}

// joinText returns the text of the parts of the given kind, separated by blank lines.
func joinText(parts []translate.Part, kind translate.PartKind) string {
	var texts []string
	for _, p := range parts {
		if p.Kind == kind {
			texts = append(texts, p.Text)
		}
	}
	return strings.Join(texts, "\n\n")
}

// contentPart returns p as a content part of a chat message, or nil if the API cannot express it.
func contentPart(p *translate.Part) jsonObject {
	if p.Kind == translate.Text {
		return jsonObject{"type": "text", "text": p.Text}
	}
	m := p.Media
	switch url := cmp.Or(m.URL, "data:"+m.Type+";base64,"+m.Data); {
	case m.ID != "": // the ID refers to a file at another provider
	case p.Kind == translate.Image:
		return jsonObject{"type": "image_url", "image_url": jsonObject{"url": url}}
	case m.URL != "": // only images can be passed by URL
	case p.Kind == translate.Audio:
		return jsonObject{"type": "input_audio", "input_audio": jsonObject{"data": m.Data, "format": strings.TrimPrefix(m.Type, "audio/")}}
	default:
		return jsonObject{"type": "file", "file": jsonObject{"filename": cmp.Or(m.Name, "document.pdf"), "file_data": url}}
	}
	return nil
}
