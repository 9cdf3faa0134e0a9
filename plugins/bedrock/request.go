package bedrock

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// object is a JSON object of the Converse API:
// docs.aws.amazon.com/bedrock/latest/APIReference/API_runtime_Converse.html.
type object = translate.Object

// requestBuilder builds one Converse request.
type requestBuilder struct {
	model        string
	hasToolCalls bool // the conversation contains a tool call
	mediaBlocks  int  // number of media blocks so far
}

// build returns the Converse body for t.
func (builder *requestBuilder) build(t *translate.Request) (object, error) {
	system, _ := builder.buildBlocks(t.System) // text parts cannot fail
	var messages []object
	for _, m := range t.Messages {
		role := "user"
		if m.Role == translate.Assistant {
			role = "assistant"
		}
		blocks, err := builder.buildBlocks(m.Parts)
		if err != nil {
			return nil, err
		}
		if messages == nil && role != "user" { // the API requires the first message to be the user's
			messages = []object{{"role": "user", "content": []object{{"text": "Please continue."}}}}
		}
		switch last := len(messages) - 1; {
		case last >= 0 && messages[last]["role"] == role:
			messages[last]["content"] = append(messages[last]["content"].([]object), blocks...)
		case len(blocks) > 0:
			messages = append(messages, object{"role": role, "content": blocks})
		}
	}

	r := object{
		"messages": messages, "system": system,
		"inferenceConfig": object{
			"maxTokens":     t.MaxOutput,
			"temperature":   t.Temperature,
			"topP":          t.TopP,
			"stopSequences": t.Stop,
		}.OmitEmpty(),
	}
	if n, _ := t.Temperature.Float64(); n > 1 {
		return nil, translate.UnsupportedField("temperature")
	}
	if t.User != "" {
		t.Changed = append(t.Changed, "user")
	}
	specific, err := builder.modelSpecificFields(t)
	if err != nil {
		return nil, err
	}
	r["additionalModelRequestFields"] = specific
	if t.Format != nil {
		if t.Format.Schema == nil {
			return nil, translate.UnsupportedField("response_format")
		}
		schema := object{"schema": string(t.Format.Schema), "name": t.Format.Name}.OmitEmpty()
		r["outputConfig"] = object{"textFormat": object{"type": "json_schema", "structure": object{"jsonSchema": schema}}}
	}
	tools, err := builder.buildToolConfig(t)
	r["toolConfig"] = tools
	return r.OmitEmpty(), err
}

// modelSpecificFields returns the additionalModelRequestFields, whose names depend on the model's
// vendor. Bedrock rejects a field that the model does not support.
func (builder *requestBuilder) modelSpecificFields(t *translate.Request) (object, error) {
	fields := object{}
	if t.TopK != "" {
		if !strings.Contains(builder.model, "amazon.nova") {
			return nil, translate.UnsupportedField("top_k")
		}
		fields["inferenceConfig"] = object{"topK": t.TopK}
	}
	if t.Reasoning == nil || t.Reasoning.Off {
		return fields, nil
	}
	effort := strings.NewReplacer("minimal", "low", "xhigh", "high", "max", "high").Replace(cmp.Or(t.Reasoning.Effort, "medium"))
	switch {
	case strings.Contains(builder.model, "amazon.nova-2"):
		// Nova rejects these options at high effort
		if bounded := t.MaxOutput > 0 || t.Temperature+t.TopP != ""; bounded && effort == "high" {
			effort = "medium"
		}
		fields["reasoningConfig"] = object{"type": "enabled", "maxReasoningEffort": effort}
	case strings.Contains(builder.model, "openai.gpt-oss"), strings.Contains(builder.model, "moonshot"):
		fields["reasoning_effort"] = effort
	case strings.Contains(builder.model, "openai."):
		fields["reasoning"] = object{"effort": effort}
	default:
		t.Changed = append(t.Changed, "reasoning")
	}
	return fields, nil
}

