package call

import (
	"net/http"
	"testing"
	"time"
)

// mute fails the test when an answer begins.
type mute struct{ t *testing.T }

func (m mute) WriteHeader(int, http.Header) { m.t.Error("the answer begins after the end") }

func (m mute) Write(b []byte) (int, error) { return len(b), nil }

// TestNoKeepAliveAfterTheEnd: once an attempt was found to have failed without a
// byte, no comment may begin the answer.
func TestNoKeepAliveAfterTheEnd(t *testing.T) {
	q := &request{h: &Caller{}, ctx: t.Context(), out: mute{t}}
	r := &reply{attempts: &attempts{request: q}, timer: time.NewTimer(time.Hour)}
	if r.drop() || r.end() {
		t.Error("began without a byte")
	}
	r.keepAlive()
}
