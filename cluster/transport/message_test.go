package transport

import (
	"bytes"
	"io"
	"testing"
)

func FuzzReadMessageRespectsLimit(f *testing.F) {
	const limit = 1 << 10
	f.Add([]byte("\x00\x00\x00\x02{}"))
	f.Add([]byte("\x00\x00\x00\x02{}GET /"))
	f.Add([]byte("\xff\xff\xff\xff{}"))
	f.Add([]byte(`{"token":"t"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		var v JoinRequest
		err := ReadMessage(r, limit, &v)
		if read := len(data) - r.Len(); read > 4+limit {
			t.Errorf("%d bytes were read", read)
		}
		if err == nil && WriteMessage(io.Discard, 8*limit, &v) != nil {
			t.Errorf("%+v cannot be written again", v)
		}
	})
}
