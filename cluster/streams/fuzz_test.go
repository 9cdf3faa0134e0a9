package streams

import (
	"bytes"
	"net"
	"testing"
)

func FuzzPrefaceRoundTrip(f *testing.F) {
	f.Add(encodePreface("replica"))
	f.Add(encodePreface("call"))
	f.Add([]byte{0})
	f.Add([]byte{255, 'a'})
	f.Add([]byte{3, 'A', 'b', 0})
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		name, err := readPreface(r)
		if err != nil {
			return
		}
		if !validService(name) {
			t.Fatalf("accepted %q", name)
		}
		read := data[:len(data)-r.Len()]
		if !bytes.Equal(encodePreface(name), read) {
			t.Fatalf("%q was written as %x", name, read)
		}
	})
}

func FuzzSessionConnPreservesWrittenBytes(f *testing.F) {
	f.Add([]byte("body"), true)
	f.Add([]byte{}, false)
	f.Add(make([]byte, frameHeaderBytes), true)
	f.Fuzz(func(t *testing.T, body []byte, ping bool) {
		var sink sinkConn
		w := newSessionConn(&sink)
		var want []byte
		write := func(b []byte) {
			n, err := w.Write(b)
			if n != len(b) || err != nil {
				t.Fatalf("wrote %d of %d, %v", n, len(b), err)
			}
			want = append(want, b...)
		}
		if ping {
			write([]byte{0, 2, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9})
		}
		head := make([]byte, frameHeaderBytes)
		head[10], head[11] = byte(len(body)>>8), byte(len(body))
		if len(body) > maxWriteBytes/2 {
			return
		}
		write(head)
		if len(body) > 0 {
			write(body)
		}
		if !bytes.Equal(sink.data, want) {
			t.Fatalf("sent %x, want %x", sink.data, want)
		}
	})
}

// sinkConn records all data written to it.
type sinkConn struct {
	net.Conn
	data []byte
}

func (s *sinkConn) Write(b []byte) (int, error) {
	s.data = append(s.data, b...)
	return len(b), nil
}
