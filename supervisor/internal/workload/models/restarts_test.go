package models

import (
	"strings"
	"testing"
	"time"
)

// TestRestarts: pauses grow to five minutes and go back after a stable run; five failures
// within ten minutes are the last.
func TestRestarts(t *testing.T) {
	now := time.Now()
	var slow restarts
	for i, want := range []time.Duration{1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300} {
		now = now.Add(3 * time.Minute)
		if pause, final := slow.failed(now, time.Minute); pause != want*time.Second || final {
			t.Errorf("failure %d: %s, %v", i+1, pause, final)
		}
	}
	if pause, final := slow.failed(now.Add(time.Hour), time.Hour); pause != time.Second || final {
		t.Errorf("after an hour: %s, %v", pause, final)
	}
	var fast restarts
	for i := range 5 {
		if _, final := fast.failed(now.Add(time.Duration(i)*time.Minute), 0); final != (i == 4) {
			t.Errorf("failure %d in a row: final %v", i+1, final)
		}
	}
}

// TestOutputKeepsTheEnd, from the beginning of a line.
func TestOutputKeepsTheEnd(t *testing.T) {
	var o output
	for range 3 * keptOutput / 8 {
		o.Write([]byte("1234567\n"))
	}
	o.Write([]byte("last"))
	if text := o.tail(); len(text) > keptOutput || len(text) < keptOutput-8 || !strings.HasPrefix(text, "1234567\n") || !strings.HasSuffix(text, "\nlast") {
		t.Errorf("%d bytes: %.20q", len(text), text)
	}
}
