package convert

import (
	"encoding/base64"
	"encoding/binary"
	"math"
	"strconv"
	"strings"
)

const (
	// embeddingArrayPrefix precedes the first number of a vector. Whitespace may follow the key and the colon.
	embeddingArrayPrefix = `"embedding":[`
	// base64BlockBytes is the number of bytes that are encoded at once. As a multiple of 3 it needs no padding.
	base64BlockBytes = 3 << 10
	// maxNumberBytes is the length in bytes at which the text of a number in an embedding vector is truncated.
	maxNumberBytes = 64
)

// Base64Encoder rewrites an embeddings response that arrives in chunks, and replaces vectors of
// numbers with their base64 form. openai-node always requests base64, and reads numbers as an empty
// vector. The zero value is ready for use.
type Base64Encoder struct {
	matchedPrefixLen int // length of the prefix of embeddingArrayPrefix that the latest bytes match
	inVector         bool
	numberText       []byte // text of the current number
	pendingFloats    []byte // little-endian float32 values that have not been encoded yet
}

// Feed consumes the next chunk of the response and returns the corresponding output.
func (e *Base64Encoder) Feed(chunk []byte) []byte {
	out := make([]byte, 0, len(chunk)+1)
	for _, c := range chunk {
		isSpace := strings.IndexByte(" \t\r\n", c) >= 0
		switch {
		case e.inVector && (c == ',' || c == ']'):
			out = e.endNumber(out, c == ']')
		case e.inVector:
			if !isSpace && len(e.numberText) < maxNumberBytes {
				e.numberText = append(e.numberText, c)
			}
		case e.matchedPrefixLen == len(embeddingArrayPrefix):
			if !isSpace {
				out = e.startVector(out, c)
			}
		default:
			e.matchEmbeddingPrefixByte(c, isSpace)
			// Hold back "[" until the next byte shows whether numbers follow.
			if e.matchedPrefixLen < len(embeddingArrayPrefix) {
				out = append(out, c)
			}
		}
	}
	return out
}

// matchEmbeddingPrefixByte compares c with the next byte of embeddingArrayPrefix.
func (e *Base64Encoder) matchEmbeddingPrefixByte(c byte, isSpace bool) {
	switch {
	case c == embeddingArrayPrefix[e.matchedPrefixLen]:
		e.matchedPrefixLen++
	case isSpace && e.matchedPrefixLen >= len(`"embedding"`):
		// Whitespace may follow the key.
	case c == '"':
		e.matchedPrefixLen = 1
	default:
		e.matchedPrefixLen = 0
	}
}

// startVector handles the first byte after embeddingArrayPrefix. It leaves an array alone that does not
// start with a number.
func (e *Base64Encoder) startVector(out []byte, first byte) []byte {
	e.matchedPrefixLen = 0
	if first != '-' && (first < '0' || first > '9') {
		return append(out, '[', first)
	}
	e.inVector = true
	e.numberText = append(e.numberText[:0], first)
	return append(out, '"')
}

// endNumber adds the current number to the vector, and closes the vector if last is true. An
// invalid number becomes NaN.
func (e *Base64Encoder) endNumber(out []byte, last bool) []byte {
	value, err := strconv.ParseFloat(string(e.numberText), 32)
	if err != nil && !math.IsInf(value, 0) {
		value = math.NaN()
	}
	e.numberText = e.numberText[:0]
	e.pendingFloats = binary.LittleEndian.AppendUint32(e.pendingFloats, math.Float32bits(float32(value)))
	if !last && len(e.pendingFloats) < base64BlockBytes {
		return out
	}

	out = base64.StdEncoding.AppendEncode(out, e.pendingFloats)
	e.pendingFloats = e.pendingFloats[:0]
	if last {
		e.inVector = false
		out = append(out, '"')
	}
	return out
}
