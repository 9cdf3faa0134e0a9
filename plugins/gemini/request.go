package gemini

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// object is one of the API's objects: ai.google.dev/api/generate-content and ai.google.dev/api/caching.
type object = translate.Object

// writer writes requests to one model.
type writer struct {
	vertex bool // Vertex AI refuses ids of calls, and has no log of its own
	pro    bool // the model cannot but think
	levels bool // Gemini 3 and later: it thinks in levels, insists on signatures of calls, and takes files in results
}

func newWriter(c *provider.Call) writer {
	version, gemini := strings.CutPrefix(c.Model, "gemini-")
	return writer{vertex: c.Options["vertex"] != "", pro: strings.Contains(version, "pro"), levels: gemini && version >= "3"} // or such as flash-latest
}

func (w writer) request(t *translate.Request) (object, error) {
	generation := object{
		"maxOutputTokens": t.MaxOutput, "temperature": t.Temperature, "topP": t.TopP, "topK": t.TopK, "stopSequences": t.Stop,
		"seed": t.TakeField("seed"), "presencePenalty": t.TakeField("presence_penalty"), "frequencyPenalty": t.TakeField("frequency_penalty"),
		"thinkingConfig": w.think(t.Reasoning),
	}
	if t.Format != nil {
		generation["responseMimeType"], generation["responseJsonSchema"] = "application/json", t.Format.Schema
	}
	r := object{"generationConfig": generation.OmitEmpty()}
	if !w.vertex {
		r["store"] = false
	}
	if system, _, _ := w.parts(t.System); system != nil { // texts
		r["systemInstruction"] = object{"parts": system}
	}
	if t.User != "" {
		t.Changed = append(t.Changed, "user")
	}
	if len(t.Tools) > 0 {
		r["tools"], r["toolConfig"] = tools(t)
	}
	var contents []object
	for _, m := range t.Messages {
		parts, results, err := w.parts(m.Parts)
		if err != nil {
			return nil, err
		}
		role := "user"
		if m.Role == translate.Assistant {
			role = "model"
		}
		for i, parts := range [...][]object{parts[:results], parts[results:]} { // results stand alone
			if last := len(contents) - 1; i > 0 && last >= 0 && contents[last]["role"] == role && contents[last]["parts"].([]object)[0]["functionResponse"] == nil {
				contents[last]["parts"] = append(contents[last]["parts"].([]object), parts...)
			} else if len(parts) > 0 {
				contents = append(contents, object{"role": role, "parts": parts})
			}
		}
	}
	r["contents"] = contents
	return r, nil
}

// parts returns the parts of a message, of which the first ones are results of calls.
func (w writer) parts(list []translate.Part) (parts []object, results int, err error) {
	unsigned := "" // what stands for a signature; of calls side by side only the first one has one
	if w.levels {
		unsigned = noSignature
	}
	for _, p := range list {
		switch p.Kind {
		case translate.Text:
			if last := len(parts) - 1; last >= 0 && parts[last]["text"] == "" {
				parts[last]["text"] = p.Text // the signature before it is its own
			} else {
				parts = append(parts, object{"text": p.Text})
			}
		case translate.Thinking:
			if signature, own := strings.CutPrefix(p.Signature, mark); own { // else another provider's
				parts = append(parts, object{"text": "", "thoughtSignature": signature})
			}
		case translate.ToolCall:
			id, signature, ok := w.opened(p)
			if !ok {
				return nil, 0, translate.UnsupportedField(p.Field)
			}
			call := object{"id": id, "name": p.Name, "args": json.RawMessage(p.Arguments)}.OmitEmpty()
			parts = append(parts, object{"functionCall": call, "thoughtSignature": cmp.Or(signature, unsigned)}.OmitEmpty())
			unsigned = ""
		case translate.ToolResult:
			result, err := w.result(p)
			if err != nil {
				return nil, 0, err
			}
			parts = append(parts, object{"functionResponse": result})
			results++
		default:
			if p.Media.Data == "" || p.Media.Type == "" {
				return nil, 0, translate.UnsupportedField(p.Field)
			}
			parts = append(parts, object{"inlineData": object{"mimeType": p.Media.Type, "data": p.Media.Data}})
		}
	}
	return parts, results, nil
}

func (w writer) result(p translate.Part) (object, error) {
	text, files := "", []translate.Part(nil)
	for _, in := range p.Parts {
		switch {
		case in.Kind == translate.Text:
			text += in.Text + "\n"
		case !w.levels:
			return nil, translate.UnsupportedField(in.Field)
		default:
			files = append(files, in)
		}
	}
	parts, _, err := w.parts(files)
	key := "output"
	if p.Failed {
		key = "error"
	}
	id, _, _ := w.opened(p) // its call was read before
	return object{"id": id, "name": p.Name, "response": object{key: strings.TrimSuffix(text, "\n")}, "parts": parts}.OmitEmpty(), err
}

// tools returns the tools, and which of them the model may call. Mode VALIDATED leaves it the
// choice and holds it to the schemas.
func tools(t *translate.Request) (declared []object, config object) {
	mode := "AUTO"
	var functions []object
	for _, f := range t.Tools {
		functions = append(functions, object{"name": f.Name, "description": f.Description, "parametersJsonSchema": f.Schema}.OmitEmpty())
		if f.Strict || len(t.ToolChoice.Only) > 0 {
			mode = "VALIDATED"
		}
	}
	switch {
	case t.ToolChoice.Required:
		mode = "ANY"
	case t.ToolChoice.None:
		mode = "NONE"
	}
	calling := object{"mode": mode, "allowedFunctionNames": t.ToolChoice.Only}.OmitEmpty()
	return []object{{"functionDeclarations": functions}}, object{"functionCallingConfig": calling}
}

// think says how much the model shall think, by the equivalents of ai.google.dev/gemini-api/docs/openai.
func (w writer) think(r *translate.Reasoning) object {
	if r == nil {
		return nil
	}
	level, budget := r.Effort, int64(24576) // tokens, the most that every model takes
	switch {
	case r.Off && w.pro:
		level, budget = "low", 128
	case r.Off:
		level, budget = "minimal", 0
	case r.Budget > 0:
		level, budget = "", min(r.Budget, budget)
	case level == "":
		return object{"includeThoughts": true}
	case level == "minimal" || level == "low":
		budget = 1024
	case level == "medium":
		budget = 8192
	default:
		level = "high"
	}
	if w.levels && level != "" {
		return object{"includeThoughts": !r.Off, "thinkingLevel": level}
	}
	return object{"includeThoughts": !r.Off, "thinkingBudget": budget}
}
