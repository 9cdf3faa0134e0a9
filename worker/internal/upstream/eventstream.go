package upstream

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"strings"

	"github.com/aws/smithy-go/eventstream"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	// eventStreamType is the media type of Amazon's binary event streams.
	eventStreamType = "application/vnd.amazon.eventstream"
	// eventStreamPreludeBytes is the size of the two lengths and the checksum that start a message.
	eventStreamPreludeBytes = 12
	// maxMessageBytes is the size of the largest message, as in Amazon's SDKs.
	maxMessageBytes = 16 << 20
)

// newlineRemover keeps a value on a single line of a server-sent event.
var newlineRemover = strings.NewReplacer("\r", " ", "\n", " ")

// eventStreamReader converts each message of a binary event stream to a server-sent event, in the
// form that provider.Adapter describes.
type eventStreamReader struct {
	source  *bufio.Reader
	pending []byte // the unread part of the current event
}

// Read implements io.Reader.
func (r *eventStreamReader) Read(p []byte) (int, error) {
	if len(r.pending) == 0 {
		if err := r.readMessage(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.pending)
	r.pending = r.pending[n:]
	return n, nil
}

// readMessage converts the next message into r.pending. It returns io.ErrUnexpectedEOF if the stream
// ends within a message.
func (r *eventStreamReader) readMessage() error {
	prelude, err := r.source.Peek(eventStreamPreludeBytes)
	if len(prelude) == 0 {
		return err
	}
	if err == nil && binary.BigEndian.Uint32(prelude) > maxMessageBytes {
		return bulkhead.CodeEventTooLarge.Err()
	}

	message, err := eventstream.NewDecoder().Decode(r.source, nil)
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	if err != nil {
		return err
	}
	r.pending = toServerSentEvent(&message)
	return nil
}

func toServerSentEvent(message *eventstream.Message) []byte {
	var name string
	for _, header := range [...]string{":event-type", ":exception-type", ":error-code"} {
		if value := message.Headers.Get(header); value != nil {
			name = value.String()
			break
		}
	}
	return []byte("event: " + newlineRemover.Replace(name) + "\ndata: " + newlineRemover.Replace(string(message.Payload)) + "\n\n")
}
