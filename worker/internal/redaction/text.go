// Package redaction removes credentials, network addresses, account IDs and quoted prompts from a provider's error
// message, so that the rest can be shown to the client and kept in the request log.
//
// A client controls part of the message, because providers quote invalid values. It could therefore submit guesses
// and watch which of them are redacted. No rule lets it recover a credential that way: a credential is recognized only
// as a whole or by blocks at fixed offsets, so a correct guess does not help with the next one. Names are recognized
// only as a whole, and patterns by their form. HideQuotesOf gives no such guarantee, because it matches at any offset.
package redaction

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Placeholder replaces each redacted part of a text.
const Placeholder = "[redacted]"

// Text is a message and the parts of it that have been hidden so far. The Hide methods search a decoded copy, so they
// also find text with JSON, Python or URL escapes. A Text is not safe for concurrent use.
type Text struct {
	original string // one line of printable UTF-8
	hidden   []bool // for each byte of original
	decoded  string
	offsets  []int // for each byte of decoded and for its end, the corresponding offset in original

	// windows maps each substring of decoded with minQuoteBytes bytes to its offsets. HideQuotesOf builds it.
	windows map[string][]int
}

// NewText returns a Text for message. It replaces invalid UTF-8, drops control and invisible characters, and turns
// each run of whitespace into one space. The work of each method grows with len(message), which the caller must
// bound.
func NewText(message string) *Text {
	printable := strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) || unicode.IsPrint(r) {
			return r
		}
		return -1
	}, message)

	t := &Text{original: strings.Join(strings.Fields(printable), " ")}
	t.hidden = make([]bool, len(t.original))
	t.decoded = decode(t.original, func(offset int) { t.offsets = append(t.offsets, offset) })
	t.offsets = append(t.offsets, len(t.original))
	return t
}

// String returns the message with Placeholder in place of each hidden part.
func (t *Text) String() string {
	var out strings.Builder
	for i, hidden := range t.hidden {
		switch {
		case !hidden:
			out.WriteByte(t.original[i])
		case i == 0 || !t.hidden[i-1]:
			out.WriteString(Placeholder)
		}
	}
	return strings.ToValidUTF8(out.String(), "") // a hidden part may end within a character
}

// Truncate returns text if it has at most maxBytes bytes, and otherwise its start and an ellipsis in that many bytes.
func Truncate(text string, maxBytes int) string {
	const ellipsis = "..."
	if len(text) <= maxBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxBytes-len(ellipsis)], "") + ellipsis
}

// hide hides t.decoded[start:end].
func (t *Text) hide(start, end int) {
	for i := t.offsets[start]; i < t.offsets[end]; i++ {
		t.hidden[i] = true
	}
}

// hideWords hides t.decoded[start:end] together with the rest of the words in which that range starts and ends.
func (t *Text) hideWords(start, end int) {
	for start > 0 && isWordByte(t.decoded[start]) && isWordByte(t.decoded[start-1]) {
		start--
	}
	for end < len(t.decoded) && isWordByte(t.decoded[end-1]) && isWordByte(t.decoded[end]) {
		end++
	}
	t.hide(start, end)
}

// isWholeWord reports whether t.decoded[start:end] is not part of a longer word.
func (t *Text) isWholeWord(start, end int) bool {
	continuesLeft := start > 0 && isWordByte(t.decoded[start-1])
	continuesRight := end < len(t.decoded) && isWordByte(t.decoded[end])
	return !continuesLeft && !continuesRight
}

// forEachIndex calls visit with the range of each occurrence of substring, which must not be empty, in text.
func forEachIndex(text, substring string, visit func(start, end int)) {
	for from := 0; ; {
		i := strings.Index(text[from:], substring)
		if i < 0 {
			return
		}
		visit(from+i, from+i+len(substring))
		from += i + 1
	}
}

// isWordByte reports whether c can be part of a name or an API key.
func isWordByte(c byte) bool { return classOf(c) != otherClass || c == '_' || c == '-' }

// decode returns text with its escapes resolved and each run of whitespace turned into one space. For each byte of the
// result, it calls recordOffset with the offset in text that the byte comes from.
func decode(text string, recordOffset func(int)) string {
	out := make([]byte, 0, len(text))
	for i := 0; i < len(text); {
		start := len(out)
		var size int
		out, size = appendDecoded(out, text[i:])
		if c := out[start]; c == ' ' || c == '\n' || c == '\r' || c == '\t' {
			out[start] = ' '
			if start > 0 && out[start-1] == ' ' {
				out = out[:start]
			}
		}
		for range len(out) - start {
			recordOffset(i)
		}
		i += size
	}
	return string(out)
}

// appendDecoded appends the first byte or escape sequence of text to out, and returns its size in text. It accepts
// several backslashes in an escape, because errors pass through proxies that quote them again.
func appendDecoded(out []byte, text string) (extended []byte, size int) {
	if text[0] == '%' && len(text) >= len("%00") {
		if c, err := strconv.ParseUint(text[1:3], 16, 8); err == nil {
			return append(out, byte(c)), len("%00")
		}
	}
	if text[0] != '\\' {
		return append(out, text[0]), 1
	}

	if r, size := parseUnicodeEscape(text); size > 0 {
		if low, lowSize := parseUnicodeEscape(text[size:]); utf16.IsSurrogate(r) && lowSize > 0 {
			return utf8.AppendRune(out, utf16.DecodeRune(r, low)), size + lowSize
		}
		return utf8.AppendRune(out, r), size
	}
	rest := strings.TrimLeft(text, `\`)
	backslashes := len(text) - len(rest)
	switch {
	case rest == "":
	case strings.IndexByte("nrt", rest[0]) >= 0:
		return append(out, ' '), backslashes + 1
	case strings.IndexByte(`"'/`, rest[0]) >= 0:
		return append(out, rest[0]), backslashes + 1
	}
	return append(out, '\\'), backslashes
}

// parseUnicodeEscape returns the value and the size of the escape \uXXXX at the start of text. size is 0 if there is none.
func parseUnicodeEscape(text string) (r rune, size int) {
	rest := strings.TrimLeft(text, `\`)
	if len(rest) == len(text) || len(rest) < len("u0000") || rest[0] != 'u' {
		return 0, 0
	}
	value, err := strconv.ParseUint(rest[1:5], 16, 16)
	if err != nil {
		return 0, 0
	}
	return rune(value), len(text) - len(rest) + len("u0000")
}
