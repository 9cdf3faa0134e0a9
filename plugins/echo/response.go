package echo

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"hash/fnv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// response is a generated response and the progress of sending it.
type response struct {
	id           string
	text         string // generated text, or the arguments of the tool call
	toolName     string // name of the called tool, if any
	finish       translate.FinishReason
	inputTokens  int64 // prompt tokens
	outputTokens int64 // generated tokens
	sentTokens   int64 // generated tokens in the events so far
}

// newResponse generates the response to req, which was parsed from c.
func newResponse(c *provider.Call, req *request) *response {
	hash := fnv.New128a()
	hash.Write(c.Body)
	r := &response{id: hex.EncodeToString(hash.Sum(nil)), text: req.text, toolName: req.toolName, inputTokens: req.inputTokens}

	if n := req.options.Tokens; n > 0 {
		words := strings.Fields(cmp.Or(strings.TrimSpace(r.text), "echo"))
		for len(words) < n {
			words = append(words, words...)
		}
		r.text = strings.Join(words[:n], " ")
	}
	r.text = applyResponseFormat(req.format, r.text)
	if r.toolName != "" {
		r.text = `{"text":` + rawjson.Quote(r.text) + `}`
		r.finish = translate.ToolCalls
	}

	r.outputTokens = CountTokens(r.text)
	if req.maxOutputTokens > 0 && r.outputTokens > req.maxOutputTokens {
		end := 0
		for range req.maxOutputTokens {
			end += wordEnd(r.text[end:])
		}
		r.text = r.text[:end]
		r.outputTokens = req.maxOutputTokens
		r.finish = translate.Length
	}
	return r
}

// wordEnd returns the offset after the first word of s, or len(s) if no whitespace follows it.
func wordEnd(s string) int {
	start := len(s) - len(strings.TrimLeftFunc(s, unicode.IsSpace))
	if length := strings.IndexFunc(s[start:], unicode.IsSpace); length >= 0 {
		return start + length
	}
	return len(s)
}

// splitText splits the text into n chunks of similar size, or into words if n is 0.
func (r *response) splitText(n int) (out []string) {
	for rest := r.text; rest != ""; n-- {
		end := wordEnd(rest)
		if n > 0 {
			end = max(1, len(rest)/n)
			for end < len(rest) && !utf8.RuneStart(rest[end]) {
				end++
			}
		}
		out, rest = append(out, rest[:end]), rest[end:]
	}
	return out
}

// nextEvent returns the encoded event that carries text. If end is true, it is the last event.
func (r *response) nextEvent(text string, end bool) []byte {
	e := event{ID: r.id, Text: text, End: end, Finish: r.finish}
	if r.toolName != "" {
		e.Text, e.Arguments = "", text
	}
	if r.sentTokens == 0 {
		e.Call = r.toolName
	}

	r.sentTokens = min(r.sentTokens+CountTokens(text), r.outputTokens)
	if end {
		r.sentTokens = r.outputTokens
	}
	e.Usage = bulkhead.Usage{Input: r.inputTokens, Output: r.sentTokens}
	raw, _ := json.Marshal(e) // cannot fail for strings and integers
	return raw
}
