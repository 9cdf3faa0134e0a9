package translate

import (
	"cmp"
	"encoding/binary"
	"encoding/json"

	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// Embeddings is a client's request for embeddings: platform.openai.com/docs/api-reference/embeddings.
type Embeddings struct {
	Texts      []string
	Dimensions int64    // 0 = as many as the model has
	Dropped    []string // see Turn.CheckRemaining
}

// ParseEmbeddings returns the request in c. An error is a *bulkhead.Error that names the field
// at fault: texts in tokens are one.
func ParseEmbeddings(c *provider.Call) (e Embeddings, err error) {
	o := begin(c)
	o.take("encoding_format")
	e.Texts, e.Dimensions = o.texts("input"), o.tokens("dimensions")
	if o.err != nil {
		return e, o.err
	}
	e.Dropped, err = o.turn.CheckRemaining()
	return e, err
}

// EmbeddingsResponse returns the answer to c with the vectors: JSON lists of numbers, one for each text,
// in their order. usage is what the provider reports, in its words.
func EmbeddingsResponse(c *provider.Call, vectors []json.RawMessage, usage []byte) *provider.Response {
	r := normalize.UsageReports{Endpoint: c.Endpoint}
	r.Add([]byte("usage"), usage)
	a := &provider.Response{}
	a.Usage, a.UsageInvalid = r.Usage()
	packed := string(rawjson.Find(c.Body, "encoding_format")) == `"base64"`
	var data []Object
	for i, v := range vectors {
		var numbers []float32
		if len(v) == 0 || packed && json.Unmarshal(v, &numbers) != nil {
			vectors = nil
			break
		}
		data = append(data, Object{"object": "embedding", "index": i, "embedding": v})
		if packed {
			data[i]["embedding"], _ = binary.Append(nil, binary.LittleEndian, numbers) // bytes are base64 in JSON
		}
	}
	tokens := cmp.Or(r.Sum().InputTokens(), rawjson.TextBytes(c.Body)/4+1) // what nobody has counted is estimated
	e, _ := ParseEmbeddings(c)
	body, err := json.Marshal(Object{
		"object": "list", "data": data, "model": json.RawMessage(clientModel(c)), "usage": Object{"prompt_tokens": tokens, "total_tokens": tokens},
	})
	if a.Body = body; err != nil || len(vectors) != len(e.Texts) {
		a.Body, a.Err = nil, normalize.InvalidResponse()
	}
	return a
}
