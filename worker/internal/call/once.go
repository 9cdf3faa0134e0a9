package call

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/idempotency"
)

const (
	maxOnceKey = 255 // bytes of an idempotency key
	// finishTime is how long a request with an idempotency key may go on after its client
	// has left.
	finishTime = 10 * time.Minute
)

// once makes sure that several requests with one idempotency key are charged once. It
// reports whether it has sent the answer to an earlier one. Keys of different service
// accounts, environments and persons have nothing to do with each other.
func (q *request) once() (answered bool, err error) {
	key := q.in.IdempotencyKey
	if key == "" || q.spec.Free {
		return false, nil
	}
	if len(key) > maxOnceKey {
		return false, bulkhead.NewError(bulkhead.CodeInvalidValue, "An Idempotency-Key has at most "+strconv.Itoa(maxOnceKey)+" bytes.")
	}
	person := bulkhead.KeyID("")
	if q.key.Personal { // people share a service account
		person = q.key.ID
	}
	claim, answer, err := q.h.cfg.Accountant.ClaimIdempotencyKey(q.ctx, idempotency.Key{
		ID:   digest([]byte(key), q.key.Project, q.key.Env, q.key.Account, string(person)),
		Body: digest(q.body, string(q.endpoint)),
	}, q.head.Request)
	if err == nil {
		q.keep, err = answerSeal(key, q.body)
	}
	if err != nil || answer == nil {
		q.claim = claim
		return false, err
	}
	if clear, err := q.keep.Open(nil, nil, answer.Body, nil); err == nil { // others are as the client got them
		answer.Body = clear
	}
	return true, q.repeat(answer)
}

// answerSeal returns the cipher for an answer with masked values that is kept for a retry: only who sends
// the same body with the same idempotency key can read it.
func answerSeal(key string, body []byte) (cipher.AEAD, error) {
	h := sha256.New()
	h.Write([]byte("kept answer\x00" + key + "\x00"))
	h.Write(body)
	block, err := aes.NewCipher(h.Sum(nil))
	if err != nil {
		return nil, fmt.Errorf("cipher of a kept answer: %w", err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// digest returns the first half of a SHA-256 over names, each followed by a zero byte,
// and last.
func digest(last []byte, names ...string) [16]byte {
	h := sha256.New()
	for _, s := range names {
		h.Write(append([]byte(s), 0))
	}
	h.Write(last)
	return [16]byte(h.Sum(nil))
}

// repeat sends the answer that an earlier request was charged for.
func (q *request) repeat(a *idempotency.Response) error {
	if r, err := q.view.Route(q.key, q.doc.Model); err == nil {
		q.line.Model = r.Name
	}
	q.line.Status, q.line.LatencyMS = http.StatusOK, time.Since(q.start).Milliseconds()
	q.details.ReplayOf, q.line.ResponseHash = a.Request, q.answerHash(a.Body)
	if err := q.h.cfg.Accountant.RecordReplay(q.ctx, q.line, q.details); err != nil {
		return err
	}
	q.rateHeaders()
	h := q.header
	h["Content-Type"] = []string{a.ContentType}
	h["Content-Length"] = []string{strconv.Itoa(len(a.Body))}
	h["Cache-Control"] = []string{"no-cache"}
	h["Idempotent-Replayed"] = []string{"true"} // as others of the field call it
	h["X-Bulkhead-Cost"] = []string{bulkhead.Money(0).String()}
	q.out.WriteHeader(http.StatusOK, h)
	q.out.Write(a.Body)
	return nil
}

// detach returns a context that does not end when the client leaves, for a request with an
// idempotency key. cancel must end it. Once the request is admitted, it gets finishTime, so
// that a retry gets the whole answer. The caller must call stop when the request has ended.
func (q *request) detach() (ctx context.Context, cancel context.CancelCauseFunc, stop func() bool) {
	ctx, cancel = context.WithCancelCause(context.WithoutCancel(q.ctx))
	return ctx, cancel, context.AfterFunc(q.ctx, func() {
		if q.admitted.Load() {
			last := time.AfterFunc(finishTime, func() { cancel(errClientGone) })
			context.AfterFunc(ctx, func() { last.Stop() })
			return
		}
		cancel(errClientGone)
	})
}

// outlive lets the request go on when its client leaves, and collects its answer, if it
// has an idempotency key. The caller must call forget when the request has ended.
func (q *request) outlive() (forget func()) {
	if q.claim == nil {
		return func() {}
	}
	q.admitted.Store(true)
	q.kept = &recorder{ResponseWriter: q.out, total: &q.h.recorded, most: q.h.cfg.MaxMemoryBytes}
	if q.view.LogsUsageOnly(q.key.Project, q.key.Env) {
		q.kept.forget()
	}
	q.out = q.kept
	return q.kept.forget
}

// recorder is a Sink that collects what the client gets, for its retry. It does not tell
// when the client has left.
type recorder struct {
	ResponseWriter
	body  []byte
	size  int           // of body in bytes, as counted in total
	full  bool          // nothing is collected any more
	total *atomic.Int64 // bytes that all recorders hold
	most  int64         // a recorder that holds more than little forgets its answer if total is above most
}

func (r *recorder) Write(b []byte) (int, error) {
	if !bytes.Equal(b, keepAlive) { // sent by another goroutine, and no part of the answer
		r.add(b)
	}
	_, _ = r.ResponseWriter.Write(b)
	return len(b), nil
}

func (r *recorder) add(b []byte) {
	if r.full {
		return
	}
	r.size += len(b)
	if total := r.total.Add(int64(len(b))); r.size > idempotency.MaxResponseBytes || r.size > little && total > r.most {
		r.forget()
		return
	}
	r.body = append(r.body, b...)
}

// forget gives back the memory of the answer, and collects nothing any more.
func (r *recorder) forget() {
	r.total.Add(-int64(r.size))
	r.body, r.size, r.full = nil, 0, true
}

// answerToKeep returns what the client has got and last, which completes its answer. It
// returns nil if the answer is not to be kept. Afterwards nothing more is collected.
func (a *attempts) answerToKeep(last []byte) *idempotency.Response {
	contentType := "application/json"
	if a.reply != nil {
		contentType = eventStream
	}
	r := a.kept
	r.add(last)
	if r.full {
		return nil
	}
	r.full = true
	if a.masks.HasMaskedValues() {
		return &idempotency.Response{ContentType: contentType, Body: a.keep.Seal(nil, nil, r.body, nil)}
	}
	return &idempotency.Response{ContentType: contentType, Body: r.body}
}
