package gemini

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// jsonObject is a JSON object of the Gemini API: ai.google.dev/api/generate-content and /api/caching.
type jsonObject = translate.Object

// requestBuilder builds generateContent requests for one model.
type requestBuilder struct {
	isVertex     bool // the provider is Vertex AI, which rejects call IDs and the field "store"
	alwaysThinks bool // the model cannot turn thinking off

	// isGemini3OrLater is true for Gemini 3 and later, which use thinking levels instead of budgets,
	// require signatures on function calls, and accept media in function responses.
	isGemini3OrLater bool
}

// newRequestBuilder returns the builder for the provider and model of c.
func newRequestBuilder(c *provider.Call) requestBuilder {
	version, isGemini := strings.CutPrefix(c.Model, "gemini-")
	return requestBuilder{
		isVertex:         c.Options["vertex"] != "",
		alwaysThinks:     strings.Contains(version, "pro"),
		isGemini3OrLater: isGemini && version >= "3", // also true for aliases such as flash-latest
	}
}

// build returns the generateContent body for t.
func (b requestBuilder) build(t *translate.Request) (jsonObject, error) {
	generation := jsonObject{
		"maxOutputTokens":  t.MaxOutput,
		"temperature":      t.Temperature,
		"topP":             t.TopP,
		"topK":             t.TopK,
		"stopSequences":    t.Stop,
		"seed":             t.TakeField("seed"),
		"presencePenalty":  t.TakeField("presence_penalty"),
		"frequencyPenalty": t.TakeField("frequency_penalty"),
		"thinkingConfig":   b.thinkingConfig(t.Reasoning),
	}
	if t.Format != nil {
		generation["responseMimeType"] = "application/json"
		generation["responseJsonSchema"] = t.Format.Schema
	}

	r := jsonObject{"generationConfig": generation.OmitEmpty()}
	if !b.isVertex {
		r["store"] = false
	}
	if system, _, _ := b.buildParts(t.System); system != nil { // text parts cannot fail
		r["systemInstruction"] = jsonObject{"parts": system}
	}
	if t.User != "" {
		t.Changed = append(t.Changed, "user")
	}
	if len(t.Tools) > 0 {
		r["tools"], r["toolConfig"] = buildTools(t)
	}

	contents, err := b.buildContents(t.Messages)
	if err != nil {
		return nil, err
	}
	r["contents"] = contents
	return r, nil
}

// buildContents converts a conversation to Gemini's contents. Function responses get a content of
// their own. Other parts are merged into the previous content if it has the same role.
func (b requestBuilder) buildContents(messages []translate.Message) ([]jsonObject, error) {
	var contents []jsonObject
	for _, m := range messages {
		parts, results, err := b.buildParts(m.Parts)
		if err != nil {
			return nil, err
		}
		role := "user"
		if m.Role == translate.Assistant {
			role = "model"
		}
		if results > 0 {
			contents = append(contents, jsonObject{"role": role, "parts": parts[:results]})
		}

		others := parts[results:]
		if last := len(contents) - 1; last >= 0 && contents[last]["role"] == role {
			previous := contents[last]["parts"].([]jsonObject)
			if previous[0]["functionResponse"] == nil {
				contents[last]["parts"] = append(previous, others...)
				continue
			}
		}
		if len(others) > 0 {
			contents = append(contents, jsonObject{"role": role, "parts": others})
		}
	}
	return contents, nil
}

