package convert

import (
	"encoding/base64"
	"encoding/binary"
	"math"
	"strconv"
	"strings"
)

// Base64Encoder writes the vectors of an embeddings answer, which comes piece by piece, in
// base64 where the provider wrote numbers. openai-node asks for it and reads numbers as
// an empty vector. The zero value is ready.
type Base64Encoder struct {
	matched int    // bytes of vectorStart that came last
	open    bool   // inside a vector of numbers
	number  []byte // that is being read
	floats  []byte // little-endian, of 32 bits, that are not written yet
}

// vectorStart precedes the first number of a vector, but for blanks.
const vectorStart = `"embedding":[`

// floatsAtOnce is a size in bytes that base64 encodes without padding.
const floatsAtOnce = 3 << 10

// Feed takes the next bytes of the answer and returns what the client gets for them.
func (v *Base64Encoder) Feed(p []byte) []byte {
	out := make([]byte, 0, len(p)+1)
	for _, c := range p {
		blank := strings.IndexByte(" \t\r\n", c) >= 0
		switch {
		case v.open && (c == ',' || c == ']'):
			out = v.add(out, c == ']')
		case v.open:
			if !blank && len(v.number) < 64 {
				v.number = append(v.number, c)
			}
		case v.matched == len(vectorStart) && blank:
		case v.matched == len(vectorStart):
			if v.matched = 0; c != '-' && (c < '0' || c > '9') {
				out = append(out, '[', c)
				continue
			}
			out = append(out, '"')
			v.open, v.number = true, append(v.number[:0], c)
		default:
			v.match(c, blank)
			if v.matched < len(vectorStart) { // else it depends on what follows
				out = append(out, c)
			}
		}
	}
	return out
}

// match compares c with the next byte of vectorStart.
func (v *Base64Encoder) match(c byte, blank bool) {
	switch {
	case c == vectorStart[v.matched]:
		v.matched++
	case blank && v.matched >= len(`"embedding"`):
	case c == '"':
		v.matched = 1
	default:
		v.matched = 0
	}
}

// add ends a number, and its vector if it is the last one. What is no number is NaN.
func (v *Base64Encoder) add(out []byte, last bool) []byte {
	f, err := strconv.ParseFloat(string(v.number), 32)
	if err != nil && !math.IsInf(f, 0) {
		f = math.NaN()
	}
	v.number = v.number[:0]
	v.floats = binary.LittleEndian.AppendUint32(v.floats, math.Float32bits(float32(f)))
	if !last && len(v.floats) < floatsAtOnce {
		return out
	}
	out = base64.StdEncoding.AppendEncode(out, v.floats)
	v.floats = v.floats[:0]
	if last {
		v.open = false
		out = append(out, '"')
	}
	return out
}
