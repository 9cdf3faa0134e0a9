package call

import (
	"crypto/sha256"
	"hash"

	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// hashed is a Sink that hashes what the client gets, for the receipt.
type hashed struct {
	ResponseWriter
	sum  hash.Hash
	over bool // the receipt has the hash
}

func (h *hashed) Write(b []byte) (int, error) {
	if !h.over {
		h.sum.Write(b)
	}
	return h.ResponseWriter.Write(b)
}

// bodyHash returns the receipt's hash of a body, or "" while some node cannot read it.
func (q *request) bodyHash(body []byte) string {
	if q.hashed == nil {
		return ""
	}
	sum := sha256.Sum256(body)
	return receipt.BodyHash(q.line.Salt, sum[:])
}

// answerHash returns the receipt's hash of what the client has got so far and last, which
// completes the answer, or "" while some node cannot read it.
func (q *request) answerHash(last []byte) string {
	if q.hashed == nil {
		return ""
	}
	if !q.hashed.over {
		q.hashed.sum.Write(last)
		q.hashed.over = true
	}
	return receipt.BodyHash(q.line.Salt, q.hashed.sum.Sum(nil))
}
