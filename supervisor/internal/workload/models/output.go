package models

import (
	"bytes"
	"sync"
	"time"
)

// maxRetainedServerOutputBytes is how many bytes of a server's output are kept.
const maxRetainedServerOutputBytes = 64 << 10

// outputBuffer keeps the most recent output of a server. It is safe for concurrent use.
type outputBuffer struct {
	mu   sync.Mutex
	text []byte
}

// Write implements io.Writer. It sleeps briefly, so that a server that floods its output cannot
// keep one of the supervisor's cores busy.
func (o *outputBuffer) Write(p []byte) (int, error) {
	time.Sleep(time.Millisecond)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text = append(o.text, p...)
	if len(o.text) > 2*maxRetainedServerOutputBytes { // Trimming only at twice the limit avoids a copy on most writes.
		o.text = append([]byte(nil), o.text[len(o.text)-maxRetainedServerOutputBytes:]...)
	}
	return len(p), nil
}

// tail returns at most the last maxRetainedServerOutputBytes bytes, starting at a line boundary if there is one.
func (o *outputBuffer) tail() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.text) <= maxRetainedServerOutputBytes {
		return string(o.text)
	}
	text := o.text[len(o.text)-maxRetainedServerOutputBytes:]
	return string(text[bytes.IndexByte(text, '\n')+1:])
}
