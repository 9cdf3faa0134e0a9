package sse

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

func TestSSESplitterYieldsSameEventsHoweverInputIsChunked(t *testing.T) {
	for _, c := range []struct {
		name, in, out, flush string
	}{
		{"lf", "data: 1\n\ndata: 2\n\n", "data: 1\n\ndata: 2\n\n", ""},
		{"crlf", "data: 1\r\n\r\ndata: 2\r\n\r\n", "data: 1\r\n\r\ndata: 2\r\n\r\n", ""},
		{"mixed", "data: 1\n\r\ndata: 2\r\n\n", "data: 1\n\r\ndata: 2\r\n\n", ""},
		{"byte order mark", "\xef\xbb\xbfdata: 1\n\n", "data: 1\n\n", ""},
		{"mark only at the start", "data: 1\n\n\xef\xbb\xbfdata: 2\n\n", "data: 1\n\n\xef\xbb\xbfdata: 2\n\n", ""},
		{"blank lines", "\n\n\ndata: 1\n\n\n", "\n\n\ndata: 1\n\n\n", ""},
		{"comment", ": hi\n\n", ": hi\n\n", ""},
		{"blank line missing", "data: 1\n\ndata: {}\n", "data: 1\n\n", "data: {}\n\n"},
		{"line end missing", "data: {\"a\": [1]}", "", "data: {\"a\": [1]}\n\n"},
		{"two lines of data", "event: x\r\ndata: {\r\ndata: }\r", "", "event: x\r\ndata: {\r\ndata: }\n\n"},
		{"cut between two lines of data", "data: {\n", "", ""},
		{"cut before the data", "event: x\n", "", ""},
		{"done without line end", "data: [DONE]", "", "data: [DONE]\n\n"},
		{"done with half a line end", "data: [DONE]\r", "", "data: [DONE]\n\n"},
		{"cut in a line", "data: 1\n\ndata: {\"a", "data: 1\n\n", ""},
		{"lone cr is no line end", "data: 1\r\rdata: 2\n\n", "data: 1\r\rdata: 2\n\n", ""},
		{"empty", "", "", ""},
	} {
		for size := 1; size <= len(c.in)+1; size++ {
			if out, flush, err := splitInChunks([]byte(c.in), size); err != nil || out != c.out || flush != c.flush {
				t.Errorf("%s in chunks of %d: %q, %q, %v; want %q, %q", c.name, size, out, flush, err, c.out, c.flush)
			}
		}
	}
}

func splitInChunks(in []byte, size int) (out, flush string, err error) {
	var e Splitter
	var b strings.Builder
	for len(in) > 0 && err == nil {
		n := min(size, len(in))
		chunk := bytes.Clone(in[:n])
		var got []byte
		got, err = e.Feed(chunk)
		b.Write(got)
		clear(chunk) // the Splitter must have copied the bytes that it retains
		in = in[n:]
	}
	if err == nil {
		flush = string(e.Flush())
	}
	return b.String(), flush, err
}

func TestOversizedEventIsRejected(t *testing.T) {
	t.Parallel()
	good := "data: 1\n\n"
	fits := "data: " + strings.Repeat("x", MaxEventSize-len("data: \n\n")) + "\n\n"
	for _, size := range []int{8 << 20} {
		if out, _, err := splitInChunks([]byte(good+fits+good), size); err != nil || len(out) != 2*len(good)+MaxEventSize {
			t.Errorf("chunks of %d: an event of 32 MiB: %d bytes, %v", size, len(out), err)
		}
		if out, _, err := splitInChunks([]byte(good+"x"+fits+good), size); !errors.Is(err, ErrEventTooLong) || out != good {
			t.Errorf("chunks of %d: an event of 32 MiB + 1: %d bytes, %v", size, len(out), err)
		}
		if _, _, err := splitInChunks([]byte(strings.Repeat("x", MaxEventSize+1)), size); !errors.Is(err, ErrEventTooLong) {
			t.Errorf("chunks of %d: an endless line: %v", size, err)
		}
	}
}

func FuzzSplitter(f *testing.F) {
	f.Add([]byte("data: 1\n\ndata: 2\r\n\r\n: c\n\ndata: [DONE]"), uint8(3))
	f.Add([]byte("\xef\xbb\xbf\r\n\ndata: 1\n\r\n"), uint8(1))
	f.Fuzz(func(t *testing.T, in []byte, size uint8) {
		whole, flush, err := splitInChunks(in, len(in)+1)
		out, flush2, err2 := splitInChunks(in, int(size)+1)
		if out != whole || flush != flush2 || (err == nil) != (err2 == nil) {
			t.Fatalf("chunks of %d: %q %q %v; whole: %q %q %v", int(size)+1, out, flush2, err2, whole, flush, err)
		}
		if kept := bytes.TrimPrefix(in, []byte(byteOrderMark)); !bytes.HasPrefix(kept, []byte(out)) {
			t.Fatalf("bytes were changed: %q from %q", out, in)
		}
		for rest := []byte(out); len(rest) > 0; {
			var event []byte
			event, rest = CutEvent(rest)
			if n := bytes.Count(event, []byte("\n\n")); n > 1 || !bytes.HasSuffix(event, []byte("\n")) {
				t.Fatalf("%q is not one event", event)
			}
			ParseEvent(event)
		}
	})
}

func TestParseEventExtractsNameAndData(t *testing.T) {
	for in, want := range map[string]Event{
		"data: {}\n\n":                  {Data: []byte("{}"), HasData: true, HasFields: true},
		"data:{}\r\n\r\n":               {Data: []byte("{}"), HasData: true, HasFields: true},
		"event: a\ndata:  x\n\n":        {Name: []byte("a"), Data: []byte(" x"), HasData: true, HasFields: true},
		"data: 1\ndata: 2\n\n":          {Data: []byte("1\n2"), HasData: true, HasFields: true},
		"data\n\n":                      {HasData: true, HasFields: true},
		": c\n\n":                       {},
		"\n":                            {},
		"event: ping\n\n":               {Name: []byte("ping"), HasFields: true},
		"id: 1\nretry: 2\ndatax: 3\n\n": {HasFields: true},
	} {
		got := ParseEvent([]byte(in))
		if string(got.Name) != string(want.Name) || string(got.Data) != string(want.Data) || got.HasData != want.HasData || got.HasFields != want.HasFields {
			t.Errorf("%q: %+v, want %+v", in, got, want)
		}
	}
}

func BenchmarkEvents(b *testing.B) {
	event := []byte("data: " + strings.Repeat("x", 240) + "\n\n")
	batch := bytes.Repeat(event, 100)
	b.SetBytes(int64(len(batch)))
	b.ReportAllocs()
	var e Splitter
	for b.Loop() {
		if _, err := e.Feed(batch); err != nil {
			b.Fatal(err)
		}
	}
}
