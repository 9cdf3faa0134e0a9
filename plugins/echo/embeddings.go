package echo

import (
	"encoding/binary"
	"encoding/json"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// embeddingsRequest is a parsed request for embeddings. Each vector depends only on its text.
type embeddingsRequest struct {
	Input      json.RawMessage `json:"input"`
	Format     string          `json:"encoding_format"`
	Dimensions int             `json:"dimensions"`

	texts []string
}

// parse fills e from a request body and returns the number of prompt tokens.
func (e *embeddingsRequest) parse(body []byte) (tokens int64, err error) {
	e.Dimensions = 64
	var list []json.RawMessage
	if json.Unmarshal(body, e) != nil || e.Dimensions < 1 || e.Dimensions > 4096 {
		return 0, translate.UnsupportedField("dimensions")
	}
	isArray := json.Unmarshal(e.Input, &list) == nil
	isTokenArray := isArray && len(list) > 0 && list[0][0] >= '0' && list[0][0] <= '9'
	if !isArray || isTokenArray {
		list = []json.RawMessage{e.Input} // a single input
	}
	if len(e.Input) == 0 || len(list) == 0 || len(list) > 2048 {
		return 0, translate.UnsupportedField("input")
	}
	for _, raw := range list {
		text, ok := rawjson.String(raw)
		if !ok { // treat each token ID as a word
			text = strings.NewReplacer("[", "", "]", "", ",", " ").Replace(string(raw))
		}
		e.texts = append(e.texts, text)
	}
	return CountTokens(strings.Join(e.texts, " ")), nil
}

// responseBody returns the embeddings response. The vectors are numbers, or little-endian float32
// values in base64, which the SDKs request by default.
func (e *embeddingsRequest) responseBody(model string, tokens int64) []byte {
	var data []any
	for i, text := range e.texts {
		v := any(randomUnitVector(text, e.Dimensions))
		if e.Format == "base64" {
			v, _ = binary.Append(nil, binary.LittleEndian, v) // cannot fail for []float32
		}
		data = append(data, map[string]any{"object": "embedding", "index": i, "embedding": v})
	}
	usage := map[string]int64{"prompt_tokens": tokens, "total_tokens": tokens}
	// cannot fail, because all numbers are finite
	raw, _ := json.Marshal(map[string]any{"object": "list", "data": data, "model": model, "usage": usage})
	return raw
}

// randomUnitVector returns a pseudorandom unit vector of n dimensions that is seeded by text.
func randomUnitVector(text string, n int) []float32 {
	h := fnv.New64a()
	h.Write([]byte(text))
	r := rand.New(rand.NewPCG(h.Sum64(), 0))
	v, sum := make([]float32, n), 0.0
	for i := range v {
		v[i] = float32(r.Float64() - 0.5)
		sum += float64(v[i]) * float64(v[i])
	}
	for i := range v {
		v[i] /= float32(math.Sqrt(sum))
	}
	return v
}
