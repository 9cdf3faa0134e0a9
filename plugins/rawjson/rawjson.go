// Package rawjson locates and edits values in encoded JSON without decoding it.
//
// The gateway must forward unknown fields byte for byte, and request bodies can be megabytes long.
// Decoding and encoding them again would reorder keys, change numbers and cost CPU time. These
// functions instead return subslices and offsets of the original bytes, and Splice applies edits to
// them. They do not validate: the worker's scan package does that once for each request.
package rawjson

import (
	"bytes"
	"encoding/json"
	"errors"

	"github.com/bulkhead-ai/bulkhead"
)

// ErrMalformed is returned for input whose JSON structure cannot be followed.
var ErrMalformed = errors.New("malformed json")

// maxNestingDepth is the nesting depth up to which TextBytes descends into a value.
const maxNestingDepth = 64

// EachMember calls f with the decoded key of each member of the JSON object b and the offsets of its
// raw value in b, until f returns false. It makes one pass and does not copy values. It returns
// ErrMalformed if it cannot follow the structure, but may accept some invalid JSON.
func EachMember(b []byte, f func(key []byte, start, end int) bool) error {
	i := skipSpace(b, 0)
	if i >= len(b) || b[i] != '{' {
		return ErrMalformed
	}
	if i = skipSpace(b, i+1); i < len(b) && b[i] == '}' {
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
		key := unquoteKey(b[i:end])
		if i = skipSpace(b, end); i >= len(b) || b[i] != ':' {
			return ErrMalformed
		}
		start := skipSpace(b, i+1)
		if end = skipValue(b, start); end < 0 {
			return ErrMalformed
		}
		if !f(key, start, end) {
			return nil
		}
		var last bool
		if i, last = skipSeparator(b, end, '}'); last {
			return nil
		}
	}
}

// EachElement is like EachMember, but calls f with each raw element of the JSON array b.
func EachElement(b []byte, f func(value []byte) bool) error {
	i := skipSpace(b, 0)
	if i >= len(b) || b[i] != '[' {
		return ErrMalformed
	}
	if i = skipSpace(b, i+1); i < len(b) && b[i] == ']' {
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
		if i, last = skipSeparator(b, end, ']'); last {
			return nil
		}
	}
}

// skipSeparator returns the offset of the next value after the comma at or after offset i. last is
// true if it finds the closing bracket instead. For any other byte it returns len(b).
func skipSeparator(b []byte, i int, closing byte) (next int, last bool) {
	i = skipSpace(b, i)
	if i < len(b) && b[i] == closing {
		return i, true
	}
	if i < len(b) && b[i] == ',' {
		return skipSpace(b, i+1), false
	}
	return len(b), false
}

// EachText calls f for each string, number and object key at any depth of the valid JSON b. f gets
// the most recent raw key, the offsets of the token, and the number of enclosing objects and arrays.
// For an object key, member is nil.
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
			if next := skipSpace(b, end); next < len(b) && b[next] == ':' {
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

// Find returns the raw value of the named member of the JSON object b. It returns nil if there is no
// such member or the object is malformed before it.
func Find(b []byte, name string) (value []byte) {
	err := EachMember(b, func(key []byte, start, end int) bool {
		if string(key) == name {
			value = b[start:end]
		}
		return value == nil
	})
	if err != nil {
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

// TokenCount parses a raw token count and reports whether it is an integer in 0..bulkhead.MaxTokens.
// Signs, leading zeros, fractions, exponents and strings are rejected.
func TokenCount(raw []byte) (int64, bool) {
	hasLeadingZero := len(raw) > 1 && raw[0] == '0'
	if len(raw) == 0 || len(raw) > 13 || hasLeadingZero {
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

// TextBytes returns an upper bound of the bytes of text in the JSON value raw. It sums the lengths of
// all strings, except for object keys and the members named in except.
//
// Base64 images and audio count as 1/256 of their length, which gives one token per KiB where text
// has one per four bytes. For comparison, Gemini charges 1290 tokens for an image of 1 to 2 MB, and
// OpenAI 20 tokens for a second of audio in 48 kB.
func TextBytes(raw []byte, except ...string) int64 { return textBytes(raw, except, 0) }

func textBytes(raw []byte, except []string, depth int) (n int64) {
	if len(raw) == 0 || depth > maxNestingDepth {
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
			if raw[start] == '"' && size >= 1024 && holdsBase64File(key) {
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

// UnescapedBytes returns the length of valid JSON with each escape such as \u4f60 counted as three
// bytes, the usual UTF-8 length of such a character. Many clients and servers escape all non-ASCII
// characters, which would otherwise inflate token estimates.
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

// holdsBase64File reports whether a long string under key is a base64-encoded file in the responses
// of any endpoint.
func holdsBase64File(key []byte) bool {
	switch string(key) {
	case "data", "url", "image_url", "b64_json", "result":
		return true
	}
	return false
}

// skipSpace returns the offset of the first byte at or after i that is not whitespace.
func skipSpace(b []byte, i int) int {
	for i < len(b) && (b[i] == ' ' || b[i] == '\n' || b[i] == '\r' || b[i] == '\t') {
		i++
	}
	return i
}

// skipString returns the offset after the string that starts at i, or -1 if it is not terminated.
func skipString(b []byte, i int) int {
	for j := i + 1; ; j++ {
		j = indexQuote(b, j)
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

// maxLengthForBytewiseQuoteSearch is the length up to which a plain loop is faster than bytes.IndexByte. Nearly all
// keys are shorter.
const maxLengthForBytewiseQuoteSearch = 16

// indexQuote returns the offset of the first double quote at or after i, or -1.
func indexQuote(b []byte, i int) int {
	end := min(i+maxLengthForBytewiseQuoteSearch, len(b))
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

// skipValue returns the offset after the value that starts at i, or -1 if it is malformed.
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

// skipNested returns the offset after the object or array that starts at i, or -1 if it is not closed.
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
			depth--
			if depth == 0 {
				return i + 1
			}
		}
	}
	return -1
}

// unquoteKey decodes a quoted object key. It does not copy a key without escapes.
func unquoteKey(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1]
	}
	var s string
	if json.Unmarshal(quoted, &s) != nil {
		return quoted
	}
	return []byte(s)
}