// buildBlocks converts parts to content blocks. Thinking is dropped, because these models do not
// need it back.
func (builder *requestBuilder) buildBlocks(parts []translate.Part) (blocks []object, err error) {
	for _, p := range parts {
		var b object
		switch p.Kind {
		case translate.Thinking:
			continue
		case translate.Text:
			if strings.TrimSpace(p.Text) == "" { // the API rejects blank text
				continue
			}
			b = object{"text": p.Text}
		case translate.ToolCall:
			builder.hasToolCalls = true
			b = object{"toolUse": object{"toolUseId": toolUseID(p.ID), "name": p.Name, "input": json.RawMessage(p.Arguments)}}
		case translate.ToolResult:
			content, err := builder.buildBlocks(p.Parts)
			if err != nil {
				return nil, err
			}
			result := object{"toolUseId": toolUseID(p.ID), "content": append([]object{}, content...)}
			if p.Failed {
				result["status"] = "error"
			}
			b = object{"toolResult": result}
		default:
			if b = builder.mediaBlock(p); b == nil {
				return nil, translate.UnsupportedField(p.Field)
			}
		}
		blocks = append(blocks, b)
		if p.Cache != "" && strings.Contains(builder.model, "amazon.nova") {
			blocks = append(blocks, object{"cachePoint": object{"type": "default"}})
		}
	}
	return blocks, nil
}

// mediaBlock returns the block for the media part p, or nil if its content is not inline.
func (builder *requestBuilder) mediaBlock(p translate.Part) object {
	_, format, _ := strings.Cut(p.Media.Type, "/")
	if p.Media.Data == "" || format == "" {
		return nil
	}
	builder.mediaBlocks++
	kind := [...]string{translate.Image: "image", translate.Document: "document", translate.Audio: "audio"}[p.Kind]
	f := object{"format": formatNames.Replace(format), "source": object{"bytes": p.Media.Data}}
	if p.Kind == translate.Document {
		f["name"] = fmt.Sprint("document ", builder.mediaBlocks) // must be unique, and models read it
	}
	return object{kind: f}
}

// formatNames maps media subtypes to Bedrock's format names where they differ.
var formatNames = strings.NewReplacer("plain", "txt", "markdown", "md", "msword", "doc",
	"vnd.openxmlformats-officedocument.wordprocessingml.document", "docx", "vnd.openxmlformats-officedocument.spreadsheetml.sheet", "xlsx")

// isValidName reports whether Bedrock accepts name as a tool name or tool call ID.
func isValidName(name string) bool {
	return len(name) <= 64 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-") == ""
}

// toolUseID returns id if Bedrock accepts it, and its hash otherwise, as for the long IDs of Gemini.
func toolUseID(id string) string {
	if isValidName(id) {
		return id
	}
	return fmt.Sprintf("%x", sha256.Sum256([]byte(id)))
}

// buildToolConfig returns the toolConfig with the tools that the model may call. If there are none
// but the conversation contains tool calls, it adds a dummy tool, because the API requires one.
func (builder *requestBuilder) buildToolConfig(t *translate.Request) (object, error) {
	var list []object
	only := t.ToolChoice.Only
	for i, f := range t.Tools {
		excluded := len(only) > 0 && !slices.Contains(only, f.Name)
		if t.ToolChoice.None || excluded {
			continue
		}
		if !isValidName(f.Name) {
			return nil, translate.UnsupportedField(fmt.Sprintf("tools[%d]", i))
		}
		if f.Schema == nil {
			f.Schema = json.RawMessage(`{"type":"object"}`)
		}
		spec := object{
			"name":        f.Name,
			"description": f.Description,
			"inputSchema": object{"json": f.Schema},
			"strict":      f.Strict,
		}.OmitEmpty()
		list = append(list, object{"toolSpec": spec})
	}
	var choice object
	switch {
	case len(list) == 0 && !builder.hasToolCalls:
		return nil, nil
	case len(list) == 0:
		spec := object{"name": "none", "description": "Never call this.", "inputSchema": object{"json": object{"type": "object"}}}
		list = []object{{"toolSpec": spec}}
	case t.ToolChoice.Required && len(only) == 1:
		choice = object{"tool": object{"name": only[0]}}
	case t.ToolChoice.Required:
		choice = object{"any": object{}}
	}
	return object{"tools": list, "toolChoice": choice}.OmitEmpty(), nil
}
