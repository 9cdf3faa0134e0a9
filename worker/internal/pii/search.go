package pii

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// match is a value that a detector has found at text[start:end].
type match struct {
	detector   *detector
	start, end int
}

// compareMatches sorts by start, and the longer match first.
func compareMatches(a, b match) int { return cmp.Or(a.start-b.start, b.end-a.end) }

// find returns the matches in text in order. field is the name of the JSON member that holds the
// text. Matches of rules with different actions may overlap, so that no rule can hide a value from
// another.
func (m *Masker) find(text, field string) []match {
	matches := m.findWithoutChainedMaskers(text, field)
	if m.nextMasker != nil {
		matches = append(matches, m.nextMasker.find(text, field)...)
		slices.SortStableFunc(matches, func(a, b match) int {
			return cmp.Or(compareMatches(a, b), cmp.Compare(a.detector.name, b.detector.name))
		})
	}
	return matches
}

// findWithoutChainedMaskers returns the matches of m's own rules, without those of the maskers that follow in
// m.nextMasker. It drops matches that lie within another.
func (m *Masker) findWithoutChainedMaskers(text, field string) []match {
	matches := m.findBuiltin(text, field)
	if !m.ownRulesMatchArbitraryText() {
		return matches
	}

	if m.injection != nil {
		matches = append(matches, findInjections(m.injection, text)...)
	}
	for _, d := range m.patterns {
		for _, span := range d.pattern.FindAllStringIndex(text, -1) {
			matches = append(matches, match{d, span[0], span[1]})
		}
	}
	if len(m.wordsByFirstLetter) > 0 {
		matches = m.appendWordMatches(matches, text)
	}

	slices.SortStableFunc(matches, compareMatches)
	coveredUntil := 0
	return slices.DeleteFunc(matches, func(found match) bool {
		covered := found.end <= coveredUntil
		if found.detector != m.injection { // values within a suspicious sentence must still be masked
			coveredUntil = max(coveredUntil, found.end)
		}
		return covered
	})
}

// findBuiltin runs the built-in detectors. If the text has non-ASCII digits, it searches a normalized
// copy and maps the matches back.
func (m *Masker) findBuiltin(text, field string) []match {
	f := sensitiveValueFinder{masker: m, text: text, jsonFieldName: field}
	if f.run() {
		return f.matches
	}

	normalized, offsets := normalize(text)
	f = sensitiveValueFinder{masker: m, text: normalized, jsonFieldName: field}
	f.run()
	for i := range f.matches {
		found := &f.matches[i]
		found.start, found.end = offsets.original(found.start), offsets.original(found.end)
	}
	return f.matches
}

// appendWordMatches appends the case-insensitive, whole-word occurrences of the custom words.
func (m *Masker) appendWordMatches(matches []match, text string) []match {
	previous := ' '
	for start, r := range text {
		atWordStart := !isAlphanumeric(previous)
		previous = r
		if !atWordStart {
			continue
		}
		for _, word := range m.wordsByFirstLetter[unicode.ToLower(r)] {
			end := start + len(word.text)
			if end > len(text) || !strings.EqualFold(text[start:end], word.text) {
				continue
			}
			if next, _ := utf8.DecodeRuneInString(text[end:]); !isAlphanumeric(next) {
				matches = append(matches, match{word.detector, start, end})
			}
		}
	}
	return matches
}

func isAlphanumeric(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

// toASCII returns the ASCII equivalent of a full-width character or of a digit of any script, and
// any other character unchanged.
func toASCII(r rune) rune {
	switch {
	case r >= 0xff01 && r <= 0xff5e: // full-width forms
		return r - 0xff00 + ' '
	case r >= 0x1d7ce && r <= 0x1d7ff: // five consecutive sets of mathematical digits
		return '0' + (r-0x1d7ce)%10
	case r < utf8.RuneSelf || !unicode.IsDigit(r):
		return r
	}

	// Unicode encodes the digits of a script consecutively, starting at zero.
	value := rune(0)
	for unicode.IsDigit(r - value - 1) {
		value++
	}
	return '0' + value%10
}

// offsetPair relates an offset in a normalized text to the same position in the original.
type offsetPair struct{ normalized, original int }

// offsetMap has one offsetPair for the end of each replaced character, in order.
type offsetMap []offsetPair

// normalize applies toASCII to every character of text.
func normalize(text string) (string, offsetMap) {
	var b strings.Builder
	var offsets offsetMap
	for i, r := range text {
		ascii := toASCII(r)
		b.WriteRune(ascii)
		if ascii != r {
			offsets = append(offsets, offsetPair{b.Len(), i + utf8.RuneLen(r)})
		}
	}
	return b.String(), offsets
}

// original maps an offset in the normalized text to the original text.
func (m offsetMap) original(offset int) int {
	i, exact := slices.BinarySearchFunc(m, offset, func(p offsetPair, offset int) int { return p.normalized - offset })
	if !exact {
		i--
	}
	if i < 0 {
		return offset
	}
	return m[i].original + offset - m[i].normalized
}
