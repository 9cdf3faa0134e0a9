package state

import (
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

var testTime = time.UnixMilli(1_700_000_000_123).UTC()

// TestStoredCommandsRoundTrip protects the on-disk format: every command of the golden logs must decode
// and then encode to the same bytes.
func TestStoredCommandsRoundTrip(t *testing.T) {
	for _, raw := range goldenCommands(t) {
		env, err := Decode(raw)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := encodeUnchecked(env.Command, env.ID, env.At); err != nil || !bytes.Equal(again, raw) {
			t.Errorf("%q became %q, %v", raw, again, err)
		}
	}
	const first = "\x03\x01\x00\x1b" + `{"id":"x","at_ms":86400000}` + `{"id":"k1"}`
	env, err := Decode([]byte(first))
	if err != nil || !reflect.DeepEqual(env.Command, &command.RevokeKey{ID: "k1"}) {
		t.Errorf("%+v, %v", env, err)
	}
}

func TestCommandChecksumIgnoresIDAndTimestamp(t *testing.T) {
	sum := func(cmd command.Command, id string, when time.Time) [32]byte {
		raw, err := Encode(cmd, id, when)
		if err != nil {
			t.Fatal(err)
		}
		env, err := Decode(raw)
		if err != nil {
			t.Fatal(err)
		}
		return env.Sum
	}
	a := sum(&command.RevokeKey{ID: "k1"}, "one", testTime)
	if b := sum(&command.RevokeKey{ID: "k1"}, "two", testTime.Add(time.Hour)); a != b {
		t.Error("the checksum depends on the ID or time, so a retry would look like a different command")
	}
	if b := sum(&command.RevokeKey{ID: "k2"}, "one", testTime); a == b {
		t.Error("different commands have the same checksum")
	}
}

func TestDecodeRejectsMalformedCommands(t *testing.T) {
	good, err := encodeUnchecked(&command.RevokeKey{ID: "k1"}, "id", testTime)
	if err != nil {
		t.Fatal(err)
	}
	edit := func(fn func(b []byte) []byte) []byte { return fn(bytes.Clone(good)) }
	with := func(header, body string) []byte {
		b := binary.BigEndian.AppendUint16([]byte{3, 1}, uint16(len(header)))
		return append(append(b, header...), body...)
	}
	const head = `{"id":"x","at_ms":1}`
	tests := []struct {
		name string
		raw  []byte
		want error
	}{
		{"empty", nil, ErrMalformed},
		{"zeros", make([]byte, 100), ErrMalformed},
		{"only the ignorable bit", edit(func(b []byte) []byte { b[0] = skippableCommandBit; return b }), ErrMalformed},
		{"unknown type", edit(func(b []byte) []byte { b[0] = 99; return b }), ErrUnknown},
		{"newer version", edit(func(b []byte) []byte { b[1] = 2; return b }), ErrUnknown},
		{"truncated header", good[:10], ErrMalformed},
		{"truncated body", good[:len(good)-1], ErrMalformed},
		{"trailing data", append(bytes.Clone(good), '{'), ErrMalformed},
		{"too large", make([]byte, MaxSize+1), ErrTooLarge},
		{"no id", with(`{"id":"","at_ms":1}`, `{"id":"k"}`), ErrMalformed},
		{"space in the id", with(`{"id":"a b","at_ms":1}`, `{"id":"k"}`), ErrMalformed},
		{"time before 1970", with(`{"id":"x","at_ms":-1}`, `{"id":"k"}`), ErrMalformed},
		{"time out of range", with(`{"id":"x","at_ms":9007199254740992}`, `{"id":"k"}`), ErrMalformed},
		{"unknown header field", with(`{"id":"x","at_ms":1,"if":2}`, `{"id":"k"}`), ErrMalformed},
		{"unknown body field", with(head, `{"id":"k","also":1}`), ErrMalformed},
		{"wrong body type", with(head, `[1]`), ErrMalformed},
		{"no body", with(head, ``), ErrMalformed},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if env, err := Decode(tt.raw); !errors.Is(err, tt.want) {
				t.Errorf("Decode = %+v, %v; want %v", env, err, tt.want)
			}
		})
	}
	if _, err := Decode(with(head, `{"id":"k"}`)); err != nil {
		t.Errorf("a valid command was rejected: %v", err)
	}
}

func TestUnknownCommandsMarkedSkippableAreSkipped(t *testing.T) {
	for _, raw := range [][]byte{
		append([]byte{skippableCommandBit | 99, 7, 0, 20}, `{"id":"x","at_ms":1}whatever it is`...),
		append([]byte{skippableCommandBit | 3, 1, 0, 20}, `{"id":"x","at_ms":1}`...),
	} {
		env, err := Decode(raw)
		if err != nil || env.Command != nil || env.ID != "x" {
			t.Errorf("%q: %+v, %v", raw, env, err)
		}
	}
}

func TestEncodeRejectsInvalidEnvelopes(t *testing.T) {
	revoke := &command.RevokeKey{ID: "k1"}
	for name, err := range map[string]error{
		"no id":       errorOf(Encode(revoke, "", testTime)),
		"long id":     errorOf(Encode(revoke, strings.Repeat("i", MaxIDLen+1), testTime)),
		"newline":     errorOf(Encode(revoke, "a\nb", testTime)),
		"no time":     errorOf(Encode(revoke, "x", time.Time{})),
		"long tenant": errorOf(Encode(&command.CommitReceipts{Tenant: bulkhead.TenantID(strings.Repeat("t", 2000))}, "x", testTime)),
	} {
		if err == nil {
			t.Errorf("%s: encoded", name)
		}
	}
	if _, err := Encode(&command.CommitReceipts{Batch: make([]byte, MaxSize)}, "x", testTime); !errors.Is(err, ErrTooLarge) {
		t.Errorf("oversized command: %v, want ErrTooLarge", err)
	}
}

func errorOf(_ []byte, err error) error { return err }

func FuzzDecode(f *testing.F) {
	for _, raw := range goldenCommands(f) {
		f.Add(raw)
	}
	f.Add([]byte{skippableCommandBit | 99, 7, 0, 20})
	f.Fuzz(func(t *testing.T, raw []byte) {
		env, err := Decode(raw)
		if err != nil {
			if env != (Envelope{}) {
				t.Errorf("Decode returned an envelope together with the error %v", err)
			}
			return
		}
		if env.Command == nil {
			return
		}
		again, err := encodeUnchecked(env.Command, env.ID, env.At)
		if errors.Is(err, ErrTooLarge) {
			return // escaping can make the encoding longer than the input
		}
		if err != nil {
			t.Fatalf("decoded %+v does not encode: %v", env, err)
		}
		back, err := Decode(again)
		if err != nil || back.ID != env.ID || !back.At.Equal(env.At) || commandDefFor(back.Command) != commandDefFor(env.Command) {
			t.Fatalf("%+v became %+v, %v", env, back, err)
		}
	})
}
