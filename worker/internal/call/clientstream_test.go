package call

import (
	"net/http"
	"testing"
	"time"
)

// failOnWriteResponseWriter is a ResponseWriter that fails the test if a response starts.
type failOnWriteResponseWriter struct{ t *testing.T }

func (w failOnWriteResponseWriter) WriteHeader(int, http.Header) { w.t.Error("a response was started") }

func (failOnWriteResponseWriter) Write(b []byte) (int, error) { return len(b), nil }

// After close has reported that no headers were sent, the dispatcher sends an error status. A late
// keep-alive must not send status 200 first.
func TestClosedStreamSendsNoKeepAlive(t *testing.T) {
	req := &request{caller: &Caller{}, out: clientOutput{client: failOnWriteResponseWriter{t}}}
	stream := &clientStream{req: req, keepAliveTimer: time.NewTimer(time.Hour)}
	if stream.discardHeldEvents() || stream.close() {
		t.Error("the stream reports a started response")
	}
	stream.sendKeepAlive()
}
