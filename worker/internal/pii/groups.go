package pii

import (
	"strings"
	"unicode/utf8"
)

// A sensitive value that consists only of digits has from minIdentifierDigits to maxIdentifierDigits of them.
const (
	minIdentifierDigits = 7
	maxIdentifierDigits = 20
)

// digitGroups is a number whose digits may be written in groups, such as 4539 1488 0343 6467.
type digitGroups struct {
	digits    [maxIdentifierDigits]byte // values from 0 to 9
	numDigits int                       // number of digits
	numGroups int                       // number of groups
	// endOffsetByDigitCount[n] is the text offset after the nth digit if an identifier can end there, and otherwise 0.
	endOffsetByDigitCount [maxIdentifierDigits + 1]int
}

// read parses the groups that start at s[i], with up to maxSeparators separators between two groups.
// Parentheses count as separators only if maxSeparators is greater than 1.
func (g *digitGroups) read(s string, i, maxSeparators int) {
	for {
		lengthBefore := g.numDigits
		for ; i < len(s) && isDigit(s[i]); i++ {
			if g.numDigits == maxIdentifierDigits {
				// Drop this group: it is a separate number that follows the identifier, like the expiry date after
				// a card number.
				g.numDigits = lengthBefore
				return
			}
			g.digits[g.numDigits] = s[i] - '0'
			g.numDigits++
		}
		g.numGroups++
		if i == len(s) || !isLetter(s[i]) {
			g.endOffsetByDigitCount[g.numDigits] = i
		}

		next := i
		for k := 0; k < maxSeparators && next < len(s); k++ {
			next += separatorLen(s[next:], maxSeparators > 1)
		}
		if next == i || next == len(s) || !isDigit(s[next]) {
			return
		}
		i = next
	}
}

// separatorLen returns the length in bytes of the group separator at the start of s, or 0 if there is
// none. s must not be empty.
func separatorLen(s string, allowParentheses bool) int {
	const jsonEscapeLen = len(`\u00a0`)
	switch s[0] {
	case ' ', '-', '.', '/':
		return 1
	case '(', ')':
		if allowParentheses {
			return 1
		}
	case '\\': // an escaped space or dash, in JSON that is embedded in other text
		if strings.HasPrefix(s, `\u00a0`) || (strings.HasPrefix(s, `\u20`) && len(s) > jsonEscapeLen) {
			return jsonEscapeLen
		}
	}
	if s[0] < utf8.RuneSelf {
		return 0
	}
	if r, size := utf8.DecodeRuneInString(s); isUnicodeSeparator(r) {
		return size
	}
	return 0
}

// isUnicodeSeparator reports whether r is a non-ASCII space, dash or invisible character.
func isUnicodeSeparator(r rune) bool {
	switch r {
	case '\u00a0', '\u00ad', '\u202f', '\u2060', '\u2212', '\ufeff':
		return true
	}
	return r >= '\u2000' && r <= '\u2015'
}

// spaceOrHyphenLen is like separatorLen, but accepts only spaces and hyphens. s may be empty.
func spaceOrHyphenLen(s string) int {
	if s == "" || s[0] == '.' || s[0] == '/' {
		return 0
	}
	return separatorLen(s, false)
}
