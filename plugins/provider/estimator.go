package provider

import (
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// longToken is more bytes than the tokens of real text have on average.
const longToken = 16

// OutputEstimator estimates the output tokens of a stream while it flows, for Delta.Output: one for
// each piece of text or for four bytes, whichever is more. An honest provider stays within
// the ceiling it was told, so the ceiling bounds the estimate. A provider that passes its
// ceiling is found by what every piece (one token at least) and every longToken bytes must
// have cost.
type OutputEstimator struct {
	MaxTokens int64 // tokens of all choices together; 0 = none
	bytes     int64
	pieces    int64
}

// NewOutputEstimator returns the meter of an answer with the ceiling that the request names, in any of
// the words that servers obey: the highest counts.
func NewOutputEstimator(c *Call) (m OutputEstimator) {
	// A body that is malformed has no ceiling behind its fault.
	_ = rawjson.EachMember(c.Body, func(key []byte, start, end int) bool {
		switch string(key) {
		case "max_completion_tokens", "max_tokens", "max_output_tokens", "n_predict", "num_predict", "max_new_tokens":
			n, _ := rawjson.TokenCount(c.Body[start:end]) // what is no number bounds nothing
			m.MaxTokens = max(m.MaxTokens, n)
		}
		return true
	})
	if c.MaxOutput > 0 && (m.MaxTokens == 0 || m.MaxTokens > c.MaxOutput) {
		m.MaxTokens = c.MaxOutput
	}
	return m
}

// Add takes the length in bytes of the text that came at once.
func (m *OutputEstimator) Add(text int64) {
	if text > 0 {
		m.bytes += text
		m.pieces++
	}
}

// Bytes returns the length of all text so far.
func (m *OutputEstimator) Bytes() int64 { return m.bytes }

// Output returns the estimate.
func (m *OutputEstimator) Output() int64 {
	likely := (m.bytes + 3) / 4
	if m.MaxTokens > 0 {
		likely = max(min(likely, m.MaxTokens), m.bytes/longToken)
	}
	return max(likely, m.pieces)
}
