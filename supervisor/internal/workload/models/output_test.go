package models

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestExcessiveServerLogOutputIsThrottledAndBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o outputBuffer
		start := time.Now()
		flood := bytes.NewReader(bytes.Repeat([]byte("flood\n"), 1<<20))
		if _, err := io.Copy(&o, struct{ io.Reader }{flood}); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took < 100*time.Millisecond {
			t.Errorf("6 MiB were taken in %s", took)
		}
		if tail := o.tail(); len(tail) > maxRetainedServerOutputBytes || tail[:6] != "flood\n" || cap(o.text) > 4*maxRetainedServerOutputBytes {
			t.Errorf("kept %d bytes in %d, from %q", len(tail), cap(o.text), tail[:6])
		}
	})
}
