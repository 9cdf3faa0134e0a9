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

// object is one of the API's objects:
// docs.aws.amazon.com/bedrock/latest/APIReference/API_runtime_Converse.html.
type object = translate.Object

// writer writes one request.
type writer struct {
	model string
	calls bool // the conversation has calls of tools
	files int  // so far
}

func (w *writer) request(t *translate.Request) (object, error) {
	system, _ := w.blocks(t.System) // texts
	var messages []object
	for _, m := range t.Messages {
		role := "user"
		if m.Role == translate.Assistant {
			role = "assistant"
		}
		blocks, err := w.blocks(m.Parts)
		if err != nil {
			return nil, err
		}
		if messages == nil && role != "user" { // who has to begin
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
		"inferenceConfig": object{"maxTokens": t.MaxOutput, "temperature": t.Temperature, "topP": t.TopP, "stopSequences": t.Stop}.OmitEmpty(),
	}
	if n, _ := t.Temperature.Float64(); n > 1 {
		return nil, translate.UnsupportedField("temperature")
	}
	if t.User != "" {
		t.Changed = append(t.Changed, "user")
	}
	maker, err := w.maker(t)
	if err != nil {
		return nil, err
	}
	r["additionalModelRequestFields"] = maker
	if t.Format != nil {
		if t.Format.Schema == nil {
			return nil, translate.UnsupportedField("response_format")
		}
		schema := object{"schema": string(t.Format.Schema), "name": t.Format.Name}.OmitEmpty()
		r["outputConfig"] = object{"textFormat": object{"type": "json_schema", "structure": object{"jsonSchema": schema}}}
	}
	tools, err := w.tools(t)
	r["toolConfig"] = tools
	return r.OmitEmpty(), err
}

// maker returns the fields that only the API of the model's maker has. Amazon refuses those that
// a model does not know.
func (w *writer) maker(t *translate.Request) (object, error) {
	nova, fields := strings.Contains(w.model, "amazon.nova"), object{}
	if t.TopK != "" && !nova {
		return nil, translate.UnsupportedField("top_k")
	} else if t.TopK != "" {
		fields["inferenceConfig"] = object{"topK": t.TopK}
	}
	if t.Reasoning == nil || t.Reasoning.Off {
		return fields, nil
	}
	effort := strings.NewReplacer("minimal", "low", "xhigh", "high", "max", "high").Replace(cmp.Or(t.Reasoning.Effort, "medium"))
	switch {
	case strings.Contains(w.model, "amazon.nova-2"):
		if bounded := t.MaxOutput > 0 || t.Temperature+t.TopP != ""; bounded && effort == "high" { // which takes no limits
			effort = "medium"
		}
		fields["reasoningConfig"] = object{"type": "enabled", "maxReasoningEffort": effort}
	case strings.Contains(w.model, "openai.gpt-oss"), strings.Contains(w.model, "moonshot"):
		fields["reasoning_effort"] = effort
	case strings.Contains(w.model, "openai."):
		fields["reasoning"] = object{"effort": effort}
	default:
		t.Changed = append(t.Changed, "reasoning")
	}
	return fields, nil
}

// blocks returns the blocks of parts. What a model has thought goes to no other one, and these
// do not want their own back.
func (w *writer) blocks(parts []translate.Part) (blocks []object, err error) {
	for _, p := range parts {
		var b object
		switch p.Kind {
		case translate.Thinking:
			continue
		case translate.Text:
			if strings.TrimSpace(p.Text) == "" { // refused
				continue
			}
			b = object{"text": p.Text}
		case translate.ToolCall:
			w.calls = true
			b = object{"toolUse": object{"toolUseId": id(p.ID), "name": p.Name, "input": json.RawMessage(p.Arguments)}}
		case translate.ToolResult:
			content, err := w.blocks(p.Parts)
			if err != nil {
				return nil, err
			}
			result := object{"toolUseId": id(p.ID), "content": append([]object{}, content...)}
			if p.Failed {
				result["status"] = "error"
			}
			b = object{"toolResult": result}
		default:
			if b = w.file(p); b == nil {
				return nil, translate.UnsupportedField(p.Field)
			}
		}
		blocks = append(blocks, b)
		if p.Cache != "" && strings.Contains(w.model, "amazon.nova") {
			blocks = append(blocks, object{"cachePoint": object{"type": "default"}})
		}
	}
	return blocks, nil
}

// file returns a file that stands in the request, nil if it does not: Amazon fetches none.
func (w *writer) file(p translate.Part) object {
	_, format, _ := strings.Cut(p.Media.Type, "/")
	if p.Media.Data == "" || format == "" {
		return nil
	}
	w.files++
	kind := [...]string{translate.Image: "image", translate.Document: "document", translate.Audio: "audio"}[p.Kind]
	f := object{"format": formats.Replace(format), "source": object{"bytes": p.Media.Data}}
	if p.Kind == translate.Document {
		f["name"] = fmt.Sprint("document ", w.files) // must be unique, and models read it
	}
	return object{kind: f}
}

// formats has Amazon's names where they are not the second half of the media type.
var formats = strings.NewReplacer("plain", "txt", "markdown", "md", "msword", "doc",
	"vnd.openxmlformats-officedocument.wordprocessingml.document", "docx", "vnd.openxmlformats-officedocument.spreadsheetml.sheet", "xlsx")

// fits reports whether Amazon takes an id of a call, or a name of a tool.
func fits(name string) bool {
	return len(name) <= 64 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-") == ""
}

// id returns the id of a call, a shorter one for what another provider has put into it.
func id(id string) string {
	if fits(id) {
		return id
	}
	return fmt.Sprintf("%x", sha256.Sum256([]byte(id)))
}

// tools returns the tools that the model may call. Where there are none, a conversation with
// calls needs one all the same.
func (w *writer) tools(t *translate.Request) (object, error) {
	var list []object
	only := t.ToolChoice.Only
	for i, f := range t.Tools {
		if t.ToolChoice.None || len(only) > 0 && !slices.Contains(only, f.Name) {
			continue
		}
		if !fits(f.Name) {
			return nil, translate.UnsupportedField(fmt.Sprintf("tools[%d]", i))
		}
		if f.Schema == nil {
			f.Schema = json.RawMessage(`{"type":"object"}`)
		}
		spec := object{"name": f.Name, "description": f.Description, "inputSchema": object{"json": f.Schema}, "strict": f.Strict}.OmitEmpty()
		list = append(list, object{"toolSpec": spec})
	}
	var choice object
	switch {
	case len(list) == 0 && !w.calls:
		return nil, nil
	case len(list) == 0:
		list = []object{{"toolSpec": object{"name": "none", "description": "Never call this.", "inputSchema": object{"json": object{"type": "object"}}}}}
	case t.ToolChoice.Required && len(only) == 1:
		choice = object{"tool": object{"name": only[0]}}
	case t.ToolChoice.Required:
		choice = object{"any": object{}}
	}
	return object{"tools": list, "toolChoice": choice}.OmitEmpty(), nil
}
