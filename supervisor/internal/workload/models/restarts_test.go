package models

import (
	"strings"
	"testing"
	"time"
)

// The backoff grows to five minutes and is reset by a stable run. Five failures within ten minutes
// are a crash loop.
func TestRestartBackoffGrowsAndDetectsCrashLoop(t *testing.T) {
	now := time.Now()
	var slow restartPolicy
	for i, seconds := range []int{1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300} {
		now = now.Add(3 * time.Minute)
		pause, crashLoop := slow.recordFailure(now, time.Minute)
		if pause != time.Duration(seconds)*time.Second || crashLoop {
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

func TestModelServerLogBufferKeepsMostRecentLines(t *testing.T) {
	var o outputBuffer
	lines := []byte(strings.Repeat("1234567\n", maxRetainedServerOutputBytes/64))
	for range 24 { // three times maxRetainedServerOutputBytes
		o.Write(lines)
	}
	o.Write([]byte("last"))

	text := o.tail()
	fullSize := len(text) <= maxRetainedServerOutputBytes && len(text) >= maxRetainedServerOutputBytes-8
	if !fullSize || !strings.HasPrefix(text, "1234567\n") || !strings.HasSuffix(text, "\nlast") {
		t.Errorf("%d bytes: %.20q", len(text), text)
	}
}
