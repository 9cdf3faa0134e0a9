package gateway

import (
	"bytes"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// maxHeldLine is how many bytes of an unfinished line bodyWriter holds back at most.
const maxHeldLine = 32 << 10

// bodyWriter writes the response body to the client. In an event stream it holds back
// an unfinished line, so that fail can end a broken stream with a complete event. If
// the client has disconnected, its methods abort the request and do not return.
type bodyWriter struct {
	x       *exchange
	sse     bool
	started sse.ErrorWriter

	held   []byte  // the unfinished line
	last   [2]byte // last bytes written
	inLine bool    // a line longer than maxHeldLine was written in part
}

func (b *bodyWriter) write(p []byte) {
	if !b.sse {
		b.put(p)
		return
	}
	i := bytes.LastIndexByte(p, '\n') + 1
	if i > 0 {
		if len(b.held) > 0 {
			b.put(b.held)
			b.held = b.held[:0]
		}
		b.put(p[:i])
		b.inLine = false
	}
	b.held = append(b.held, p[i:]...)
	if len(b.held) > maxHeldLine {
		b.put(b.held)
		b.held, b.inLine = nil, true
	}
}

// put writes p to the client.
func (b *bodyWriter) put(p []byte) {
	b.x.armWrite()
	n, err := b.x.w.Write(p)
	b.x.out += int64(n)
	if b.sse {
		b.started.Observe(p)
	}
	if err != nil {
		b.x.writeFailed(err)
	}
	if n >= 2 {
		b.last = [2]byte(p[n-2:])
	} else if n == 1 {
		b.last = [2]byte{b.last[1], p[0]}
	}
}

// flush sends all buffered bytes to the client.
func (b *bodyWriter) flush() {
	b.x.armWrite()
	f, ok := b.x.w.(interface{ FlushError() error })
	if !ok {
		panic("internal error: response writer cannot flush")
	}
	if err := f.FlushError(); err != nil {
		b.x.writeFailed(err)
	}
}

// end writes the line that is held back. net/http flushes the end of the response
// itself.
func (b *bodyWriter) end() {
	if len(b.held) > 0 {
		b.put(b.held)
	}
}

// fail ends an event stream with the error event of e and without [DONE]. It returns
// false if an unfinished line was written, since no event can follow then.
func (b *bodyWriter) fail(e *bulkhead.Error) bool {
	if b.inLine {
		return false
	}
	var event []byte
	if b.last != [2]byte{} && b.last != [2]byte{'\n', '\n'} {
		event = append(event, '\n') // ends the event whose lines were all sent
	}
	event = append(event, b.started.ErrorEvents(e)...)
	b.put(event)
	b.flush()
	return true
}
