package openai

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// includeUsageOptions is the stream_options value that makes a provider report usage in a stream.
const includeUsageOptions = `{"include_usage":true}`

// byteRange is the position of a raw JSON value in a body. The zero value means that it is absent.
type byteRange struct{ start, end int }

// slice returns the bytes of body that s covers.
func (s byteRange) slice(body []byte) []byte { return body[s.start:s.end] }

// requestFields holds the positions of the request fields that the adapter reads or edits.
type requestFields struct {
	model, streamOptions, n, prompt byteRange
	hasReasoningField               bool // the request has a field that only reasoning models accept

	// outputLimits holds the positions of max_tokens and its equivalents, in the order of outputLimitNames.
	// The list repeats for each of three JSON objects: the request itself, its "options" and its
	// "extra_body".
	outputLimits [3 * len(outputLimitNames)]byteRange
}

// outputLimitNames lists the fields that limit the output in OpenAI's API, llama.cpp, Ollama, TGI
// and SGLang. If a request has several, a server may obey any of them.
var outputLimitNames = [...]string{"max_completion_tokens", "max_tokens", "max_output_tokens", "n_predict", "num_predict", "max_new_tokens"}

// locateFields finds the fields of a request body in one pass.
func locateFields(body []byte) (f requestFields, err error) {
	err = rawjson.EachMember(body, func(key []byte, start, end int) bool {
		s := byteRange{start, end}
		switch string(key) {
		case "model":
			f.model = s
		case "stream_options":
			f.streamOptions = s
		case "n":
			f.n = s
		case "prompt":
			f.prompt = s
		case "reasoning_effort", "verbosity":
			f.hasReasoningField = true
		case "options":
			f.recordNestedOutputLimits(1, body, s)
		case "extra_body":
			f.recordNestedOutputLimits(2, body, s)
		default:
			f.recordOutputLimit(0, key, s)
		}
		return true
	})
	return f, err
}

// recordOutputLimit stores the position s of a JSON value if key is max_tokens or an equivalent. group
// says which object contains the key: the request itself, its "options" or its "extra_body".
func (f *requestFields) recordOutputLimit(group int, key []byte, s byteRange) {
	for i, name := range outputLimitNames {
		if string(key) == name {
			f.outputLimits[group*len(outputLimitNames)+i] = s
		}
	}
}

// recordNestedOutputLimits records the positions of max_tokens and its equivalents in the nested JSON object at
// s. group says whether that object is the request's "options" or its "extra_body". It ignores a
// value that is not an object.
func (f *requestFields) recordNestedOutputLimits(group int, body []byte, s byteRange) {
	_ = rawjson.EachMember(s.slice(body), func(key []byte, start, end int) bool {
		f.recordOutputLimit(group, key, byteRange{s.start + start, s.start + end})
		return true
	})
}

// Request implements provider.Adapter.
func (*Adapter) Request(_ context.Context, c *provider.Call) (*provider.Request, error) {
	if needsTranslation(c) {
		return translateToChat(c)
	}
	return passthroughRequest(c)
}

// geminiCallID matches a tool call ID in which the Gemini adapter has embedded a signature.
var geminiCallID = regexp.MustCompile(`id"\s*:\s*"gemini_[\w-]+"`)

// shortenGeminiCallIDs replaces each tool call ID of the Gemini adapter by its hash, because OpenAI
// accepts at most 40 characters.
func shortenGeminiCallIDs(body []byte) []byte {
	return geminiCallID.ReplaceAllFunc(body, func(member []byte) []byte {
		at := bytes.LastIndex(member, []byte(`"gemini_`))
		sum := sha256.Sum256(member[at:])
		return fmt.Appendf(member[:at:at], `"call_%x"`, sum[:16])
	})
}

// passthroughRequest returns the upstream request for a call that is already in OpenAI's API.
func passthroughRequest(c *provider.Call) (*provider.Request, error) {
	if c.ID != "" || c.ContentType != "" {
		return forwardNonJSON(c)
	}
	if bytes.Contains(c.Body, []byte(`"gemini_`)) {
		shortened := *c
		shortened.Body = shortenGeminiCallIDs(c.Body)
		c = &shortened
	}

	f, err := locateFields(c.Body)
	if err != nil {
		return nil, bulkhead.CodeInvalidJSON.Err().WithCause(err)
	}
	header, err := upstreamHeader(c)
	if err != nil {
		return nil, err
	}

	edits := make([]rawjson.Edit, 0, 4)
	if f.model.end == 0 {
		edits = append(edits, rawjson.InsertMember(c.Body, "model", rawjson.Quote(c.Model)))
	} else {
		edits = append(edits, rawjson.Edit{Start: f.model.start, End: f.model.end, Text: rawjson.Quote(c.Model)})
	}
	if c.Stream && (c.Endpoint == bulkhead.ChatCompletions || c.Endpoint == bulkhead.Completions) && c.Options["stream_usage"] != "off" {
		if edits, err = addIncludeUsageEdit(edits, c.Body, f.streamOptions); err != nil {
			return nil, err
		}
	}
	if c.MaxOutput > 0 && len(standardMaxTokensFields(c)) > 0 {
		if edits, err = clampOutputLimits(edits, c, &f); err != nil {
			return nil, err
		}
	}
	return &provider.Request{Path: "/" + string(c.Endpoint), Header: header, Body: rawjson.Splice(c.Body, edits), Verbatim: true}, nil
}

