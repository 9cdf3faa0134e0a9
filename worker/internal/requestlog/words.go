package requestlog

import (
	"crypto/sha256"
	"encoding/binary"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// NormalizeWords returns the words of text in lowercase, with a single space before, between and after
// them. A text thus contains a phrase if its normalized form contains that of the phrase. JSON escapes
// are decoded, even in truncated JSON. In scripts without spaces, each character counts as a word.
func NormalizeWords(text string) string {
	out := append(make([]byte, 0, len(text)+2), ' ')
	space := func() {
		if out[len(out)-1] != ' ' {
			out = append(out, ' ')
		}
	}
	for text != "" {
		r, n := utf8.DecodeRuneInString(text)
		if r == '\\' {
			n = len(text) - len(strings.TrimLeft(text, `\`)) // JSON inside a JSON string has several backslashes
			if c, _, rest, err := strconv.UnquoteChar(text[n-1:], '"'); err == nil && strings.IndexByte("nrtu", text[n]) >= 0 {
				r, n = c, len(text)-len(rest)
			}
		}
		text = text[n:]
		switch {
		case r >= 0xe00 && unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Thai):
			space()
			out = append(utf8.AppendRune(out, r), ' ')
		case unicode.IsLetter(r) || unicode.IsDigit(r):
			out = utf8.AppendRune(out, unicode.ToLower(r))
		default:
			space()
		}
	}
	space()
	return string(out)
}

// bloomFilter is a Bloom filter of the words in a block's logged texts. With 16 bits per word and 8
// probes, its false positive rate is about 1 in 1,700. An empty filter contains nothing.
type bloomFilter []byte

const (
	bloomProbes   = 8
	maxBlockWords = 8 << 10 // a block is full when it has this many distinct words
)

func newBloomFilter(words map[string]bool) bloomFilter {
	f := make(bloomFilter, min(2*len(words), maxBlockBytes))
	for w := range words {
		for _, bit := range f.bits(w) {
			f[bit/8] |= 1 << (bit % 8)
		}
	}
	return f
}

func (f bloomFilter) bits(word string) (bits [bloomProbes]uint32) {
	sum := sha256.Sum256([]byte(word))
	for i := range bits {
		bits[i] = binary.BigEndian.Uint32(sum[4*i:]) % uint32(8*len(f))
	}
	return bits
}

// mayContainAll reports whether all of the space-separated words may be in the filter.
func (f bloomFilter) mayContainAll(words string) bool {
	if len(f) == 0 {
		return false
	}
	for w := range strings.FieldsSeq(words) {
		for _, bit := range f.bits(w) {
			if f[bit/8]&(1<<(bit%8)) == 0 {
				return false
			}
		}
	}
	return true
}

// indexWords adds the words of a request's logged texts to the block.
func (b *receiptBlock) indexWords(texts []byte) {
	if b.words == nil {
		b.words = map[string]bool{}
	}
	b.loggedTextBytes += uint32(len(texts))
	for w := range strings.FieldsSeq(NormalizeWords(string(texts))) {
		b.words[w] = true
	}
}
