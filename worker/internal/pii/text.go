package pii

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// find returns the values in a text, in order. key is the name of the JSON field that holds it.
// Those of rules with different actions may overlap: no rule hides a value from another one.
func (g *Masker) find(text, key string) []hit {
	hits := g.search(text, key)
	if g.next != nil {
		hits = append(hits, g.next.find(text, key)...)
		slices.SortStableFunc(hits, func(a, b hit) int { return cmp.Or(a.start-b.start, b.end-a.end, cmp.Compare(a.name, b.name)) })
	}
	return hits
}

// search is find for the rules with the same actions.
func (g *Masker) search(text, key string) []hit {
	f := finder{Masker: g, s: text, key: key}
	if !f.run() {
		folded, shifts := fold(text)
		f = finder{Masker: g, s: folded, key: key}
		f.run()
		for i := range f.hits {
			f.hits[i].start, f.hits[i].end = shifts.origin(f.hits[i].start), shifts.origin(f.hits[i].end)
		}
	}
	if !g.free() {
		return f.hits
	}
	if g.injection != nil {
		f.hits = append(f.hits, g.injection.overrides(text)...)
	}
	for _, p := range g.patterns {
		for _, at := range p.pattern.FindAllStringIndex(text, -1) {
			f.hits = append(f.hits, hit{p, at[0], at[1]})
		}
	}
	last := ' '
	for i, r := range text {
		if len(g.words) > 0 && !wordRune(last) {
			for _, w := range g.words[unicode.ToLower(r)] {
				if end := i + len(w.text); end <= len(text) && strings.EqualFold(text[i:end], w.text) {
					if after, _ := utf8.DecodeRuneInString(text[end:]); end == len(text) || !wordRune(after) {
						f.hits = append(f.hits, hit{w.detector, i, end})
					}
				}
			}
		}
		last = r
	}
	slices.SortStableFunc(f.hits, func(a, b hit) int { return cmp.Or(a.start-b.start, b.end-a.end) })
	end := 0
	return slices.DeleteFunc(f.hits, func(h hit) bool {
		inside := h.end <= end
		if h.detector != g.injection { // a sentence hides no value
			end = max(end, h.end)
		}
		return inside
	})
}

// free reports whether values may be any text: those of patterns, words and injection.
func (g *Masker) free() bool { return len(g.patterns)+len(g.words) > 0 || g.injection != nil }

func wordRune(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

// narrow returns the ASCII character that a full-width one or a digit of any script stands for,
// and any other as it is.
func narrow(r rune) rune {
	switch {
	case r >= 0xff01 && r <= 0xff5e:
		return r - 0xff00 + ' '
	case r >= 0x1d7ce && r <= 0x1d7ff: // five alphabets of mathematics, without a gap
		return '0' + (r-0x1d7ce)%10
	case r < utf8.RuneSelf || !unicode.IsDigit(r):
		return r
	}
	n := rune(0)
	for unicode.IsDigit(r - n - 1) {
		n++
	}
	return '0' + n%10
}

// shift says that what follows place at of a folded text began at place from.
type shift struct{ at, from int }

type shifts []shift

// fold returns the text with narrow characters.
func fold(text string) (string, shifts) {
	var b strings.Builder
	var moved shifts
	for i, r := range text {
		n := narrow(r)
		b.WriteRune(n)
		if n != r {
			moved = append(moved, shift{b.Len(), i + utf8.RuneLen(r)})
		}
	}
	return b.String(), moved
}

func (s shifts) origin(at int) int {
	i, ok := slices.BinarySearchFunc(s, at, func(x shift, at int) int { return x.at - at })
	if !ok {
		i--
	}
	if i < 0 {
		return at
	}
	return s[i].from + at - s[i].at
}