// addIncludeUsageEdit appends an edit that sets include_usage in the stream_options at s.
func addIncludeUsageEdit(edits []rawjson.Edit, body []byte, s byteRange) ([]rawjson.Edit, error) {
	raw := s.slice(body)
	if s.end == 0 {
		return append(edits, rawjson.InsertMember(body, "stream_options", includeUsageOptions)), nil
	}
	text := includeUsageOptions
	if !rawjson.IsNull(raw) {
		if raw[0] != '{' {
			return nil, invalidFieldError("stream_options", "an object")
		}
		rest := rawjson.RemoveMember(raw, "include_usage")
		text = string(rawjson.Splice(rest, []rawjson.Edit{rawjson.InsertMember(rest, "include_usage", "true")}))
	}
	return append(edits, rawjson.Edit{Start: s.start, End: s.end, Text: text}), nil
}

// clampOutputLimits appends edits that lower every output limit of the request to c.MaxOutput, and
// that add a limit if the request has none of the endpoint's standard fields. A negative limit is
// replaced too, because llama.cpp and Ollama treat it as unlimited.
func clampOutputLimits(edits []rawjson.Edit, c *provider.Call, f *requestFields) ([]rawjson.Edit, error) {
	limit := strconv.FormatInt(c.MaxOutput, 10)
	bounded := false
	for i, s := range f.outputLimits {
		raw := s.slice(c.Body)
		if rawjson.IsNull(raw) {
			continue
		}
		name := outputLimitNames[i%len(outputLimitNames)]
		n, err := strconv.ParseInt(string(raw), 10, 64)
		if err != nil {
			return nil, invalidFieldError(name, "an integer")
		}
		isTopLevel := i < len(outputLimitNames)
		if isTopLevel && slices.Contains(standardMaxTokensFields(c), name) {
			bounded = true
		}
		if n < 0 || n > c.MaxOutput {
			edits = append(edits, rawjson.Edit{Start: s.start, End: s.end, Text: limit})
		}
	}
	if bounded {
		return edits, nil
	}
	name := chooseMaxTokensField(c, f)
	if old := f.outputLimits[slices.Index(outputLimitNames[:], name)]; old.end != 0 { // present with the value null
		return append(edits, rawjson.Edit{Start: old.start, End: old.end, Text: limit}), nil
	}
	return append(edits, rawjson.InsertMember(c.Body, name, limit)), nil
}

// standardMaxTokensFields returns the output limit fields that OpenAI's API defines for c's endpoint.
func standardMaxTokensFields(c *provider.Call) []string {
	return bulkhead.FindEndpoint(string(c.Endpoint)).MaxOutputFields
}

// chooseMaxTokensField returns the field in which to add an output limit. For a chat that is max_tokens,
// which every server supports, except that OpenAI's reasoning models require max_completion_tokens.
func chooseMaxTokensField(c *provider.Call, f *requestFields) string {
	names := standardMaxTokensFields(c)
	if name := c.Options["max_tokens_field"]; slices.Contains(names, name) {
		return name
	}
	if f.outputLimits[0].end != 0 || f.hasReasoningField || isReasoningModel(c.Model) {
		return names[0]
	}
	return names[len(names)-1]
}

// isReasoningModel reports whether model is named like one of OpenAI's reasoning models, such as
// o1, o3-mini or gpt-5.
func isReasoningModel(model string) bool {
	model = model[strings.LastIndexByte(model, '/')+1:]
	hasVersion := func(prefix string, lowest byte) bool {
		version, ok := strings.CutPrefix(model, prefix)
		return ok && version != "" && version[0] >= lowest && version[0] <= '9'
	}
	return hasVersion("o", '1') || hasVersion("gpt-", '5')
}

// upstreamHeader returns the OpenAI-specific request headers for c, or nil if there are none.
func upstreamHeader(c *provider.Call) (map[string]string, error) {
	candidates := [...]struct{ name, value string }{
		{"OpenAI-Organization", c.Options["organization"]},
		{"OpenAI-Project", c.Options["project"]},
		{"OpenAI-Beta", c.Header["Openai-Beta"]},
	}
	var h map[string]string
	for _, field := range candidates {
		switch {
		case field.value == "":
			continue
		case strings.ContainsFunc(field.value, func(r rune) bool { return r < ' ' || r >= 0x7f }):
			return nil, fmt.Errorf("header %s: want printable ASCII", field.name)
		case h == nil:
			h = make(map[string]string, len(candidates))
		}
		h[field.name] = field.value
	}
	return h, nil
}

// invalidFieldError returns the error for a request field whose value is not of the type want.
func invalidFieldError(name, want string) error {
	return bulkhead.NewError(bulkhead.CodeInvalidType, fmt.Sprintf("Field %q must be %s.", name, want)).WithParam(name)
}

// countChoices returns the number of choices that the request asks for, which is n for each prompt.
func countChoices(c *provider.Call) int {
	f, err := locateFields(c.Body)
	if err != nil {
		return 1
	}
	n := 1
	if v, ok := rawjson.TokenCount(f.n.slice(c.Body)); ok && v > 1 {
		n = int(min(v, 1024))
	}
	if c.Endpoint == bulkhead.Completions && isPromptList(f.prompt.slice(c.Body)) {
		prompts := 0
		// isPromptList has checked that the value is an array.
		_ = rawjson.EachElement(f.prompt.slice(c.Body), func([]byte) bool {
			prompts++
			return true
		})
		n *= max(prompts, 1)
	}
	return n
}

// isPromptList reports whether raw is an array of prompts, as opposed to a single prompt in the form
// of a string or an array of token IDs.
func isPromptList(raw []byte) bool {
	several := false
	err := rawjson.EachElement(raw, func(v []byte) bool {
		several = v[0] == '"' || v[0] == '['
		return false
	})
	return err == nil && several
}