// buildParts converts the parts of a message. It also returns how many of the leading parts are
// function responses.
func (b requestBuilder) buildParts(list []translate.Part) (parts []jsonObject, results int, err error) {
	// Of several parallel tool calls, Gemini requires a thought signature only on the first.
	unsigned := ""
	if b.isGemini3OrLater {
		unsigned = placeholderThoughtSignature
	}
	for _, p := range list {
		switch p.Kind {
		case translate.Text:
			if last := len(parts) - 1; last >= 0 && parts[last]["text"] == "" {
				parts[last]["text"] = p.Text // the previous part holds only this text's thought signature
			} else {
				parts = append(parts, jsonObject{"text": p.Text})
			}
		case translate.Thinking:
			if signature, own := strings.CutPrefix(p.Signature, thoughtSignaturePrefix); own { // thinking of other providers is dropped
				parts = append(parts, jsonObject{"text": "", "thoughtSignature": signature})
			}
		case translate.ToolCall:
			id, signature, ok := b.decodeCallID(p)
			if !ok {
				return nil, 0, translate.UnsupportedField(p.Field)
			}
			call := jsonObject{"id": id, "name": p.Name, "args": json.RawMessage(p.Arguments)}.OmitEmpty()
			parts = append(parts, jsonObject{"functionCall": call, "thoughtSignature": cmp.Or(signature, unsigned)}.OmitEmpty())
			unsigned = ""
		case translate.ToolResult:
			result, err := b.buildFunctionResponse(p)
			if err != nil {
				return nil, 0, err
			}
			parts = append(parts, jsonObject{"functionResponse": result})
			results++
		default:
			if p.Media.Data == "" || p.Media.Type == "" {
				return nil, 0, translate.UnsupportedField(p.Field)
			}
			parts = append(parts, jsonObject{"inlineData": jsonObject{"mimeType": p.Media.Type, "data": p.Media.Data}})
		}
	}
	return parts, results, nil
}

// buildFunctionResponse converts the tool result p.
func (b requestBuilder) buildFunctionResponse(p translate.Part) (jsonObject, error) {
	var text string
	var files []translate.Part
	for _, in := range p.Parts {
		switch {
		case in.Kind == translate.Text:
			text += in.Text + "\n"
		case !b.isGemini3OrLater:
			return nil, translate.UnsupportedField(in.Field)
		default:
			files = append(files, in)
		}
	}
	parts, _, err := b.buildParts(files)
	key := "output"
	if p.Failed {
		key = "error"
	}
	id, _, _ := b.decodeCallID(p) // already validated for the matching tool call
	return jsonObject{
		"id":       id,
		"name":     p.Name,
		"response": jsonObject{key: strings.TrimSuffix(text, "\n")},
		"parts":    parts,
	}.OmitEmpty(), err
}

// buildTools returns the fields tools and toolConfig. The mode VALIDATED lets the model choose
// freely, but enforces the schemas.
func buildTools(t *translate.Request) (declared []jsonObject, config jsonObject) {
	mode := "AUTO"
	var functions []jsonObject
	for _, f := range t.Tools {
		functions = append(functions, jsonObject{
			"name":                 f.Name,
			"description":          f.Description,
			"parametersJsonSchema": f.Schema,
		}.OmitEmpty())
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
	calling := jsonObject{"mode": mode, "allowedFunctionNames": t.ToolChoice.Only}.OmitEmpty()
	return []jsonObject{{"functionDeclarations": functions}}, jsonObject{"functionCallingConfig": calling}
}

// thinkingConfig converts r to Gemini's thinkingConfig, using the equivalents from
// ai.google.dev/gemini-api/docs/openai.
func (b requestBuilder) thinkingConfig(r *translate.Reasoning) jsonObject {
	if r == nil {
		return nil
	}
	level, budget := r.Effort, int64(24576) // the largest budget that every model accepts
	switch {
	case r.Off && b.alwaysThinks:
		level, budget = "low", 128
	case r.Off:
		level, budget = "minimal", 0
	case r.Budget > 0:
		level, budget = "", min(r.Budget, budget)
	case level == "":
		return jsonObject{"includeThoughts": true}
	case level == "minimal" || level == "low":
		budget = 1024
	case level == "medium":
		budget = 8192
	default:
		level = "high"
	}
	if b.isGemini3OrLater && level != "" {
		return jsonObject{"includeThoughts": !r.Off, "thinkingLevel": level}
	}
	return jsonObject{"includeThoughts": !r.Off, "thinkingBudget": budget}
}
