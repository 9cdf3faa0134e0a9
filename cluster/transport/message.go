package transport

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
)

// WriteMessage writes v as JSON, preceded by its length (4 bytes, big endian), in one
// Write. It returns an error if the JSON is longer than limit bytes.
func WriteMessage(w io.Writer, limit int, v any) error {
	raw, err := json.Marshal(v)
	if err == nil && len(raw) > limit {
		err = fmt.Errorf("%d bytes exceed the limit of %d", len(raw), limit)
	}
	if err == nil {
		_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(raw))), raw...))
	}
	if err != nil {
		return fmt.Errorf("write a message: %w", err)
	}
	return nil
}

// ReadMessage reads one message of WriteMessage into v, and no byte after it. It
// returns an error if the JSON is longer than limit bytes. Memory use grows with the
// bytes received, not with the announced length.
func ReadMessage(r io.Reader, limit int, v any) error {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return fmt.Errorf("read a message: %w", err)
	}
	n := int64(binary.BigEndian.Uint32(head[:]))
	if n > int64(limit) {
		return fmt.Errorf("read a message: %d bytes exceed the limit of %d", n, limit)
	}
	raw, err := io.ReadAll(io.LimitReader(r, n))
	if err == nil && int64(len(raw)) < n {
		err = io.ErrUnexpectedEOF
	}
	if err == nil {
		err = json.Unmarshal(raw, v)
	}
	if err != nil {
		return fmt.Errorf("read a message: %w", err)
	}
	return nil
}
