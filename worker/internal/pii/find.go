package pii

import (
	"strings"
	"unicode/utf8"
)

const (
	// maxLettersBeforeDigits is the maximum number of letters before the first digit of an identifier, such as an
	// IBAN, that the detectors can find.
	maxLettersBeforeDigits = 7
	// keywordContextBytes is how many bytes before a possible identifier are searched for a keyword that
	// confirms it, such as "passport".
	keywordContextBytes = 48
)

// sensitiveValueHintBytes is 1 for the bytes at which the search for sensitive values takes a closer look. They are
// common in such values and rare in other text: digits, "@", one character of each secret's prefix, and the
// first UTF-8 bytes of digits in other scripts.
var sensitiveValueHintBytes = func() (table [256]byte) {
	for _, c := range []byte("0123456789@\xd9\xdb\xdf\xe0\xe1\xea\xef\xf0") {
		table[c] = 1
	}
	for _, kind := range secretKinds {
		table[kind.prefix[kind.rareCharIndex]] = 1
	}
	return table
}()

func isDigit(c byte) bool    { return c-'0' <= 9 }
func isLetter(c byte) bool   { return c|0x20-'a' < 26 }
func isUpper(c byte) bool    { return c-'A' < 26 }
func isWordByte(c byte) bool { return isDigit(c) || isLetter(c) || c == '_' }

// sensitiveValueFinder searches one text for sensitive values with the built-in detectors, such as those for card
// numbers and email addresses.
type sensitiveValueFinder struct {
	masker        *Masker
	text          string
	jsonFieldName string // name of the JSON member that holds the text
	lastMatchEnd  int    // offset in text at which the latest match ends
	matches       []match
}

// run searches the text and collects the sensitive values in f.matches, in order and without overlaps. It stops
// and returns false at a non-ASCII digit, because such digits must be converted to ASCII first.
func (f *sensitiveValueFinder) run() bool {
	s := f.text
	for i := 0; i < len(s); i++ {
		for i+4 < len(s) && sensitiveValueHintBytes[s[i]]|sensitiveValueHintBytes[s[i+1]]|
			sensitiveValueHintBytes[s[i+2]]|sensitiveValueHintBytes[s[i+3]] == 0 {
			i += 4
		}
		if sensitiveValueHintBytes[s[i]] == 0 {
			continue
		}

		switch c := s[i]; {
		case isDigit(c):
			i = max(i, f.scanDigits(i))
		case c >= utf8.RuneSelf:
			if r, _ := utf8.DecodeRuneInString(s[i:]); toASCII(r) != r {
				return false
			}
		case c == '@':
			i = max(i, f.scanAtSign(i))
		case f.masker.secret != nil:
			if start, end := findSecret(s, i); end > 0 {
				i = max(i, f.addMatch(match{f.masker.secret, start, end}))
			}
		}
	}
	return true
}

// addMatch records a match, unless it overlaps the previous one. It returns the offset of its last
// byte, after which the search continues.
func (f *sensitiveValueFinder) addMatch(found match) int {
	if found.start >= f.lastMatchEnd {
		f.matches = append(f.matches, found)
		f.lastMatchEnd = found.end
	}
	return found.end - 1
}

// digitRun is a maximal sequence of digits and the letters directly before it.
type digitRun struct {
	wordStart               int // offset of the first letter before the digits; firstOffset if there is none
	firstOffset, lastOffset int // offsets of the first and the last digit
}

func (r digitRun) numLetters() int { return r.firstOffset - r.wordStart }
func (r digitRun) numDigits() int  { return r.lastOffset - r.firstOffset + 1 }

