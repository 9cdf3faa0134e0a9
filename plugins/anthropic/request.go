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

// jsonObject is a JSON object of the Messages API: platform.claude.com/docs/en/api/messages.
type jsonObject = translate.Object

// A thinking signature that goes to a client of another API gets one of these prefixes. When the
// client sends it back, thinking without such a prefix is dropped, because Anthropic would reject it.
const (
	thinkingSignaturePrefix = "anthropic_"
	redactedThinkingPrefix  = "anthropic-hidden_" // followed by the data of a redacted_thinking block
)

// defaultMaxTokens is sent if the request has no output limit, because the API requires max_tokens.
const defaultMaxTokens = 16 << 10

// The first Claude versions for which Anthropic's API behaves differently, written as 100*major+minor.
const (
	firstVersionWithAdaptiveThinking     = 406
	firstVersionRejectingSamplingOptions = 407 // rejects a temperature, top_p or top_k other than the default
)

// modelVersion returns 100*major+minor of a Claude model, such as 407 for claude-opus-4-7-20260416
// and 305 for claude-3-5-haiku. It returns 0 for any other model.
func modelVersion(model string) int {
	_, name, _ := strings.Cut(model, "claude")
	numbers := append(strings.FieldsFunc(name, func(r rune) bool { return r < '0' || r > '9' }), "0", "0")
	major, _ := strconv.Atoi(numbers[0])
	minor, _ := strconv.Atoi(numbers[1])
	if minor > 99 { // a date, not a minor version
		minor = 0
	}
	return 100*major + minor
}

// requestBuilder builds requests of Anthropic's Messages API for one Claude model. Its integer value is
// the model's version as modelVersion returns it, such as 407 for version 4.7.
type requestBuilder int

// build returns the Messages body for t.
func (version requestBuilder) build(t *translate.Request) (jsonObject, error) {
	o := jsonObject{
		"model":          "placeholder", // finishRequest writes the real model name here
		"max_tokens":     cmp.Or(t.MaxOutput, defaultMaxTokens),
		"stream":         t.Stream,
		"stop_sequences": t.Stop,
		"metadata":       jsonObject{"user_id": t.User}.OmitEmpty(),
	}

	customSampling := false
	for name, value := range map[string]json.Number{"temperature": t.Temperature, "top_p": t.TopP, "top_k": t.TopK} {
		o[name] = value
		n, _ := value.Float64()
		if value != "" && n != 1 {
			customSampling = true
		}
		outOfRange := n > 1 && name != "top_k"
		rejectedByModel := customSampling && version >= firstVersionRejectingSamplingOptions
		if outOfRange || rejectedByModel {
			return nil, translate.UnsupportedField(name)
		}
	}
	if slices.ContainsFunc(t.Stop, func(s string) bool { return strings.TrimSpace(s) == "" }) {
		return nil, translate.UnsupportedField("stop")
	}

	output := jsonObject{}
	if r := t.Reasoning; r != nil && !r.Off {
		// Older models need a token budget instead of an effort, and no model can combine thinking
		// with a forced tool call or custom sampling.
		if version < firstVersionWithAdaptiveThinking || t.ToolChoice.Required || customSampling {
			t.Changed = append(t.Changed, "reasoning")
		} else {
			output["effort"] = strings.Replace(r.Effort, "minimal", "low", 1)
			o["thinking"] = jsonObject{"type": "adaptive", "display": "summarized"}
		}
	}
	if t.Format != nil {
		if t.Format.Schema == nil {
			return nil, translate.UnsupportedField("response_format")
		}
		output["format"] = jsonObject{"type": "json_schema", "schema": t.Format.Schema}
	}
	o["output_config"] = output.OmitEmpty()

	if t.TakeField("prompt_cache_key") != nil {
		o["cache_control"] = jsonObject{"type": "ephemeral"}
	}
	setTools(t, o)
	var err error
	if o["system"], err = buildBlocks(t.System); err != nil {
		return nil, err
	}
	o["messages"], err = buildMessages(t)
	return o.OmitEmpty(), err
}

// buildMessages returns the conversation of t, without the messages that end up empty.
func buildMessages(t *translate.Request) (out []jsonObject, err error) {
	for _, m := range t.Messages {
		role := "user" // a system message in the middle of a conversation is also sent as "user"
		if m.Role == translate.Assistant {
			role = "assistant"
		}
		blocks, err := buildBlocks(m.Parts)
		if err != nil {
			return nil, err
		}
		if len(blocks) > 0 {
			out = append(out, jsonObject{"role": role, "content": blocks})
		}
	}
	return out, nil
}

