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

// reply is a finished answer.
type reply struct {
	*request
	id           string
	finish       translate.FinishReason
	output, said int64 // tokens in all, and in the events so far
}

// newReply makes the answer of q, whose text becomes that of the answer.
func newReply(c *provider.Call, q *request) *reply {
	h := fnv.New128a()
	h.Write(c.Body)
	r := &reply{request: q, id: hex.EncodeToString(h.Sum(nil))}
	if n := q.switches.Tokens; n > 0 {
		words := strings.Fields(cmp.Or(strings.TrimSpace(q.text), "echo"))
		for len(words) < n {
			words = append(words, words...)
		}
		q.text = strings.Join(words[:n], " ")
	}
	q.text = inFormat(q.format, q.text)
	if q.tool != "" {
		q.text, r.finish = `{"text":`+rawjson.Quote(q.text)+`}`, translate.ToolCalls
	}
	if r.output = CountTokens(q.text); q.ceiling > 0 && r.output > q.ceiling {
		end := 0
		for range q.ceiling {
			end += wordEnd(q.text[end:])
		}
		q.text, r.output, r.finish = q.text[:end], q.ceiling, translate.Length
	}
	return r
}

// wordEnd is the index behind the first word of s, or len(s).
func wordEnd(s string) int {
	start := len(s) - len(strings.TrimLeftFunc(s, unicode.IsSpace))
	if length := strings.IndexFunc(s[start:], unicode.IsSpace); length >= 0 {
		return start + length
	}
	return len(s)
}

// pieces cuts the text into as many pieces as the switches want, one a word by default;
// joined they are the text.
func (r *reply) pieces() (out []string) {
	rest := r.text
	for n := r.switches.Chunks; rest != ""; n-- {
		end := wordEnd(rest)
		if n > 0 {
			for end = max(1, len(rest)/n); end < len(rest) && !utf8.RuneStart(rest[end]); {
				end++
			}
		}
		out, rest = append(out, rest[:end]), rest[end:]
	}
	return out
}

// event returns what is said next: a piece of the text, or with end the rest of the answer.
func (r *reply) event(text string, end bool) []byte {
	e := event{ID: r.id, Text: text, End: end, Finish: r.finish}
	if r.tool != "" {
		e.Text, e.Arguments = "", text
	}
	if r.said == 0 {
		e.Call = r.tool
	}
	if r.said = min(r.said+CountTokens(text), r.output); end {
		r.said = r.output
	}
	e.Usage = bulkhead.Usage{Input: r.input, Output: r.said}
	raw, _ := json.Marshal(e) // it has texts and numbers only
	return raw
}
