package rawjson

import (
	"bytes"
	"encoding/json"
	"errors"

	"github.com/bulkhead-ai/bulkhead"
)

// ErrMalformed says that bytes which should be JSON are not.
var ErrMalformed = errors.New("malformed json")

// maxDepth bounds the nesting that Strings follows.
const maxDepth = 64

// EachMember calls f with every member of the JSON object in b: its key, decoded,
// and the span of its raw value in b, until f says false. It touches every byte
// once and copies nothing. It is a locator, not a validator: it fails on bytes
// whose structure it cannot follow, and may accept others that are not JSON.
func EachMember(b []byte, f func(key []byte, start, end int) bool) error {
	i := space(b, 0)
	if i >= len(b) || b[i] != '{' {
		return ErrMalformed
	}
	if i = space(b, i+1); i < len(b) && b[i] == '}' {
		return nil
	}
	for {
		if i >= len(b) || b[i] != '"' {
			return ErrMalformed
		}
		end := skipString(b, i)
		if end < 0 {
			return ErrMalformed
		}
		key := unescaped(b[i:end])
		if i = space(b, end); i >= len(b) || b[i] != ':' {
			return ErrMalformed
		}
		start := space(b, i+1)
		if end = skipValue(b, start); end < 0 {
			return ErrMalformed
		}
		if !f(key, start, end) {
			return nil
		}
		var last bool
		if i, last = separator(b, end, '}'); last {
			return nil
		}
	}
}

// EachElement calls f with every raw element of the JSON array in b, like EachMember.
func EachElement(b []byte, f func(value []byte) bool) error {
	i := space(b, 0)
	if i >= len(b) || b[i] != '[' {
		return ErrMalformed
	}
	if i = space(b, i+1); i < len(b) && b[i] == ']' {
		return nil
	}
	for {
		end := skipValue(b, i)
		if end < 0 {
			return ErrMalformed
		}
		if !f(b[i:end]) {
			return nil
		}
		var last bool
		if i, last = separator(b, end, ']'); last {
			return nil
		}
	}
}

// separator moves behind the comma at i; last says that the closing byte is
// there instead. Anything else leads to an index at which no value starts.
func separator(b []byte, i int, closing byte) (next int, last bool) {
	i = space(b, i)
	if i < len(b) && b[i] == closing {
		return i, true
	}
	if i < len(b) && b[i] == ',' {
		return space(b, i+1), false
	}
	return len(b), false
}

// EachText calls f with every string and number of the valid JSON in b at any depth: its span, how
// many objects and arrays it is in, and the raw name of the last member that began. Names come, too,
// with nil as member.
func EachText(b []byte, f func(member []byte, start, end, depth int)) {
	var member []byte
	for i, depth := 0, 0; i < len(b); i++ {
		switch c := b[i]; {
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		case c == '"':
			end := skipString(b, i)
			if end < 0 {
				return
			}
			if next := space(b, end); next < len(b) && b[next] == ':' {
				f(nil, i, end, depth)
				member = b[i+1 : end-1]
			} else {
				f(member, i, end, depth)
			}
			i = end - 1
		case c == '-' || c-'0' <= 9:
			end := skipValue(b, i)
			if end < 0 {
				return
			}
			f(member, i, end, depth)
			i = end - 1
		}
	}
}

// Find returns the raw value of a member of the JSON object in b, nil when there
// is none.
func Find(b []byte, name string) (value []byte) {
	// A malformed object holds no member that could be relied upon.
	if EachMember(b, func(key []byte, start, end int) bool {
		if string(key) == name {
			value = b[start:end]
		}
		return value == nil
	}) != nil {
		return nil
	}
	return value
}

// IsNull reports whether a raw value is absent or null.
func IsNull(raw []byte) bool { return len(raw) == 0 || raw[0] == 'n' }

// String decodes a raw JSON string, and reports whether it is one.
func String(raw []byte) (string, bool) {
	if len(raw) < 2 || raw[0] != '"' {
		return "", false
	}
	if bytes.IndexByte(raw, '\\') < 0 {
		return string(raw[1 : len(raw)-1]), true
	}
	var s string
	if json.Unmarshal(raw, &s) != nil {
		return "", false
	}
	return s, true
}

