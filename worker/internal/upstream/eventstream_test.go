package upstream

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"
)

// encodeMessage encodes a message of the format application/vnd.amazon.eventstream. headers alternates
// names and values, which all have type 7 (string).
func encodeMessage(payload string, headers ...string) []byte {
	var head []byte
	for i := 0; i < len(headers); i += 2 {
		head = append(append(head, byte(len(headers[i]))), headers[i]...)
		head = append(binary.BigEndian.AppendUint16(append(head, 7), uint16(len(headers[i+1]))), headers[i+1]...)
	}
	b := binary.BigEndian.AppendUint32(nil, uint32(16+len(head)+len(payload)))
	b = binary.BigEndian.AppendUint32(b, uint32(len(head)))
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	b = append(append(b, head...), payload...)
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

func decodeEventStream(t *testing.T, r io.Reader) (string, error) {
	t.Helper()
	r, err := decodeBody(http.Header{"Content-Type": {eventStreamType}}, r)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(r)
	return string(b), err
}

func TestAmazonEventStreamBecomesServerSentEvents(t *testing.T) {
	in := bytes.Join([][]byte{
		encodeMessage(`{"a":"ü"}`, ":message-type", "event", ":event-type", "messageStart"),
		encodeMessage("{\r\n\"a\": 1\n}", ":event-type", "metadata"),
		encodeMessage(`{"bytes":"eyJ0IjoxfQ==","p":"abcd"}`, ":event-type", "chunk"),
		encodeMessage(`{"message":"slow"}`, ":message-type", "exception", ":exception-type", "throttlingException"),
		encodeMessage("", ":event-type", "a\nb"),
	}, nil)
	want := "event: messageStart\ndata: {\"a\":\"ü\"}\n\n" +
		"event: metadata\ndata: {  \"a\": 1 }\n\n" +
		"event: chunk\ndata: {\"bytes\":\"eyJ0IjoxfQ==\",\"p\":\"abcd\"}\n\n" +
		"event: throttlingException\ndata: {\"message\":\"slow\"}\n\n" +
		"event: a b\ndata: \n\n"
	for name, r := range map[string]io.Reader{"whole": bytes.NewReader(in), "byte by byte": iotest.OneByteReader(bytes.NewReader(in))} {
		if got, err := decodeEventStream(t, r); got != want || err != nil {
			t.Errorf("%s: %q, %v; want %q", name, got, err, want)
		}
	}
	for cut := range in {
		var ends error
		if lastMessageEnd(in, cut) != cut {
			ends = io.ErrUnexpectedEOF
		}
		if got, err := decodeEventStream(t, bytes.NewReader(in[:cut])); !strings.HasPrefix(want, got) || !errors.Is(err, ends) {
			t.Errorf("cut after %d bytes: %q, %v", cut, got, err)
		}
	}
}

// lastMessageEnd returns the end of the last complete message in b[:cut].
func lastMessageEnd(b []byte, cut int) (at int) {
	for at+4 <= cut {
		next := at + int(binary.BigEndian.Uint32(b[at:]))
		if next > cut {
			break
		}
		at = next
	}
	return at
}

func TestCorruptAmazonEventStreamMessagesFailWithoutLargeAllocations(t *testing.T) {
	good := encodeMessage(`{"a":1}`, ":event-type", "x")
	changed := func(i int) []byte {
		b := bytes.Clone(good)
		b[i] ^= 1
		return b
	}
	claim := func(total, headers uint32) io.Reader {
		b := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, total), headers)
		b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
		return io.MultiReader(bytes.NewReader(b), strings.NewReader("few"))
	}
	for name, r := range map[string]io.Reader{
		"prelude":                 bytes.NewReader(changed(8)),
		"header":                  bytes.NewReader(changed(14)),
		"payload":                 bytes.NewReader(changed(len(good) - 6)),
		"checksum":                bytes.NewReader(changed(len(good) - 1)),
		"2 GiB":                   claim(1<<31, 0),
		"16 MiB":                  claim(maxMessageBytes, 0),
		"16 MiB and a byte":       claim(maxMessageBytes+1, 0),
		"headers of 2 GiB":        claim(100, 1<<31),
		"headers of 16 MiB":       claim(maxMessageBytes, maxMessageBytes-16),
		"shorter than its frames": claim(15, 0),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got, err := decodeEventStream(t, r)
		runtime.ReadMemStats(&after)
		if got != "" || err == nil {
			t.Errorf("%s: %q, %v", name, got, err)
		}
		if n := after.TotalAlloc - before.TotalAlloc; n > 1<<20 {
			t.Errorf("%s: %d bytes allocated", name, n)
		}
	}
}
