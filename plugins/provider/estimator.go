package provider

import (
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// maxBytesPerToken is an upper bound of the average size of a token in real text.
const maxBytesPerToken = 16

// OutputEstimator estimates the output tokens of a stream for Delta.Output. It counts one token for
// every four bytes of text, but at least one for each piece.
//
// A provider normally stays within the request's output limit, so that limit caps the estimate. The
// estimate exceeds it only when the number of pieces, or the size at maxBytesPerToken, proves that
// the provider has ignored the limit.
type OutputEstimator struct {
	MaxTokens      int64 // output limit of all choices together; 0 if there is none
	textBytes      int64
	textChunkCount int64
}

// NewOutputEstimator returns an estimator for the response to c. MaxTokens is the highest output
// limit in the request, under any name that servers obey, but at most c.MaxOutput.
func NewOutputEstimator(c *Call) (m OutputEstimator) {
	// For a malformed body, only the fields before the error are considered.
	_ = rawjson.EachMember(c.Body, func(key []byte, start, end int) bool {
		switch string(key) {
		case "max_completion_tokens", "max_tokens", "max_output_tokens", "n_predict", "num_predict", "max_new_tokens":
			n, _ := rawjson.TokenCount(c.Body[start:end]) // a value that is not a count gives 0
			m.MaxTokens = max(m.MaxTokens, n)
		}
		return true
	})
	if c.MaxOutput > 0 && (m.MaxTokens == 0 || m.MaxTokens > c.MaxOutput) {
		m.MaxTokens = c.MaxOutput
	}
	return m
}

// Add counts one piece of generated text with the given length in bytes.
func (e *OutputEstimator) Add(text int64) {
	if text > 0 {
		e.textBytes += text
		e.textChunkCount++
	}
}

// Bytes returns the total length of the text so far.
func (e *OutputEstimator) Bytes() int64 { return e.textBytes }

// Output returns the estimated number of tokens so far.
func (e *OutputEstimator) Output() int64 {
	likely := (e.textBytes + 3) / 4
	if e.MaxTokens > 0 {
		likely = max(min(likely, e.MaxTokens), e.textBytes/maxBytesPerToken)
	}
	return max(likely, e.textChunkCount)
}