// TokenCount reads a raw token count strictly: an integer of decimal digits within
// 0..bulkhead.MaxTokens. Signs, fractions, exponents and strings are not one.
func TokenCount(raw []byte) (int64, bool) {
	if len(raw) == 0 || len(raw) > 13 || raw[0] == '0' && len(raw) > 1 {
		return 0, false
	}
	var n int64
	for _, c := range raw {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + int64(c-'0')
	}
	if n > bulkhead.MaxTokens {
		return 0, false
	}
	return n, true
}

// TextBytes sums the raw lengths of the strings inside a JSON value, keys and
// the members named in except left out: an upper bound of the generated text in
// it, because escapes only make text longer. Pictures and sound in base64 count as a 256th
// of their length, which is a token for each KiB where text has one for four bytes: Gemini
// takes 1290 tokens for a picture of 1 to 2 MB, OpenAI 20 for a second of sound in 48 kB.
func TextBytes(raw []byte, except ...string) int64 { return textBytes(raw, except, 0) }

func textBytes(raw []byte, except []string, depth int) (n int64) {
	if len(raw) == 0 || depth > maxDepth {
		return int64(len(raw))
	}
	var err error
	switch raw[0] {
	case '"':
		return UnescapedBytes(raw) - 2
	case '{':
		err = EachMember(raw, func(key []byte, start, end int) bool {
			for _, name := range except {
				if string(key) == name {
					return true
				}
			}
			size := textBytes(raw[start:end], except, depth+1)
			if raw[start] == '"' && size >= 1024 && holdsFile(key) {
				size /= 256
			}
			n += size
			return true
		})
	case '[':
		err = EachElement(raw, func(v []byte) bool { n += textBytes(v, except, depth+1); return true })
	}
	if err != nil {
		return int64(len(raw))
	}
	return n
}

// UnescapedBytes returns the length of valid JSON in which an escape such as \u4f60 counts
// as the three bytes that the character has otherwise: many clients and servers escape all
// but ASCII.
func UnescapedBytes(raw []byte) int64 {
	n := int64(len(raw))
	for {
		at := bytes.IndexByte(raw, '\\')
		if at < 0 || at+1 >= len(raw) {
			return n
		}
		if raw[at+1] == 'u' {
			n -= 3
		}
		raw = raw[at+2:]
	}
}

// holdsFile reports whether a long string below key is a file in base64, in the answers of
// all endpoints.
func holdsFile(key []byte) bool {
	switch string(key) {
	case "data", "url", "image_url", "b64_json", "result":
		return true
	}
	return false
}

func space(b []byte, i int) int {
	for i < len(b) && (b[i] == ' ' || b[i] == '\n' || b[i] == '\r' || b[i] == '\t') {
		i++
	}
	return i
}

// skipString returns the index behind the string that starts at i, or -1.
func skipString(b []byte, i int) int {
	for j := i + 1; ; j++ {
		j = quote(b, j)
		if j < 0 {
			return -1
		}
		k := j
		for b[k-1] == '\\' {
			k--
		}
		if (j-k)%2 == 0 {
			return j + 1
		}
	}
}

// shortString is how far a loop beats the call of bytes.IndexByte; nearly all
// keys are shorter.
const shortString = 16

// quote returns the index of the next quote at or after i, or -1.
func quote(b []byte, i int) int {
	end := min(i+shortString, len(b))
	for ; i < end; i++ {
		if b[i] == '"' {
			return i
		}
	}
	n := bytes.IndexByte(b[i:], '"')
	if n < 0 {
		return -1
	}
	return i + n
}

// skipValue returns the index behind the value that starts at i, or -1.
func skipValue(b []byte, i int) int {
	if i >= len(b) {
		return -1
	}
	switch b[i] {
	case '"':
		return skipString(b, i)
	case '{', '[':
		return skipNested(b, i)
	case '}', ']', ',', ':':
		return -1
	}
	for i < len(b) {
		switch b[i] {
		case ',', '}', ']', ' ', '\n', '\r', '\t':
			return i
		case '"', '{', '[', ':':
			return -1
		}
		i++
	}
	return i
}

func skipNested(b []byte, i int) int {
	for depth := 0; i < len(b); i++ {
		switch b[i] {
		case '"':
			if i = skipString(b, i); i < 0 {
				return -1
			}
			i--
		case '{', '[':
			depth++
		case '}', ']':
			if depth--; depth == 0 {
				return i + 1
			}
		}
	}
	return -1
}

// unescaped decodes a quoted key; keys without escapes, nearly all, are not copied.
func unescaped(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1]
	}
	var s string
	if json.Unmarshal(quoted, &s) != nil {
		return quoted
	}
	return []byte(s)
}