// scanDigits looks for a sensitive value that contains the run of digits starting at i. It returns the offset
// of the last byte that has been dealt with.
func (f *sensitiveValueFinder) scanDigits(i int) int {
	s := f.text
	run := digitRun{wordStart: i, firstOffset: i, lastOffset: i}
	for run.wordStart > f.lastMatchEnd && run.numLetters() < maxLettersBeforeDigits && isLetter(s[run.wordStart-1]) {
		run.wordStart--
	}
	for run.lastOffset+1 < len(s) && isDigit(s[run.lastOffset+1]) {
		run.lastOffset++
	}

	insideWord := run.wordStart > 0 && (isLetter(s[run.wordStart-1]) || isDigit(s[run.wordStart-1]))
	if insideWord || f.isTooShortToBeSensitive(run) {
		return run.lastOffset
	}
	if found, ok := f.matchDigitRun(run); ok {
		return f.addMatch(found)
	}
	return run.lastOffset
}

// isTooShortToBeSensitive reports whether run is too short to be a sensitive value and nothing continues it. This is
// the fast path for most numbers in prose and code.
func (f *sensitiveValueFinder) isTooShortToBeSensitive(run digitRun) bool {
	s, last := f.text, run.lastOffset
	if last+3 >= len(s) || run.numDigits() > 5 || run.numLetters() == 2 { // two letters may start an IBAN
		return false
	}
	continues := s[last+1] >= '0' || isDigit(s[last+2]) || isDigit(s[last+3]) || s[last+2] >= utf8.RuneSelf
	return !continues && !f.followsColon(run)
}

// followsColon reports whether the digits of run come after a colon, and so may be a group of an IPv6 address
// other than the first.
func (f *sensitiveValueFinder) followsColon(run digitRun) bool {
	return run.wordStart > 0 && f.text[run.wordStart-1] == ':'
}

// matchDigitRun tries every enabled detector whose values can contain run.
func (f *sensitiveValueFinder) matchDigitRun(run digitRun) (found match, ok bool) {
	m := f.masker
	if m.secret != nil {
		if end := telegramTokenEnd(f.text, run); end > 0 {
			return match{m.secret, run.firstOffset, end}, true
		}
	}
	if m.ip != nil {
		if found, ok := f.matchIP(run); ok {
			return found, true
		}
	}
	if run.numLetters() == 0 {
		if found, ok := f.matchNumber(run); ok {
			return found, true
		}
	}
	if run.numLetters() == 2 && m.iban != nil {
		if end := ibanEnd(f.text, run.wordStart); end > 0 {
			return match{m.iban, run.wordStart, end}, true
		}
	}
	return f.matchIDFormat(run)
}

// matchIDFormat looks for an identifier of letters and digits whose first digits are run.
func (f *sensitiveValueFinder) matchIDFormat(run digitRun) (found match, ok bool) {
	start, letters := run.wordStart, run.numLetters()
	if letters == 0 {
		start, letters = f.findSeparatedLetterPrefix(run.firstOffset)
	}
	for _, candidate := range f.masker.idFormatsByLeadingLetters[letters] {
		if run.numDigits() < candidate.minLeadingDigits {
			continue
		}
		format := candidate.format
		end, value := format.match(f.text, start)
		if end > 0 && (format.isValid == nil || format.isValid(value)) && f.isPrecededByKeyword(format.keywords, start) {
			return match{candidate.detector, start, end}, true
		}
	}
	return match{}, false
}

// findSeparatedLetterPrefix finds a word of one or two capitals that a space or hyphen separates from the digit
// at i, as in "AB 12 34 56 C". Without such a word it returns i and 0.
func (f *sensitiveValueFinder) findSeparatedLetterPrefix(i int) (start, letters int) {
	s := f.text
	_, gap := utf8.DecodeLastRuneInString(s[:i])
	if i <= f.lastMatchEnd+gap || spaceOrHyphenLen(s[i-gap:]) == 0 {
		return i, 0
	}

	start = i - gap
	for start > f.lastMatchEnd && letters < 3 && isUpper(s[start-1]) {
		start--
		letters++
	}
	if letters == 0 || letters == 3 || (start > 0 && isWordByte(s[start-1])) {
		return i, 0
	}
	return start, letters
}

