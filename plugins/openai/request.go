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

// askUsage is what makes a provider report usage in a stream.
const askUsage = `"include_usage":true`

// span is where a member's raw value stands in the body; the zero value is absent.
type span struct{ start, end int }

func (s span) in(body []byte) []byte { return body[s.start:s.end] }

// fields are the members of a request that the adapter looks at, from one pass.
type fields struct {
	model, streamOptions, n, prompt span
	reasons                         bool // only models that reason know one of its fields

	// ceilings are in the order of ceilingNames: those of the request, then those of its
	// members options and extra_body.
	ceilings [3 * len(ceilingNames)]span
}

// ceilingNames are the fields by which servers bound the output: the API's, llama.cpp's,
// Ollama's, TGI's and SGLang's. A server may obey any of several.
var ceilingNames = [...]string{"max_completion_tokens", "max_tokens", "max_output_tokens", "n_predict", "num_predict", "max_new_tokens"}

func scan(body []byte) (f fields, err error) {
	err = rawjson.EachMember(body, func(key []byte, start, end int) bool {
		s := span{start, end}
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
			f.reasons = true
		case "options":
			f.inner(1, body, s)
		case "extra_body":
			f.inner(2, body, s)
		default:
			f.ceiling(0, key, s)
		}
		return true
	})
	return f, err
}

func (f *fields) ceiling(place int, key []byte, s span) {
	for i, name := range ceilingNames {
		if string(key) == name {
			f.ceilings[place*len(ceilingNames)+i] = s
		}
	}
}

// inner looks for ceilings in an object within the body. What is no object has none.
func (f *fields) inner(place int, body []byte, s span) {
	_ = rawjson.EachMember(s.in(body), func(key []byte, start, end int) bool {
		f.ceiling(place, key, span{s.start + start, s.start + end})
		return true
	})
}

// Request implements provider.Adapter.
func (*Adapter) Request(_ context.Context, c *provider.Call) (*provider.Request, error) {
	if translated(c) {
		return asChat(c)
	}
	return pass(c)
}

// signed finds ids of calls that carry a signature of Gemini. OpenAI takes at most 40 characters.
var signed = regexp.MustCompile(`id"\s*:\s*"gemini_[\w-]+"`)

// pass sends a request of the provider's own API on.
func pass(c *provider.Call) (*provider.Request, error) {
	if c.ID != "" || c.ContentType != "" {
		return forward(c)
	}
	if bytes.Contains(c.Body, []byte(`"gemini_`)) {
		own := *c
		own.Body = signed.ReplaceAllFunc(c.Body, func(member []byte) []byte {
			at := bytes.LastIndex(member, []byte(`"gemini_`))
			sum := sha256.Sum256(member[at:])
			return fmt.Appendf(member[:at:at], `"call_%x"`, sum[:16])
		})
		c = &own
	}
	f, err := scan(c.Body)
	if err != nil {
		return nil, bulkhead.NewError(bulkhead.CodeInvalidJSON, "The request body is not a JSON object.").WithCause(err)
	}
	header, err := header(c)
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
		if edits, err = addUsage(edits, c.Body, f.streamOptions); err != nil {
			return nil, err
		}
	}
	if c.MaxOutput > 0 && len(official(c)) > 0 {
		if edits, err = clamp(edits, c, &f); err != nil {
			return nil, err
		}
	}
	return &provider.Request{Path: "/" + string(c.Endpoint), Header: header, Body: rawjson.Splice(c.Body, edits), Verbatim: true}, nil
}

func addUsage(edits []rawjson.Edit, body []byte, s span) ([]rawjson.Edit, error) {
	raw := s.in(body)
	if s.end == 0 {
		return append(edits, rawjson.InsertMember(body, "stream_options", "{"+askUsage+"}")), nil
	}
	text := "{" + askUsage + "}"
	if !rawjson.IsNull(raw) {
		if raw[0] != '{' {
			return nil, invalidField("stream_options", "an object")
		}
		rest := rawjson.RemoveMember(raw, "include_usage")
		text = string(rawjson.Splice(rest, []rawjson.Edit{rawjson.InsertMember(rest, "include_usage", "true")}))
	}
	return append(edits, rawjson.Edit{Start: s.start, End: s.end, Text: text}), nil
}

