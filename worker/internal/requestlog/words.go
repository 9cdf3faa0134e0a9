package requestlog

import (
	"crypto/sha256"
	"encoding/binary"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// NormalizeWords returns the words of a text in lower case, with one space before, between and after them. So
// a text has a phrase if its Words contain those of the phrase. It decodes the escapes of JSON, also
// in a text that is cut off. In scripts without spaces each character is a word.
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
			n = len(text) - len(strings.TrimLeft(text, `\`)) // JSON within JSON has several
			if c, _, rest, err := strconv.UnquoteChar(text[n-1:], '"'); err == nil && strings.IndexByte("nrtu", text[n]) >= 0 {
				r, n = c, len(text)-len(rest)
			}
		}
		switch text = text[n:]; {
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

// bloom is a Bloom filter of the words in the texts of a block. With 16 bits a word and 8 probes, it
// claims one word in 1,700 that it was not given. An empty one claims none.
type bloom []byte

const (
	probes   = 8
	maxWords = 8 << 10 // different words that end a block
)

func newBloom(words map[string]bool) bloom {
	f := make(bloom, min(2*len(words), maxBlockBytes))
	for w := range words {
		for _, bit := range f.bits(w) {
			f[bit/8] |= 1 << (bit % 8)
		}
	}
	return f
}

func (f bloom) bits(word string) (bits [probes]uint32) {
	sum := sha256.Sum256([]byte(word))
	for i := range bits {
		bits[i] = binary.BigEndian.Uint32(sum[4*i:]) % uint32(8*len(f))
	}
	return bits
}

// mayHave reports whether the filter claims all of words, which spaces separate.
func (f bloom) mayHave(words string) bool {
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

// index adds the words of a request's texts to the block.
func (b *block) index(texts []byte) {
	if b.words == nil {
		b.words = map[string]bool{}
	}
	b.texts += uint32(len(texts))
	for w := range strings.FieldsSeq(NormalizeWords(string(texts))) {
		b.words[w] = true
	}
}
