package call

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// firstPiece is the size of the first buffer for a long body, in bytes. Buffers double
// from there, so that a body that arrives slowly does not hold the memory of all of it.
const firstPiece = 1 << 20

// receive reads the whole request body.
func (q *request) receive() (b []byte, err error) {
	size, limit := int64(4<<10), q.h.cfg.MaxBodyBytes
	if n := q.in.ContentLength; n > limit {
		return nil, errBodyTooLarge
	} else if n >= 0 {
		size, limit = min(n, firstPiece), n
	}
	for {
		if len(b) == cap(b) {
			size = min(max(size, 2*int64(cap(b))), limit)
			if b, err = q.enlarge(b, int(size)+1); err != nil { // the last byte shows whether the body goes on
				return nil, err
			}
		}
		n, err := q.in.Body.Read(b[len(b):cap(b)])
		b = b[:len(b)+n]
		switch {
		case int64(len(b)) > limit:
			return nil, errBodyTooLarge
		case err == io.EOF:
			return b, nil
		case err != nil && q.gone() != nil:
			return nil, q.gone()
		case err != nil:
			return nil, bulkhead.NewError(bulkhead.CodeBodyIncomplete, "The request body ended early, or its compression is damaged.").WithCause(err)
		}
	}
}

// enlarge returns b with a capacity of size bytes. It waits up to Config.QueueTimeout while
// other requests hold the memory.
func (q *request) enlarge(b []byte, size int) ([]byte, error) {
	ctx, cancel := context.WithTimeout(q.ctx, q.h.cfg.QueueTimeout)
	defer cancel()
	b, err := q.memory.grow(ctx, b, size)
	if err == nil {
		return b, nil
	}
	if gone := q.gone(); gone != nil {
		return nil, gone
	}
	return nil, &bulkhead.Error{Kind: bulkhead.RateLimited, Code: bulkhead.CodeBodyMemoryExhausted, Message: "Too many large requests are being served; try again.", RetryAfter: time.Second}
}

// unload gives back the memory of the request body, and shortens the body to its brief.
// It must be called only when no further attempt will be made. An adapter that translates needs
// the whole request for its answer: it says which tools take a text.
func (a *attempts) unload() {
	if a.size <= little || a.doc.Fields == nil || !a.targets[a.at].out.Verbatim {
		return // it is short, unloaded already, or needed
	}
	a.body = a.brief()
	for i := range a.targets {
		t := &a.targets[i]
		t.call.Body = a.body
		if t.out != nil {
			t.out.Body = nil
		}
	}
	a.memory.keep(int64(cap(a.body)))
}

// maxBriefField is the longest value in a brief, in bytes.
const maxBriefField = 1 << 10

// brief returns a body with the short fields of the request only. Adapters find there in
// which form the client wants the answer, and for how long the provider caches its prompt.
func (q *request) brief() []byte {
	b := []byte("{")
	if bytes.Contains(q.body, []byte(`"1h"`)) { // perhaps in a long field
		b = append(b, `"cache_control":{"ttl":"1h"}`...)
	}
	for _, f := range q.doc.Fields {
		if f.End-f.Start > maxBriefField || len(b) > little/2 {
			continue
		}
		if len(b) > 1 {
			b = append(b, ',')
		}
		b = append(b, rawjson.Quote(string(f.Key))...)
		b = append(b, ':')
		b = append(b, q.body[f.Start:f.End]...)
	}
	q.doc.Fields = nil
	return append(b, '}')
}
