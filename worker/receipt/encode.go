package receipt

import (
	"strconv"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
)

// AppendJSON appends the canonical encoding of r to dst. It is a compact JSON object with members in
// struct order, empty optional members omitted, and money as decimal strings.
//
// The output equals that of encoding/json without HTML escaping. The only difference is invalid
// UTF-8, which no valid receipt contains: it becomes a literal U+FFFD instead of an escape sequence.
func (r *Receipt) AppendJSON(dst []byte) []byte {
	w := jsonWriter{append(dst, '{'), true}
	w.string("tenant", string(r.Tenant))
	w.uint("seq", r.Seq)
	w.uint("epoch", uint64(r.Epoch))
	w.string("request_id", string(r.Request))
	w.int("attempt", int64(r.Attempt))
	w.bool("final", r.Final)
	w.string("outcome", string(r.Outcome))
	w.optionalBool("unknown", r.Unknown)
	w.optionalString("code", r.Code)
	w.int("status", int64(r.Status))

	w.int("started_at", r.StartedAt)
	w.int("settled_at", r.SettledAt)
	w.string("day", r.Day)

	w.string("project", r.Project)
	w.string("env", r.Env)
	w.string("service_account", r.Account)
	w.string("key_id", string(r.Key))
	w.string("key_owner", r.KeyOwner)
	w.optionalString("user", r.User)
	w.optionalString("feature", r.Feature)

	w.string("endpoint", r.Endpoint)
	w.string("model", r.Model)
	w.optionalString("provider", r.Provider)
	w.optionalString("upstream_model", r.UpstreamModel)

	w.usage("usage", r.Usage)
	w.optionalBool("estimated", r.Estimated)
	w.optionalBool("suspect", r.Suspect)
	w.money("cost", r.Cost)
	w.optionalBool("unpriced", r.Unpriced)
	if r.UpperBound != 0 {
		w.money("upper_bound", r.UpperBound)
	}
	w.optionalString("currency", r.Currency)
	w.optionalString("price_book", r.PriceBook)

	w.int("latency_ms", r.LatencyMS)
	w.int("queue_ms", r.QueueMS)
	if r.FirstMS != 0 {
		w.int("first_ms", r.FirstMS)
	}
	w.optionalBool("stream", r.Stream)
	if r.Clamped != 0 {
		w.int("clamped", r.Clamped)
	}
	w.optionalString("claim", r.Claim)
	w.optionalString("interval", r.Interval)
	if r.HeldMS != 0 {
		w.int("held_ms", r.HeldMS)
	}
	w.optionalString("profile", r.Profile)
	w.optionalString("found", r.Masked)
	w.optionalString("instructions", r.Instructions)
	w.optionalString("request_hash", r.RequestHash)
	w.optionalString("response_hash", r.ResponseHash)
	w.string("salt", r.Salt)
	return append(w.buf, '}')
}

// jsonWriter appends the members of a JSON object to a buffer.
type jsonWriter struct {
	buf           []byte
	isFirstMember bool // no member has been written yet
}

func (w *jsonWriter) name(name string) {
	if !w.isFirstMember {
		w.buf = append(w.buf, ',')
	}
	w.isFirstMember = false
	w.buf = append(w.buf, '"')
	w.buf = append(w.buf, name...)
	w.buf = append(w.buf, '"', ':')
}

func (w *jsonWriter) string(name, value string) {
	w.name(name)
	w.buf = appendJSONString(w.buf, value)
}

func (w *jsonWriter) uint(name string, value uint64) {
	w.name(name)
	w.buf = strconv.AppendUint(w.buf, value, 10)
}

func (w *jsonWriter) int(name string, value int64) {
	w.name(name)
	w.buf = strconv.AppendInt(w.buf, value, 10)
}

func (w *jsonWriter) bool(name string, value bool) {
	w.name(name)
	w.buf = strconv.AppendBool(w.buf, value)
}

// optionalString writes a string member unless it is empty.
func (w *jsonWriter) optionalString(name, value string) {
	if value != "" {
		w.string(name, value)
	}
}

// optionalBool writes a boolean member only if it is true.
func (w *jsonWriter) optionalBool(name string, value bool) {
	if value {
		w.bool(name, value)
	}
}

func (w *jsonWriter) money(name string, value bulkhead.Money) {
	w.name(name)
	w.buf = append(w.buf, '"')
	w.buf = value.Append(w.buf)
	w.buf = append(w.buf, '"')
}

// usage writes the token counts. The classes up to ClassReasoning are always present; the others are
// omitted if they are zero.
func (w *jsonWriter) usage(name string, u bulkhead.Usage) {
	w.name(name)
	inner := jsonWriter{append(w.buf, '{'), true}
	for c := range bulkhead.Class(bulkhead.NumClasses) {
		if n := *u.Counter(c); c <= bulkhead.ClassReasoning || n != 0 {
			inner.int(c.Name(), n)
		}
	}
	w.buf = inner.buf
	w.buf = append(w.buf, '}')
}

const hexDigits = "0123456789abcdef"

// appendJSONString appends s as a quoted JSON string.
func appendJSONString(b []byte, s string) []byte {
	b = append(b, '"')
	start := 0
	for i := 0; i < len(s); {
		c := s[i]
		if c < utf8.RuneSelf {
			if c >= ' ' && c != '"' && c != '\\' {
				i++
				continue
			}
			b = append(b, s[start:i]...)
			b = appendEscape(b, c)
			i++
			start = i
			continue
		}
		r, n := utf8.DecodeRuneInString(s[i:])
		if r == utf8.RuneError && n == 1 {
			b = append(b, s[start:i]...)
			b = append(b, "\ufffd"...)
			i++
			start = i
			continue
		}
		if r == '\u2028' || r == '\u2029' { // encoding/json escapes these JavaScript line terminators
			b = append(b, s[start:i]...)
			b = append(b, '\\', 'u', '2', '0', '2', hexDigits[r&0xf])
			i += n
			start = i
			continue
		}
		i += n
	}
	b = append(b, s[start:]...)
	return append(b, '"')
}

func appendEscape(b []byte, c byte) []byte {
	switch c {
	case '"', '\\':
		return append(b, '\\', c)
	case '\b':
		return append(b, '\\', 'b')
	case '\f':
		return append(b, '\\', 'f')
	case '\n':
		return append(b, '\\', 'n')
	case '\r':
		return append(b, '\\', 'r')
	case '\t':
		return append(b, '\\', 't')
	}
	return append(b, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&0xf])
}
