package control

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// Maximum payload sizes of a frame, in bytes. The limit towards the worker is large, because a
// TenantConfig lists every API key. The limit towards the supervisor is small, because the worker may
// be compromised.
const (
	MaxToWorker   = 16 << 20
	MaxFromWorker = 1 << 20
)

// frameHeaderSize is the size of a frame header: a big-endian uint32 payload length, then the Type.
const frameHeaderSize = 5

// ErrFrame reports a protocol violation: an oversized payload, an invalid type or unexpected JSON.
// The stream cannot be resynchronized afterwards and must be closed.
var ErrFrame = errors.New("malformed frame")

// Conn exchanges length-prefixed messages over a stream socket. Send is safe for concurrent use.
// Only one Receive may run at a time, but it may run concurrently with Send.
type Conn struct {
	// MaxReceive is the maximum payload size of a received frame, in bytes. NewConn sets it to
	// MaxToWorker. The supervisor lowers it to MaxFromWorker before the first Receive.
	MaxReceive int
	// SendTimeout limits each Send if the stream supports deadlines, so that a peer that stops
	// reading cannot block the sender forever. Zero means no limit.
	SendTimeout time.Duration

	rw io.ReadWriteCloser

	sendMu  sync.Mutex // held while a frame is written
	sendErr error      // first write error, after which the stream may end in a partial frame
}

// NewConn returns a Conn that takes ownership of rw.
func NewConn(rw io.ReadWriteCloser) *Conn { return &Conn{MaxReceive: MaxToWorker, rw: rw} }

// Close closes the stream. A blocked Receive or Send returns an error.
func (c *Conn) Close() error { return c.rw.Close() }

// Send writes v as a JSON message of type t. For TypeReceipts, v must be a []byte and is sent as is.
// After a write error, all later calls fail too.
func (c *Conn) Send(t Type, v any) error {
	frame, err := encodeFrame(t, v)
	if err != nil {
		return err
	}
	defer clear(frame) // it may hold a data key or a credential

	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	if c.sendErr != nil {
		return c.sendErr
	}
	if d, ok := c.rw.(interface{ SetWriteDeadline(time.Time) error }); ok && c.SendTimeout > 0 {
		if err := d.SetWriteDeadline(time.Now().Add(c.SendTimeout)); err != nil {
			return fmt.Errorf("set deadline of frame type %d: %w", t, err)
		}
	}
	if _, err := c.rw.Write(frame); err != nil {
		c.sendErr = fmt.Errorf("send frame type %d: %w", t, err)
	}
	return c.sendErr
}

// Receive reads one message and returns its type and a newly allocated payload. It returns io.EOF if
// the stream ends between frames, io.ErrUnexpectedEOF if it ends within a frame, and ErrFrame if the
// payload exceeds MaxReceive.
func (c *Conn) Receive() (Type, []byte, error) {
	var header [frameHeaderSize]byte
	if _, err := io.ReadFull(c.rw, header[:]); err != nil {
		if errors.Is(err, io.EOF) {
			return 0, nil, io.EOF
		}
		return 0, nil, fmt.Errorf("receive frame: %w", err)
	}
	n := binary.BigEndian.Uint32(header[:4])
	t := Type(header[4])
	if t == 0 {
		return 0, nil, fmt.Errorf("receive frame: %w: type 0", ErrFrame)
	}
	if uint64(n) > uint64(c.MaxReceive) {
		return 0, nil, fmt.Errorf("receive frame type %d: %w: %d bytes, at most %d", t, ErrFrame, n, c.MaxReceive)
	}

	payload := make([]byte, n)
	if _, err := io.ReadFull(c.rw, payload); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return 0, nil, fmt.Errorf("receive frame type %d: %w", t, err)
	}
	return t, payload, nil
}

// Decode parses a payload as exactly one JSON value of type T. It returns ErrFrame for unknown fields
// and for trailing data.
func Decode[T any](raw []byte) (T, error) {
	var v, zero T
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	if err := d.Decode(&v); err != nil {
		return zero, fmt.Errorf("decode %T: %w: %w", v, ErrFrame, err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return zero, fmt.Errorf("decode %T: %w: trailing data", v, ErrFrame)
	}
	return v, nil
}

func encodeFrame(t Type, v any) ([]byte, error) {
	payload, err := encodePayload(t, v)
	if err != nil {
		return nil, fmt.Errorf("encode frame type %d: %w", t, err)
	}
	if len(payload) > MaxToWorker {
		return nil, fmt.Errorf("encode frame type %d: %w: %d bytes, at most %d", t, ErrFrame, len(payload), MaxToWorker)
	}
	frame := make([]byte, frameHeaderSize, frameHeaderSize+len(payload))
	binary.BigEndian.PutUint32(frame, uint32(len(payload)))
	frame[4] = byte(t)
	frame = append(frame, payload...)
	if t != TypeReceipts {
		clear(payload) // the JSON may hold secrets; a receipts payload belongs to the caller
	}
	return frame, nil
}

func encodePayload(t Type, v any) ([]byte, error) {
	if t == 0 {
		return nil, fmt.Errorf("%w: type 0", ErrFrame)
	}
	if t != TypeReceipts {
		return json.Marshal(v)
	}
	raw, ok := v.([]byte)
	if !ok {
		return nil, fmt.Errorf("%w: receipts are %T, want bytes", ErrFrame, v)
	}
	return raw, nil
}
