package upstream

import (
	"bufio"
	"encoding/binary"
	"io"
	"strings"

	"github.com/aws/smithy-go/eventstream"

	"github.com/bulkhead-ai/bulkhead"
)

// framesType is the media type of Amazon's binary event streams.
const framesType = "application/vnd.amazon.eventstream"

const (
	preludeSize = 12       // bytes: two lengths and their checksum
	maxFrame    = 16 << 20 // bytes of a message, as in Amazon's SDKs
)

// frames reads a binary event stream as server-sent events, one for each message. See
// provider.Adapter for their form.
type frames struct {
	src  *bufio.Reader
	left []byte // the rest of the last event
}

// Read implements io.Reader.
func (f *frames) Read(p []byte) (int, error) {
	if len(f.left) == 0 {
		if err := f.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, f.left)
	f.left = f.left[n:]
	return n, nil
}

// next reads a message. A stream that ends inside of one is io.ErrUnexpectedEOF.
func (f *frames) next() error {
	prelude, err := f.src.Peek(preludeSize)
	if len(prelude) == 0 {
		return err
	}
	if err == nil && binary.BigEndian.Uint32(prelude) > maxFrame {
		return bulkhead.NewError(bulkhead.CodeEventTooLarge, bulkhead.CodeEventTooLarge.Message())
	}
	m, err := eventstream.NewDecoder().Decode(f.src, nil)
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	if err != nil {
		return err
	}
	f.left = event(&m)
	return nil
}

// event returns m as a server-sent event.
func event(m *eventstream.Message) []byte {
	var name string
	for _, h := range [...]string{":event-type", ":exception-type", ":error-code"} {
		if v := m.Headers.Get(h); v != nil {
			name = v.String()
			break
		}
	}
	lines := strings.NewReplacer("\r", " ", "\n", " ")
	return []byte("event: " + lines.Replace(name) + "\ndata: " + lines.Replace(string(m.Payload)) + "\n\n")
}