// buildBlocks converts parts to content blocks.
func buildBlocks(parts []translate.Part) (out []jsonObject, err error) {
	for _, p := range parts {
		var b jsonObject
		switch p.Kind {
		case translate.Text:
			if strings.TrimSpace(p.Text) == "" {
				continue // the API rejects blank text
			}
			b = jsonObject{"type": "text", "text": p.Text}
		case translate.Thinking:
			if data, ok := strings.CutPrefix(p.Signature, redactedThinkingPrefix); ok {
				b = jsonObject{"type": "redacted_thinking", "data": data}
			} else if signature, ok := strings.CutPrefix(p.Signature, thinkingSignaturePrefix); ok {
				b = jsonObject{"type": "thinking", "thinking": p.Text, "signature": signature}
			} else {
				continue
			}
		case translate.ToolCall:
			b = jsonObject{
				"type":  "tool_use",
				"id":    escapeToolNameOrID(p.ID),
				"name":  escapeToolNameOrID(p.Name),
				"input": json.RawMessage(p.Arguments),
			}
		case translate.ToolResult:
			content, err := buildBlocks(p.Parts)
			if err != nil {
				return nil, err
			}
			b = jsonObject{"type": "tool_result", "tool_use_id": escapeToolNameOrID(p.ID), "content": content}.OmitEmpty()
		default:
			if b = mediaBlock(p); b == nil {
				return nil, translate.UnsupportedField(p.Field)
			}
		}
		out = append(out, withCacheControl(b, p.Cache))
	}
	return out, nil
}

// mediaBlock returns the image or document block for p. It returns nil for audio, and for a file ID,
// which would refer to a file at another provider.
func mediaBlock(p translate.Part) jsonObject {
	if p.Kind == translate.Audio || p.Media.ID != "" {
		return nil
	}
	kind := "document"
	if p.Kind == translate.Image {
		kind = "image"
	}
	source := jsonObject{"type": "base64", "media_type": cmp.Or(p.Media.Type, "application/pdf"), "data": p.Media.Data}
	if p.Media.URL != "" {
		source = jsonObject{"type": "url", "url": p.Media.URL}
	}
	return jsonObject{"type": kind, "source": source}
}

// withCacheControl adds a cache breakpoint to block, unless ttl is empty, and returns block.
func withCacheControl(block jsonObject, ttl string) jsonObject {
	if ttl != "" {
		block["cache_control"] = jsonObject{"type": "ephemeral", "ttl": ttl}
	}
	return block
}

// setTools sets the fields tools and tool_choice of the request body o.
func setTools(t *translate.Request, o jsonObject) {
	choice := jsonObject{"type": "auto", "disable_parallel_tool_use": t.NoParallelCalls}
	switch {
	case t.ToolChoice.None || len(t.Tools) == 0:
		choice = jsonObject{"type": "none"}
	case t.ToolChoice.Required:
		choice["type"] = "any"
	}
	hasToolResult := func(m translate.Message) bool { return m.Parts[0].Kind == translate.ToolResult }
	if len(t.Tools) == 0 && slices.ContainsFunc(t.Messages, hasToolResult) {
		t.Tools = []translate.Tool{{Name: "none"}} // the API requires a tool if the conversation has tool calls
	}
	var list []jsonObject
	for _, f := range t.AllowedTools() {
		tool := jsonObject{"name": escapeToolNameOrID(f.Name), "description": f.Description, "strict": f.Strict}.OmitEmpty()
		tool["input_schema"] = f.Schema
		if f.Schema == nil {
			tool["input_schema"] = jsonObject{"type": "object"}
		}
		list = append(list, withCacheControl(tool, f.Cache))
	}
	if list != nil {
		o["tools"], o["tool_choice"] = list, choice.OmitEmpty()
	}
}

// toolNameEscapePrefix replaces the percent sign when a tool name or call ID is percent-encoded, because
// Anthropic's API does not allow that character in them.
const toolNameEscapePrefix = "_0x"

// escapeToolNameOrID encodes a tool name or call ID with only letters, digits, "-" and "_", which are the
// characters that the API accepts.
func escapeToolNameOrID(name string) string {
	replacer := strings.NewReplacer(
		toolNameEscapePrefix, toolNameEscapePrefix+"5F0x",
		"%", toolNameEscapePrefix,
		".", toolNameEscapePrefix+"2E",
		"~", toolNameEscapePrefix+"7E",
		"+", toolNameEscapePrefix+"20",
	)
	return replacer.Replace(url.QueryEscape(name))
}

// unescapeToolNameOrID is the inverse of escapeToolNameOrID.
func unescapeToolNameOrID(name string) string {
	if decoded, err := url.QueryUnescape(strings.ReplaceAll(name, toolNameEscapePrefix, "%")); err == nil {
		return decoded
	}
	return name
}
