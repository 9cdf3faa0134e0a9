package state

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// An encoded command has the following layout. The body is JSON, except for the frequent
// CommitReceipts, whose body is its raw batch.
//
//	+------+---------+----------------+--------------------+------+
//	| type | version | header length  | header (JSON)      | body |
//	| 1 B  | 1 B     | 2 B big endian | {id, at_ms,tenant} | ...  |
//	+------+---------+----------------+--------------------+------+

// MaxSize is the maximum size of an encoded command in bytes. Commands must stay small, because
// Raft holds them in memory and resends them whole.
const MaxSize = 1 << 20

// MaxIDLen is the maximum length of a command's ID in bytes.
const MaxIDLen = 128

// skippableCommandBit is the bit of a command number that allows a build to skip the command if it does not
// support it.
const skippableCommandBit = 0x80

const (
	envelopeVersion     = 1
	envelopePrefixBytes = 4
	maxHeaderBytes      = 1 << 10
	// latest timestamp of a command, about the year 144,000; keeps times within the range of time.Time
	maxCommandTimestampMillis = 1 << 52
	reservedCommandNumber     = 0 // reserved, so that zeroed bytes never decode as a command
)

var (
	// ErrUnknown means that a newer build wrote the command. The node must stop,
	// because it can neither apply nor skip the command.
	ErrUnknown = errors.New("command unknown to this build")
	// ErrMalformed means that the bytes are not a command.
	ErrMalformed = errors.New("malformed command")
	// ErrTooLarge means that a command exceeds MaxSize.
	ErrTooLarge = errors.New("command too large")
)

// Envelope is a decoded command with its ID and time.
type Envelope struct {
	ID      string          // idempotency key: a repeated ID is applied only once
	At      time.Time       // the proposer's time in UTC with millisecond precision; the state machine's only clock
	Command command.Command // nil if the command comes from a newer build and is marked as safe to skip
	Sum     [32]byte        // SHA-256 of type, version and body, to detect reuse of an ID; zero for CommitReceipts
}

type envelopeHeader struct {
	ID     string `json:"id"`
	At     int64  `json:"at_ms"`
	Tenant string `json:"tenant,omitempty"` // set only for CommitReceipts, whose body is not JSON
}

// Encode validates a command with its Check method and encodes it for the log. id must have 1 to
// MaxIDLen printable ASCII characters, and at is the time of the proposal. An error is the
// *bulkhead.Error from Check, wraps ErrUnknown or ErrTooLarge, or describes an invalid argument.
func Encode(cmd command.Command, id string, at time.Time) ([]byte, error) {
	if err := checkCommand(cmd); err != nil {
		return nil, err
	}
	return encodeUnchecked(cmd, id, at)
}

// checkCommand calls the command's Check method, if it has one.
func checkCommand(cmd command.Command) error {
	if c, ok := cmd.(interface{ Check() error }); ok {
		return c.Check()
	}
	return nil
}

// encodeUnchecked is like Encode but does not call the command's Check method.
func encodeUnchecked(cmd command.Command, id string, at time.Time) ([]byte, error) {
	row := commandDefFor(cmd)
	if row == nil {
		return nil, fmt.Errorf("encode command: %w: %T", ErrUnknown, cmd)
	}
	h := envelopeHeader{ID: id, At: at.UnixMilli()}
	if err := h.check(); err != nil {
		return nil, fmt.Errorf("encode command: %w", err)
	}
	body, err := encodeBody(cmd, &h)
	if err != nil {
		return nil, fmt.Errorf("encode command: %w", err)
	}
	head, err := json.Marshal(h)
	if err != nil {
		return nil, fmt.Errorf("encode command: %w", err)
	}
	if len(head) > maxHeaderBytes {
		return nil, fmt.Errorf("encode command: header of %d bytes, at most %d", len(head), maxHeaderBytes)
	}
	n := envelopePrefixBytes + len(head) + len(body)
	if n > MaxSize {
		return nil, fmt.Errorf("encode command: %w: %d bytes, at most %d", ErrTooLarge, n, MaxSize)
	}
	out := make([]byte, 0, n)
	out = append(out, row.number, envelopeVersion)
	out = binary.BigEndian.AppendUint16(out, uint16(len(head)))
	out = append(out, head...)
	return append(out, body...), nil
}

