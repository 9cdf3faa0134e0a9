package cli

import (
	"testing"
	"time"
)

func TestDurationFlagAcceptsDays(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{"30d": 720 * time.Hour, "0d": 0, "90m": 90 * time.Minute,
		"1h30m": 90 * time.Minute, "1.5d": -1, "-1d": -1, "99999d": -1, "d": -1, "7": -1} {
		var d durationFlag
		if err := d.Set(text); (err != nil) != (want < 0) || (err == nil && time.Duration(d) != want) {
			t.Errorf("%q: %s, %v", text, time.Duration(d), err)
		}
	}
}
