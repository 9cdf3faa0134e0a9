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
	var slow restartPolicy
	for i, want := range []time.Duration{1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300} {
		now = now.Add(3 * time.Minute)
		if pause, crashLoop := slow.recordFailure(now, time.Minute); pause != want*time.Second || crashLoop {
			t.Errorf("failure %d: %s, %v", i+1, pause, crashLoop)
		}
	}
	if pause, crashLoop := slow.recordFailure(now.Add(time.Hour), time.Hour); pause != time.Second || crashLoop {
		t.Errorf("after an hour: %s, %v", pause, crashLoop)
	}
	var fast restartPolicy
	for i := range 5 {
		if _, crashLoop := fast.recordFailure(now.Add(time.Duration(i)*time.Minute), 0); crashLoop != (i == 4) {
			t.Errorf("failure %d in a row: final %v", i+1, crashLoop)
		}
	}
}

// TestOutputKeepsTheEnd, from the beginning of a line.
func TestOutputKeepsTheEnd(t *testing.T) {
	var o outputBuffer
	for range 3 * maxOutputBytes / 8 {
		o.Write([]byte("1234567\n"))
	}
	o.Write([]byte("last"))
	if text := o.tail(); len(text) > maxOutputBytes || len(text) < maxOutputBytes-8 || !strings.HasPrefix(text, "1234567\n") || !strings.HasSuffix(text, "\nlast") {
		t.Errorf("%d bytes: %.20q", len(text), text)
	}
}
