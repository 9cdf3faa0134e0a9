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

// embeddings is a request for vectors that depend on the texts alone.
type embeddings struct {
	Input      json.RawMessage `json:"input"`
	Format     string          `json:"encoding_format"`
	Dimensions int             `json:"dimensions"`

	texts []string
}

// read reads the request and returns the tokens of its texts.
func (e *embeddings) read(body []byte) (tokens int64, err error) {
	e.Dimensions = 64
	var list []json.RawMessage
	if json.Unmarshal(body, e) != nil || e.Dimensions < 1 || e.Dimensions > 4096 {
		return 0, translate.UnsupportedField("dimensions")
	}
	if json.Unmarshal(e.Input, &list) != nil || len(list) > 0 && list[0][0] >= '0' && list[0][0] <= '9' {
		list = []json.RawMessage{e.Input} // one text, perhaps in tokens
	}
	if len(e.Input) == 0 || len(list) == 0 || len(list) > 2048 {
		return 0, translate.UnsupportedField("input")
	}
	for _, raw := range list {
		text, ok := rawjson.String(raw)
		if !ok { // a word for each number
			text = strings.NewReplacer("[", "", "]", "", ",", " ").Replace(string(raw))
		}
		e.texts = append(e.texts, text)
	}
	return CountTokens(strings.Join(e.texts, " ")), nil
}

// answer returns the vectors as numbers or, as SDKs ask by default, as base64 of
// little-endian float32.
func (e *embeddings) answer(model string, tokens int64) []byte {
	var data []any
	for i, text := range e.texts {
		v := any(vector(text, e.Dimensions))
		if e.Format == "base64" {
			v, _ = binary.Append(nil, binary.LittleEndian, v) // its size is known
		}
		data = append(data, map[string]any{"object": "embedding", "index": i, "embedding": v})
	}
	usage := map[string]int64{"prompt_tokens": tokens, "total_tokens": tokens}
	raw, _ := json.Marshal(map[string]any{"object": "list", "data": data, "model": model, "usage": usage}) // no number is infinite
	return raw
}

// vector returns a unit vector of n numbers.
func vector(text string, n int) []float32 {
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
