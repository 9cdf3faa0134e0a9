package scan

import (
	"encoding/binary"
	"math/bits"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
)

// at reports whether the next byte is c.
func (s *scanner) at(c byte) bool { return s.pos < len(s.body) && s.body[s.pos] == c }

// atNumber reports whether the next byte can start a number.
func (s *scanner) atNumber() bool {
	return s.pos < len(s.body) && (s.body[s.pos] == '-' || isDigit(s.body[s.pos]))
}

func isDigit(c byte) bool { return c-'0' <= 9 }

// skipSpace skips JSON whitespace.
func (s *scanner) skipSpace() {
	for s.pos < len(s.body) {
		switch s.body[s.pos] {
		case ' ', '\t', '\n', '\r':
			s.pos++
		default:
			return
		}
	}
}

// readValue reads a value of any type.
func (s *scanner) readValue() *bulkhead.Error {
	if s.pos >= len(s.body) {
		return errJSON(s.pos, "it ends too early")
	}
	switch c := s.body[s.pos]; {
	case c == '"' && s.region == inMedia:
		return s.readMediaString()
	case c == '"':
		_, _, err := s.readRawString()
		return err
	case c == '{':
		return s.readObject(nestedObject)
	case c == '[':
		return s.readArray(nil)
	case c == '-' || isDigit(c):
		_, err := s.readNumber()
		return err
	case c == 't':
		return s.readLiteral("true")
	case c == 'f':
		return s.readLiteral("false")
	case c == 'n':
		return s.readLiteral("null")
	}
	return errJSON(s.pos, "expected a value")
}

// readLiteral reads true, false or null, as given by word.
func (s *scanner) readLiteral(word string) *bulkhead.Error {
	if len(s.body)-s.pos < len(word) || string(s.body[s.pos:s.pos+len(word)]) != word {
		return errJSON(s.pos, "expected a value")
	}
	s.pos += len(word)
	return nil
}

// readRawString reads a string. It returns the bytes between the quotes, and whether they contain
// escapes.
func (s *scanner) readRawString() (raw []byte, hasEscapes bool, err *bulkhead.Error) {
	start := s.pos + 1
	for i := start; ; {
		i = skipUnescapedStringBytes(s.body, i)
		if i >= len(s.body) {
			return nil, false, errJSON(i, "a string is not terminated")
		}
		switch s.body[i] {
		case '"':
			s.pos = i + 1
			return s.body[start:i], hasEscapes, nil
		case '\\':
			hasEscapes = true
			if i, err = s.skipEscape(i); err != nil {
				return nil, false, err
			}
		default:
			return nil, false, errJSON(i, "a string contains a control character")
		}
	}
}

// readString reads a string and unescapes it.
func (s *scanner) readString() ([]byte, *bulkhead.Error) {
	raw, hasEscapes, err := s.readRawString()
	if err == nil && hasEscapes {
		raw = unescape(raw)
	}
	return raw, err
}

// These masks have the lowest and the highest bit of each byte set.
const (
	lowBitOfEachByte  = 0x0101010101010101
	highBitOfEachByte = 0x8080808080808080
)

// skipUnescapedStringBytes returns the index of the first quote, backslash or control character at or after
// i. It tests eight bytes at a time: subtracting n from a byte sets its high bit if the byte was less
// than n. A borrow can cause false matches only above a true match, so the lowest match is correct.
func skipUnescapedStringBytes(b []byte, i int) int {
	for ; i+8 <= len(b); i += 8 {
		x := binary.LittleEndian.Uint64(b[i:])
		quote := x ^ lowBitOfEachByte*'"'
		slash := x ^ lowBitOfEachByte*'\\'
		hit := ((x-lowBitOfEachByte*0x20)&^x | (quote-lowBitOfEachByte)&^quote | (slash-lowBitOfEachByte)&^slash) & highBitOfEachByte
		if hit != 0 {
			return i + bits.TrailingZeros64(hit)>>3
		}
	}
	for ; i < len(b); i++ {
		if c := b[i]; c == '"' || c == '\\' || c < 0x20 {
			return i
		}
	}
	return i
}

