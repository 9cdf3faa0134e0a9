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

// jsonObject is a JSON object of the Converse API:
// docs.aws.amazon.com/bedrock/latest/APIReference/API_runtime_Converse.html.
type jsonObject = translate.Object

// requestBuilder builds one Converse request.
type requestBuilder struct {
	model           string
	hasToolCalls    bool // the conversation contains a tool call
	mediaBlockCount int  // number of media blocks so far
}

// build returns the Converse body for t.
func (builder *requestBuilder) build(t *translate.Request) (jsonObject, error) {
	system, _ := builder.buildBlocks(t.System) // text parts cannot fail
	var messages []jsonObject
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
			messages = []jsonObject{{"role": "user", "content": []jsonObject{{"text": "Please continue."}}}}
		}
		switch last := len(messages) - 1; {
		case last >= 0 && messages[last]["role"] == role:
			messages[last]["content"] = append(messages[last]["content"].([]jsonObject), blocks...)
		case len(blocks) > 0:
			messages = append(messages, jsonObject{"role": role, "content": blocks})
		}
	}

	r := jsonObject{
		"messages": messages, "system": system,
		"inferenceConfig": jsonObject{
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
		schema := jsonObject{"schema": string(t.Format.Schema), "name": t.Format.Name}.OmitEmpty()
		r["outputConfig"] = jsonObject{"textFormat": jsonObject{"type": "json_schema", "structure": jsonObject{"jsonSchema": schema}}}
	}
	tools, err := builder.buildToolConfig(t)
	r["toolConfig"] = tools
	return r.OmitEmpty(), err
}

// modelSpecificFields returns the additionalModelRequestFields, whose names depend on the model's
// vendor. Bedrock rejects a field that the model does not support.
func (builder *requestBuilder) modelSpecificFields(t *translate.Request) (jsonObject, error) {
	fields := jsonObject{}
	if t.TopK != "" {
		if !strings.Contains(builder.model, "amazon.nova") {
			return nil, translate.UnsupportedField("top_k")
		}
		fields["inferenceConfig"] = jsonObject{"topK": t.TopK}
	}
	if t.Reasoning == nil || t.Reasoning.Off {
		return fields, nil
	}
	effort := strings.NewReplacer("minimal", "low", "xhigh", "high", "max", "high").Replace(cmp.Or(t.Reasoning.Effort, "medium"))
	switch {
	case strings.Contains(builder.model, "amazon.nova-2"):
		// Amazon Nova models reject an output limit and sampling options at high reasoning effort.
		if bounded := t.MaxOutput > 0 || t.Temperature+t.TopP != ""; bounded && effort == "high" {
			effort = "medium"
		}
		fields["reasoningConfig"] = jsonObject{"type": "enabled", "maxReasoningEffort": effort}
	case strings.Contains(builder.model, "openai.gpt-oss"), strings.Contains(builder.model, "moonshot"):
		fields["reasoning_effort"] = effort
	case strings.Contains(builder.model, "openai."):
		fields["reasoning"] = jsonObject{"effort": effort}
	default:
		t.Changed = append(t.Changed, "reasoning")
	}
	return fields, nil
}

// buildBlocks converts parts to content blocks. Thinking is dropped, because these models do not
// need it back.
func (builder *requestBuilder) buildBlocks(parts []translate.Part) (blocks []jsonObject, err error) {
	for _, p := range parts {
		var b jsonObject
		switch p.Kind {
		case translate.Thinking:
			continue
		case translate.Text:
			if strings.TrimSpace(p.Text) == "" { // the API rejects blank text
				continue
			}
			b = jsonObject{"text": p.Text}
		case translate.ToolCall:
			builder.hasToolCalls = true
			b = jsonObject{"toolUse": jsonObject{"toolUseId": toolUseID(p.ID), "name": p.Name, "input": json.RawMessage(p.Arguments)}}
		case translate.ToolResult:
			content, err := builder.buildBlocks(p.Parts)
			if err != nil {
				return nil, err
			}
			result := jsonObject{"toolUseId": toolUseID(p.ID), "content": append([]jsonObject{}, content...)}
			if p.Failed {
				result["status"] = "error"
			}
			b = jsonObject{"toolResult": result}
		default:
			if b = builder.mediaBlock(p); b == nil {
				return nil, translate.UnsupportedField(p.Field)
			}
		}
		blocks = append(blocks, b)
		if p.Cache != "" && strings.Contains(builder.model, "amazon.nova") {
			blocks = append(blocks, jsonObject{"cachePoint": jsonObject{"type": "default"}})
		}
	}
	return blocks, nil
}

