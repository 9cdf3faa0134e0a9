package call

import (
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/idempotency"
)

// maxRecordedResponseBytes is the size of the largest response that is kept in memory for responseObserver callbacks.
const maxRecordedResponseBytes = idempotency.MaxResponseBytes

// A responseObserver receives a provider's successful response in the form that the client gets. It runs just
// before the request's usage is recorded, and may add to result, which is recorded with it. It may keep resp.body,
// but must not modify it.
type responseObserver func(resp response, result *accounting.Result)

// observeResponse registers an observer of the response. The observer is not called if the request
// fails, a later stage responds, the response is raw media, or it is too large to record.
func (req *request) observeResponse(observer responseObserver) {
	if req.out.recorder == nil {
		req.out.recorder = &responseRecorder{budget: &req.caller.responseRecorderBudget}
		req.onEnd(func(req *request) { req.out.recorder.discard() })
	}
	req.out.recorder.observers = append(req.out.recorder.observers, observer)
}

// recorderMemoryBudget limits the total memory of the response copies that a Caller's responseRecorders hold.
type recorderMemoryBudget struct {
	limitBytes int64 // above this many bytes in total, only small responses are recorded
	usedBytes  atomic.Int64
}

// responseRecorder keeps a copy of a response for the pipeline stages that need it, such as idempotent replay.
type responseRecorder struct {
	budget    *recorderMemoryBudget
	observers []responseObserver
	body      []byte
	stopped   bool // the response is complete or was discarded
}

// append records the next part of the response, or discards the response if it becomes too large.
func (r *responseRecorder) append(part []byte) {
	if r.stopped {
		return
	}
	size := len(r.body) + len(part)
	overBudget := r.budget.usedBytes.Add(int64(len(part))) > r.budget.limitBytes
	if size > maxRecordedResponseBytes || (overBudget && size > unthrottledBytesPerRequest) {
		r.budget.usedBytes.Add(-int64(len(part)))
		r.discard()
		return
	}
	r.body = append(r.body, part...)
}

// discard frees the recorded response and stops recording.
func (r *responseRecorder) discard() {
	r.budget.usedBytes.Add(-int64(len(r.body)))
	r.body = nil
	r.stopped = true
}

// notifyObservers appends last, the final bytes, to the recorded response and passes it to the registered
// responseObserver callbacks, unless it was discarded. It returns result with the callbacks' changes.
func (r *responseRecorder) notifyObservers(contentType string, last []byte, result accounting.Result) accounting.Result {
	r.append(last)
	if r.stopped {
		return result
	}
	r.stopped = true
	for _, observe := range r.observers {
		observe(response{contentType: contentType, body: r.body}, &result)
	}
	return result
}