// clamp lowers every ceiling that the request names to c.MaxOutput, and adds one
// where it names none that every server knows. A negative ceiling means "unlimited" to
// llama.cpp and Ollama, so it is replaced too.
func clamp(edits []rawjson.Edit, c *provider.Call, f *fields) ([]rawjson.Edit, error) {
	limit := strconv.FormatInt(c.MaxOutput, 10)
	bounded := false
	for i, s := range f.ceilings {
		raw := s.in(c.Body)
		if rawjson.IsNull(raw) {
			continue
		}
		name := ceilingNames[i%len(ceilingNames)]
		n, err := strconv.ParseInt(string(raw), 10, 64)
		if err != nil {
			return nil, invalidField(name, "an integer")
		}
		bounded = bounded || i < len(ceilingNames) && slices.Contains(official(c), name)
		if n < 0 || n > c.MaxOutput {
			edits = append(edits, rawjson.Edit{Start: s.start, End: s.end, Text: limit})
		}
	}
	if bounded {
		return edits, nil
	}
	name := newCeiling(c, f)
	if old := f.ceilings[slices.Index(ceilingNames[:], name)]; old.end != 0 { // it is there, as null
		return append(edits, rawjson.Edit{Start: old.start, End: old.end, Text: limit}), nil
	}
	return append(edits, rawjson.InsertMember(c.Body, name, limit)), nil
}

// official returns the ceilings that the API of the endpoint has.
func official(c *provider.Call) []string {
	return bulkhead.FindEndpoint(string(c.Endpoint)).MaxOutputFields
}

// newCeiling returns the field for a ceiling in a request that has none. In a chat it is
// max_tokens, which every server knows, but for OpenAI's models that reason: they refuse it.
func newCeiling(c *provider.Call, f *fields) string {
	names := official(c)
	if name := c.Options["max_tokens_field"]; slices.Contains(names, name) {
		return name
	}
	if f.ceilings[0].end != 0 || f.reasons || reasons(c.Model) {
		return names[0]
	}
	return names[len(names)-1]
}

// reasons reports whether a model's name is one of OpenAI's that reason: o1, o3-mini, gpt-5.
func reasons(model string) bool {
	model = model[strings.LastIndexByte(model, '/')+1:]
	digit := func(i int, low byte) bool { return i < len(model) && model[i] >= low && model[i] <= '9' }
	return strings.HasPrefix(model, "o") && digit(1, '1') || strings.HasPrefix(model, "gpt-") && digit(4, '5')
}

func header(c *provider.Call) (map[string]string, error) {
	var h map[string]string
	for _, o := range [...][2]string{{"OpenAI-Organization", c.Options["organization"]}, {"OpenAI-Project", c.Options["project"]}, {"OpenAI-Beta", c.Header["Openai-Beta"]}} {
		switch {
		case o[1] == "":
			continue
		case strings.ContainsFunc(o[1], func(r rune) bool { return r < ' ' || r >= 0x7f }):
			return nil, fmt.Errorf("header %s: want printable ASCII", o[0])
		case h == nil:
			h = make(map[string]string, 3)
		}
		h[o[0]] = o[1]
	}
	return h, nil
}

func invalidField(name, want string) error {
	return bulkhead.NewError(bulkhead.CodeInvalidType, "The field "+name+" must be "+want+".").WithParam(name)
}

// choices is how many choices the request asks for: n for every prompt.
func choices(c *provider.Call) int {
	f, err := scan(c.Body)
	if err != nil {
		return 1
	}
	n := 1
	if v, ok := rawjson.TokenCount(f.n.in(c.Body)); ok && v > 1 {
		n = int(min(v, 1024))
	}
	if c.Endpoint == bulkhead.Completions && isStrings(f.prompt.in(c.Body)) {
		prompts := 0
		// The prompt is valid: it is part of a body that was scanned.
		_ = rawjson.EachElement(f.prompt.in(c.Body), func([]byte) bool { prompts++; return true })
		n *= max(prompts, 1)
	}
	return n
}

// isStrings tells an array of prompts from an array of token numbers, which is
// one prompt.
func isStrings(raw []byte) bool {
	several := false
	err := rawjson.EachElement(raw, func(v []byte) bool {
		several = v[0] == '"' || v[0] == '['
		return false
	})
	return err == nil && several
}