// mediaBlock returns the block for the media part p, or nil if its content is not inline.
func (builder *requestBuilder) mediaBlock(p translate.Part) jsonObject {
	_, format, _ := strings.Cut(p.Media.Type, "/")
	if p.Media.Data == "" || format == "" {
		return nil
	}
	builder.mediaBlockCount++
	kind := [...]string{translate.Image: "image", translate.Document: "document", translate.Audio: "audio"}[p.Kind]
	f := jsonObject{"format": mediaSubtypeToBedrockFormat.Replace(format), "source": jsonObject{"bytes": p.Media.Data}}
	if p.Kind == translate.Document {
		f["name"] = fmt.Sprint("document ", builder.mediaBlockCount) // Bedrock needs a unique name; the model sees it
	}
	return jsonObject{kind: f}
}

// mediaSubtypeToBedrockFormat maps media subtypes to Bedrock's format names where they differ.
var mediaSubtypeToBedrockFormat = strings.NewReplacer("plain", "txt", "markdown", "md", "msword", "doc",
	"vnd.openxmlformats-officedocument.wordprocessingml.document", "docx", "vnd.openxmlformats-officedocument.spreadsheetml.sheet", "xlsx")

// isValidToolNameOrID reports whether Bedrock accepts name as a tool name or tool call ID.
func isValidToolNameOrID(name string) bool {
	return len(name) <= 64 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-") == ""
}

// toolUseID returns id if Bedrock accepts it, and its hash otherwise, as for the long IDs of Gemini.
func toolUseID(id string) string {
	if isValidToolNameOrID(id) {
		return id
	}
	return fmt.Sprintf("%x", sha256.Sum256([]byte(id)))
}

// buildToolConfig returns the toolConfig with the tools that the model may call. If there are none
// but the conversation contains tool calls, it adds a dummy tool, because the API requires one.
func (builder *requestBuilder) buildToolConfig(t *translate.Request) (jsonObject, error) {
	var list []jsonObject
	only := t.ToolChoice.Only
	for i, f := range t.Tools {
		excluded := len(only) > 0 && !slices.Contains(only, f.Name)
		if t.ToolChoice.None || excluded {
			continue
		}
		if !isValidToolNameOrID(f.Name) {
			return nil, translate.UnsupportedField(fmt.Sprintf("tools[%d]", i))
		}
		if f.Schema == nil {
			f.Schema = json.RawMessage(`{"type":"object"}`)
		}
		spec := jsonObject{
			"name":        f.Name,
			"description": f.Description,
			"inputSchema": jsonObject{"json": f.Schema},
			"strict":      f.Strict,
		}.OmitEmpty()
		list = append(list, jsonObject{"toolSpec": spec})
	}
	var choice jsonObject
	switch {
	case len(list) == 0 && !builder.hasToolCalls:
		return nil, nil
	case len(list) == 0:
		spec := jsonObject{
			"name":        "none",
			"description": "Never call this.",
			"inputSchema": jsonObject{"json": jsonObject{"type": "object"}},
		}
		list = []jsonObject{{"toolSpec": spec}}
	case t.ToolChoice.Required && len(only) == 1:
		choice = jsonObject{"tool": jsonObject{"name": only[0]}}
	case t.ToolChoice.Required:
		choice = jsonObject{"any": jsonObject{}}
	}
	return jsonObject{"tools": list, "toolChoice": choice}.OmitEmpty(), nil
}