// matchNumber looks for a sensitive value that consists only of digits, in one or more groups, and starts
// with run.
func (f *sensitiveValueFinder) matchNumber(run digitRun) (found match, ok bool) {
	s, start := f.text, run.firstOffset
	if isFractionOrUUIDPart(s, start) || (run.numDigits() < minIdentifierDigits && !mayBeFollowedByDigitGroup(s, run.lastOffset)) {
		return match{}, false
	}
	if start > 0 && s[start-1] == '+' {
		// An international phone number is no other kind of number, even if phones are not masked.
		if from, to := f.findPhone(start); to > 0 {
			return match{f.masker.phone, from, to}, f.masker.phone != nil
		}
	}

	if found, ok := f.matchNumericIdentifier(start); ok {
		return found, true
	}
	if f.masker.phone == nil {
		return match{}, false
	}
	from, to := f.findPhone(start)
	return match{f.masker.phone, from, to}, to > 0
}

// matchNumericIdentifier returns the longest number at offset start that is a valid identifier of an enabled kind
// in numberKinds, such as a card number.
func (f *sensitiveValueFinder) matchNumericIdentifier(start int) (found match, ok bool) {
	var groups digitGroups
	groups.read(f.text, start, 1)
	for n := groups.numDigits; n >= minIdentifierDigits; n-- {
		end := groups.endOffsetByDigitCount[n]
		if end == 0 || isDecimalOrDate(f.text[start:end], n) {
			continue
		}
		digits := groups.digits[:n]
		for _, candidate := range f.masker.numberKindsByLength[n] {
			kind := candidate.kind
			plausible := kind.detector == "card" || hasVariedDigits(digits) // test cards have repetitive digits
			if plausible && kind.isValid(digits) && f.isPrecededByKeyword(kind.keywords, start) {
				return match{candidate.detector, start, end}, true
			}
		}
	}
	return match{}, false
}

// isFractionOrUUIDPart reports whether the digits at i follow a decimal point, or are the last group
// of a UUID.
func isFractionOrUUIDPart(s string, i int) bool {
	if i > 1 && s[i-1] == '.' && isDigit(s[i-2]) {
		return true
	}
	return i >= 24 && s[i-1] == '-' && s[i-6] == '-' && s[i-11] == '-' && s[i-16] == '-'
}

// mayBeFollowedByDigitGroup reports whether another group of digits may follow the digit at last.
func mayBeFollowedByDigitGroup(s string, last int) bool {
	if last+2 >= len(s) {
		return false
	}
	next, afterNext := s[last+1], s[last+2]
	longSeparator := next == ')' || next == '\\' || next >= utf8.RuneSelf || afterNext == '('
	return (isDigit(afterNext) || longSeparator) && separatorLen(s[last+1:], true) > 0
}

// isDecimalOrDate reports whether text, which has the given number of digits, is a decimal fraction
// or a date such as 31.12.2024 or 2024-12-31.
func isDecimalOrDate(text string, digits int) bool {
	if len(text) == digits+1 && strings.IndexByte(text, '.') > 0 {
		return true
	}
	if digits != 8 || len(text) != 10 {
		return false
	}
	dayFirst := text[2] == text[5] && text[2] != ' ' && !isDigit(text[2])
	yearFirst := text[4] == '-' && text[7] == '-'
	return dayFirst || yearFirst
}

// isPrecededByKeyword reports whether one of the space-separated keywords starts a word shortly before offset
// i or in the field's name. It returns true if there are no keywords.
func (f *sensitiveValueFinder) isPrecededByKeyword(keywords string, i int) bool {
	if keywords == "" {
		return true
	}
	context := strings.ToLower(f.jsonFieldName + " " + f.text[max(f.lastMatchEnd, i-keywordContextBytes):i])
	for keyword := range strings.FieldsSeq(keywords) {
		at := strings.LastIndex(context, keyword)
		if at == 0 || (at > 0 && !isLetter(context[at-1])) {
			return true
		}
	}
	return false
}
