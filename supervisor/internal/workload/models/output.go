package models

import (
	"bytes"
	"sync"
	"time"
)

// keptOutput is how many bytes of a server's output are kept.
const keptOutput = 64 << 10

// output keeps the end of what was written to it. It may be used concurrently.
type output struct {
	mu   sync.Mutex
	text []byte
}

// Write implements io.Writer. It takes a moment, so that a server which prints without end
// does not keep a core of the supervisor busy.
func (o *output) Write(p []byte) (int, error) {
	time.Sleep(time.Millisecond)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text = append(o.text, p...)
	if len(o.text) > 2*keptOutput { // so that most writes move nothing
		o.text = append([]byte(nil), o.text[len(o.text)-keptOutput:]...)
	}
	return len(p), nil
}

// tail returns the last keptOutput bytes, from the beginning of a line if there is one.
func (o *output) tail() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.text) <= keptOutput {
		return string(o.text)
	}
	text := o.text[len(o.text)-keptOutput:]
	return string(text[bytes.IndexByte(text, '\n')+1:])
}
