package anthropic

import (
	"cmp"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// object is one of the API's objects: platform.claude.com/docs/en/api/messages.
type object = translate.Object

// Signatures of thinking go to clients with one of these in front. Those of other providers
// have none and are left out: Anthropic refuses them.
const (
	signed = "anthropic_"
	hidden = "anthropic-hidden_" // the whole of a redacted_thinking
)

// usualMax is the ceiling of output tokens for requests that have none; the API wants one.
const usualMax = 16 << 10

// generation returns the version of a Claude model, such as 407 of claude-opus-4-7-20260416 and
// 305 of claude-3-5-haiku; 0 = another model.
func generation(model string) int {
	_, name, _ := strings.Cut(model, "claude")
	numbers := append(strings.FieldsFunc(name, func(r rune) bool { return r < '0' || r > '9' }), "0", "0")
	major, _ := strconv.Atoi(numbers[0])
	minor, _ := strconv.Atoi(numbers[1])
	if minor > 99 { // a date
		minor = 0
	}
	return 100*major + minor
}

// writer writes requests to a model of its generation.
type writer int

func (w writer) request(t *translate.Request) (object, error) {
	o := object{
		"model": "set by pass", "max_tokens": cmp.Or(t.MaxOutput, usualMax), "stream": t.Stream,
		"stop_sequences": t.Stop, "metadata": object{"user_id": t.User}.OmitEmpty(),
	}
	sampled := false // otherwise than by default, which is 1
	for name, value := range map[string]json.Number{"temperature": t.Temperature, "top_p": t.TopP, "top_k": t.TopK} {
		o[name] = value
		n, _ := value.Float64()
		sampled = sampled || value != "" && n != 1
		if n > 1 && name != "top_k" || sampled && w >= 407 { // newer models take only the default
			return nil, translate.UnsupportedField(name)
		}
	}
	if slices.ContainsFunc(t.Stop, func(s string) bool { return strings.TrimSpace(s) == "" }) {
		return nil, translate.UnsupportedField("stop")
	}
	output := object{}
	if r := t.Reasoning; r != nil && !r.Off {
		if w < 406 || t.ToolChoice.Required || sampled { // older models think by a budget, and none before a call that it must make, or when sampled so
			t.Changed = append(t.Changed, "reasoning")
		} else {
			output["effort"], o["thinking"] = strings.Replace(r.Effort, "minimal", "low", 1), object{"type": "adaptive", "display": "summarized"}
		}
	}
	if t.Format != nil {
		if t.Format.Schema == nil {
			return nil, translate.UnsupportedField("response_format")
		}
		output["format"] = object{"type": "json_schema", "schema": t.Format.Schema}
	}
	o["output_config"] = output.OmitEmpty()
	if t.TakeField("prompt_cache_key") != nil {
		o["cache_control"] = object{"type": "ephemeral"}
	}
	tools(t, o)
	var err error
	if o["system"], err = blocks(t.System); err != nil {
		return nil, err
	}
	o["messages"], err = messages(t)
	return o.OmitEmpty(), err
}

func messages(t *translate.Request) (out []object, err error) {
	for _, m := range t.Messages {
		role := "user" // also of instructions in the middle of a conversation
		if m.Role == translate.Assistant {
			role = "assistant"
		}
		said, err := blocks(m.Parts)
		if err != nil {
			return nil, err
		}
		if len(said) > 0 {
			out = append(out, object{"role": role, "content": said})
		}
	}
	return out, nil
}

func blocks(parts []translate.Part) (out []object, err error) {
	for _, p := range parts {
		var b object
		switch p.Kind {
		case translate.Text:
			if strings.TrimSpace(p.Text) == "" {
				continue // the API refuses it
			}
			b = object{"type": "text", "text": p.Text}
		case translate.Thinking:
			if data, ok := strings.CutPrefix(p.Signature, hidden); ok {
				b = object{"type": "redacted_thinking", "data": data}
			} else if signature, ok := strings.CutPrefix(p.Signature, signed); ok {
				b = object{"type": "thinking", "thinking": p.Text, "signature": signature}
			} else {
				continue
			}
		case translate.ToolCall:
			b = object{"type": "tool_use", "id": safe(p.ID), "name": safe(p.Name), "input": json.RawMessage(p.Arguments)}
		case translate.ToolResult:
			content, err := blocks(p.Parts)
			if err != nil {
				return nil, err
			}
			b = object{"type": "tool_result", "tool_use_id": safe(p.ID), "content": content}.OmitEmpty()
		default:
			kind, source := "document", object{"type": "base64", "media_type": cmp.Or(p.Media.Type, "application/pdf"), "data": p.Media.Data}
			if p.Kind == translate.Image {
				kind = "image"
			}
			if p.Media.URL != "" {
				source = object{"type": "url", "url": p.Media.URL}
			}
			if p.Kind == translate.Audio || p.Media.ID != "" { // the file would be another provider's
				return nil, translate.UnsupportedField(p.Field)
			}
			b = object{"type": kind, "source": source}
		}
		out = append(out, marked(b, p.Cache))
	}
	return out, nil
}

// marked asks to cache the prompt up to the block, if ttl is set.
func marked(block object, ttl string) object {
	if ttl != "" {
		block["cache_control"] = object{"type": "ephemeral", "ttl": ttl}
	}
	return block
}

// tools sets the tools, and whether the model may or must call them.
func tools(t *translate.Request, o object) {
	choice := object{"type": "auto", "disable_parallel_tool_use": t.NoParallelCalls}
	switch {
	case t.ToolChoice.None || len(t.Tools) == 0:
		choice = object{"type": "none"}
	case t.ToolChoice.Required:
		choice["type"] = "any"
	}
	if len(t.Tools) == 0 && slices.ContainsFunc(t.Messages, func(m translate.Message) bool { return m.Parts[0].Kind == translate.ToolResult }) {
		t.Tools = []translate.Tool{{Name: "none"}} // a conversation with calls needs one
	}
	var list []object
	for _, f := range t.AllowedTools() {
		tool := object{"name": safe(f.Name), "description": f.Description, "strict": f.Strict}.OmitEmpty()
		if tool["input_schema"] = f.Schema; f.Schema == nil {
			tool["input_schema"] = object{"type": "object"}
		}
		list = append(list, marked(tool, f.Cache))
	}
	if list != nil {
		o["tools"], o["tool_choice"] = list, choice.OmitEmpty()
	}
}

// The API takes letters, digits, "-" and "_" in names and ids. safe writes others, as in an
// URL, with escape instead of a percent sign; original takes that back.
const escape = "_0x"

func safe(name string) string {
	return strings.NewReplacer(escape, escape+"5F0x", "%", escape, ".", escape+"2E", "~", escape+"7E", "+", escape+"20").Replace(url.QueryEscape(name))
}

func original(name string) string {
	if own, err := url.QueryUnescape(strings.ReplaceAll(name, escape, "%")); err == nil {
		return own
	}
	return name
}