// skipEscape validates the escape sequence at i and returns the index after it. It accepts an
// unpaired surrogate, because clients truncate texts within an emoji. readKey rejects those in keys.
func (s *scanner) skipEscape(i int) (int, *bulkhead.Error) {
	if i+1 >= len(s.body) {
		return i, errJSON(i, "a string is not terminated")
	}
	switch s.body[i+1] {
	case '"', '\\', '/', 'b', 'f', 'n', 'r', 't':
		return i + 2, nil
	case 'u':
		if _, ok := parseHex4(s.body, i+2); ok {
			return i + 6, nil
		}
	}
	return i, errJSON(i, "an escape is malformed")
}

// parseHex4 parses the four hexadecimal digits at b[i:].
func parseHex4(b []byte, i int) (rune, bool) {
	if i+4 > len(b) {
		return 0, false
	}
	var r rune
	for _, c := range b[i : i+4] {
		switch {
		case c-'0' <= 9:
			c -= '0'
		case c-'a' <= 5:
			c -= 'a' - 10
		case c-'A' <= 5:
			c -= 'A' - 10
		default:
			return 0, false
		}
		r = r<<4 | rune(c)
	}
	return r, true
}

// unescape decodes a string that readRawString has accepted. Unpaired surrogates become U+FFFD.
func unescape(raw []byte) []byte {
	out := make([]byte, 0, len(raw))
	for i := 0; i < len(raw); i++ {
		if raw[i] != '\\' {
			out = append(out, raw[i])
			continue
		}
		i++
		switch raw[i] {
		case 'b':
			out = append(out, '\b')
		case 'f':
			out = append(out, '\f')
		case 'n':
			out = append(out, '\n')
		case 'r':
			out = append(out, '\r')
		case 't':
			out = append(out, '\t')
		case 'u':
			r, _ := parseHex4(raw, i+1)
			i += 4
			if utf16.IsSurrogate(r) {
				low, _ := parseHex4(raw, i+3)
				r = utf16.DecodeRune(r, low)
				if r != utf8.RuneError && raw[i+1] == '\\' && raw[i+2] == 'u' {
					i += 6
				} else {
					r = utf8.RuneError
				}
			}
			out = utf8.AppendRune(out, r)
		default:
			out = append(out, raw[i])
		}
	}
	return out
}

// readNumber reads a number and returns its text.
func (s *scanner) readNumber() ([]byte, *bulkhead.Error) {
	start := s.pos
	if s.at('-') {
		s.pos++
	}
	if s.at('0') {
		s.pos++
	} else if !s.skipDigits() {
		return nil, errJSON(start, "a number is malformed")
	}
	if s.at('.') {
		s.pos++
		if !s.skipDigits() {
			return nil, errJSON(start, "a number is malformed")
		}
	}
	exp := s.at('e') || s.at('E')
	if exp {
		s.pos++
		if s.at('+') || s.at('-') {
			s.pos++
		}
		if !s.skipDigits() {
			return nil, errJSON(start, "a number is malformed")
		}
	}
	text := s.body[start:s.pos]
	if len(text) > MaxNumber {
		return nil, errJSON(start, "a number is too long")
	}
	// Some parsers reject a number beyond the range of float64, and others read it as infinity. Such
	// a number needs an exponent or more than 300 digits.
	if exp || len(text) > 300 {
		if _, err := strconv.ParseFloat(string(text), 64); err != nil {
			return nil, errJSON(start, "a number is out of range")
		}
	}
	return text, nil
}

// skipDigits skips digits and reports whether there were any.
func (s *scanner) skipDigits() bool {
	start := s.pos
	for s.pos < len(s.body) && isDigit(s.body[s.pos]) {
		s.pos++
	}
	return s.pos > start
}
