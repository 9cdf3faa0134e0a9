package gateway

import (
	"bytes"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// maxPartialLineBytes is how many bytes of an unfinished line bodyWriter holds back at most.
const maxPartialLineBytes = 32 << 10

// bodyWriter writes the response body to the client. In an event stream it holds back
// an unfinished line, so that fail can end a broken stream with a complete event. If
// the client has disconnected, its methods abort the request and do not return.
type bodyWriter struct {
	x             *exchange
	isEventStream bool
	errorWriter   sse.ErrorWriter

	partialLine         []byte  // the start of an event stream line that is held back until its end arrives
	lastBytes           [2]byte // last bytes written
	wroteIncompleteLine bool    // a line longer than maxPartialLineBytes was written in part
}

func (b *bodyWriter) write(p []byte) {
	if !b.isEventStream {
		b.writeRaw(p)
		return
	}
	i := bytes.LastIndexByte(p, '\n') + 1
	if i > 0 {
		if len(b.partialLine) > 0 {
			b.writeRaw(b.partialLine)
			b.partialLine = b.partialLine[:0]
		}
		b.writeRaw(p[:i])
		b.wroteIncompleteLine = false
	}
	b.partialLine = append(b.partialLine, p[i:]...)
	if len(b.partialLine) > maxPartialLineBytes {
		b.writeRaw(b.partialLine)
		b.partialLine, b.wroteIncompleteLine = nil, true
	}
}

// writeRaw writes p to the client.
func (b *bodyWriter) writeRaw(p []byte) {
	b.x.extendWriteDeadline()
	n, err := b.x.w.Write(p)
	b.x.bytesOut += int64(n)
	if b.isEventStream {
		b.errorWriter.Observe(p)
	}
	if err != nil {
		b.x.abortOnWriteError(err)
	}
	if n >= 2 {
		b.lastBytes = [2]byte(p[n-2:])
	} else if n == 1 {
		b.lastBytes = [2]byte{b.lastBytes[1], p[0]}
	}
}

// flush sends all buffered bytes to the client.
func (b *bodyWriter) flush() {
	b.x.extendWriteDeadline()
	f, ok := b.x.w.(interface{ FlushError() error })
	if !ok {
		panic("internal error: response writer cannot flush")
	}
	if err := f.FlushError(); err != nil {
		b.x.abortOnWriteError(err)
	}
}

// end finishes the body by writing any incomplete last line that was held back. net/http flushes the end of the
// response itself.
func (b *bodyWriter) end() {
	if len(b.partialLine) > 0 {
		b.writeRaw(b.partialLine)
	}
}

// fail ends an event stream with the error event of e and without [DONE]. It returns
// false if an unfinished line was written, since no event can follow then.
func (b *bodyWriter) fail(e *bulkhead.Error) bool {
	if b.wroteIncompleteLine {
		return false
	}
	var event []byte
	if b.lastBytes != [2]byte{} && b.lastBytes != [2]byte{'\n', '\n'} {
		event = append(event, '\n') // ends the event whose lines were all sent
	}
	event = append(event, b.errorWriter.ErrorEvents(e)...)
	b.writeRaw(event)
	b.flush()
	return true
}