func encodeBody(cmd command.Command, h *envelopeHeader) ([]byte, error) {
	if b, ok := cmd.(*command.CommitReceipts); ok {
		h.Tenant = string(b.Tenant)
		return b.Batch, nil
	}
	return json.Marshal(cmd)
}

// Decode decodes a command that Encode returned. The batch of CommitReceipts aliases raw.
// Errors wrap ErrUnknown, ErrMalformed or ErrTooLarge.
func Decode(raw []byte) (Envelope, error) {
	if len(raw) > MaxSize {
		return Envelope{}, fmt.Errorf("decode command: %w: %d bytes, at most %d", ErrTooLarge, len(raw), MaxSize)
	}
	if len(raw) < envelopePrefixBytes || raw[0]&^skippableCommandBit == reservedCommandNumber {
		return Envelope{}, fmt.Errorf("decode command: %w: no type", ErrMalformed)
	}
	n := int(binary.BigEndian.Uint16(raw[2:]))
	if n > maxHeaderBytes || len(raw) < envelopePrefixBytes+n {
		return Envelope{}, fmt.Errorf("decode command: %w: header of %d bytes", ErrMalformed, n)
	}
	var h envelopeHeader
	if err := decodeStrict(raw[envelopePrefixBytes:envelopePrefixBytes+n], &h); err != nil {
		return Envelope{}, fmt.Errorf("decode command header: %w", err)
	}
	if err := h.check(); err != nil {
		return Envelope{}, fmt.Errorf("decode command: %w: %w", ErrMalformed, err)
	}
	env := Envelope{ID: h.ID, At: time.UnixMilli(h.At).UTC()}
	if err := env.decodeBody(h, raw[0], raw[1], raw[envelopePrefixBytes+n:]); err != nil {
		return Envelope{}, err
	}
	return env, nil
}

func (e *Envelope) decodeBody(h envelopeHeader, t, ver byte, body []byte) error {
	row := commandDefByNumber(t)
	if row == nil || ver != envelopeVersion {
		if t&skippableCommandBit != 0 {
			return nil
		}
		return fmt.Errorf("decode command: %w: type %d, version %d", ErrUnknown, t, ver)
	}
	cmd := row.newCommand()
	e.Command = cmd
	if b, ok := cmd.(*command.CommitReceipts); ok {
		b.Batch = body
		b.Tenant = bulkhead.TenantID(h.Tenant)
		return nil // a batch of receipts is deduplicated by its sequence numbers, not by the command ID
	}
	sum := sha256.New()
	sum.Write([]byte{t, ver})
	sum.Write(body)
	sum.Sum(e.Sum[:0])
	if err := decodeStrict(body, cmd); err != nil {
		return fmt.Errorf("decode command of type %d: %w", t, err)
	}
	return nil
}

func (h envelopeHeader) check() error {
	if len(h.ID) == 0 || len(h.ID) > MaxIDLen {
		return fmt.Errorf("ID has %d bytes, must have 1 to %d", len(h.ID), MaxIDLen)
	}
	for i := range len(h.ID) {
		if c := h.ID[i]; c <= ' ' || c >= 0x7f {
			return errors.New("ID must be printable ASCII without spaces")
		}
	}
	if h.At < 0 || h.At > maxCommandTimestampMillis {
		return fmt.Errorf("time %d ms: out of range", h.At)
	}
	return nil
}

// decodeStrict decodes JSON and rejects unknown fields and trailing data. Ignoring an unknown field
// would apply a different command than the one proposed. A new field requires a new command
// version, so an unknown field here means corruption.
func decodeStrict(raw []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if d.InputOffset() != int64(len(raw)) {
		return fmt.Errorf("%w: trailing data", ErrMalformed)
	}
	return nil
}
