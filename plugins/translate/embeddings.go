package translate

import (
	"cmp"
	"encoding/binary"
	"encoding/json"

	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// Embeddings is a parsed request of OpenAI's Embeddings API (platform.openai.com/docs/api-reference/embeddings).
type Embeddings struct {
	Texts      []string
	Dimensions int64    // length of each vector; 0 selects the model's default
	Dropped    []string // fields that are not forwarded; see Request.CheckRemaining
}

// ParseEmbeddings parses the embeddings request in c. An error is a *bulkhead.Error that names the
// invalid field. Input in the form of token IDs is not supported.
func ParseEmbeddings(c *provider.Call) (e Embeddings, err error) {
	o := newRequestParser(c)
	o.takeRaw("encoding_format")
	e.Texts = o.takeStrings("input")
	e.Dimensions = o.takePositiveInt("dimensions")
	if o.err != nil {
		return e, o.err
	}
	e.Dropped, err = o.request.CheckRemaining()
	return e, err
}

// EmbeddingsResponse builds the response to the embeddings request c. vectors holds a JSON array of
// numbers for each input text, in order. usage is the provider's raw usage object. The response is
// a failure if a vector is missing or malformed.
func EmbeddingsResponse(c *provider.Call, vectors []json.RawMessage, usage []byte) *provider.Response {
	reports := normalize.UsageReports{Endpoint: c.Endpoint}
	reports.Add([]byte("usage"), usage)
	response := &provider.Response{}
	response.Usage, response.UsageInvalid = reports.Usage()

	// The client always gets a token count, so estimate it if the provider reported none.
	tokens := cmp.Or(reports.Sum().InputTokens(), rawjson.TextBytes(c.Body)/4+1)
	asBase64 := string(rawjson.Find(c.Body, "encoding_format")) == `"base64"`
	data, valid := embeddingObjects(vectors, asBase64)
	body, err := json.Marshal(Object{
		"object": "list",
		"data":   data,
		"model":  json.RawMessage(requestedModelNameJSON(c)),
		"usage":  Object{"prompt_tokens": tokens, "total_tokens": tokens},
	})

	request, _ := ParseEmbeddings(c) // it was validated before the upstream call
	if err != nil || !valid || len(vectors) != len(request.Texts) {
		response.Err = normalize.InvalidResponse()
		return response
	}
	response.Body = body
	return response
}

// embeddingObjects returns the "data" array of an embeddings response, and whether all vectors
// were valid. With asBase64, each vector is encoded as little-endian float32 values.
func embeddingObjects(vectors []json.RawMessage, asBase64 bool) (data []Object, valid bool) {
	for i, vector := range vectors {
		if len(vector) == 0 {
			return nil, false
		}
		var embedding any = vector
		if asBase64 {
			var numbers []float32
			if json.Unmarshal(vector, &numbers) != nil {
				return nil, false
			}
			// encoding/json writes a byte slice in base64.
			embedding, _ = binary.Append(nil, binary.LittleEndian, numbers)
		}
		data = append(data, Object{"object": "embedding", "index": i, "embedding": embedding})
	}
	return data, true
}
