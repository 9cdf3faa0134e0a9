package tenants

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

func TestStatusReportedByUntrustedWorkerIsValidatedAndTruncated(t *testing.T) {
	var many []control.TargetStatus
	for i := range 2 * control.MaxTargets {
		many = append(many, control.TargetStatus{Provider: "p", Model: strings.Repeat("m", i+1), State: control.TargetServing})
	}
	good := control.TargetStatus{Provider: "main", Model: "tiny", State: control.TargetCooldown, Failures: 3}
	for name, c := range map[string]struct {
		sent []control.TargetStatus
		want int
	}{
		"good":                         {[]control.TargetStatus{good}, 1},
		"twice":                        {[]control.TargetStatus{good, good}, 1},
		"unknown state":                {[]control.TargetStatus{{Provider: "main", Model: "tiny", State: "dead"}}, 0},
		"truncated inside a character": {[]control.TargetStatus{{Provider: "main", Model: "m" + strings.Repeat("ü", 1000), State: control.TargetServing}}, 1},
		"too many":                     {many, control.MaxTargets},
	} {
		raw, err := json.Marshal(control.Status{Targets: c.sent})
		if err != nil {
			t.Fatal(err)
		}
		w := &worker{}
		if err := w.handleMessage(frame{control.TypeStatus, raw}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		got, _ := decodeWorkerStatus(w.info().rawStatus)
		if len(got) != c.want || (name == "good" && !slices.Equal(got, c.sent)) {
			t.Errorf("%s: got %d targets, want %d", name, len(got), c.want)
		}
		for _, s := range got {
			if len(s.Model) > 256 || !utf8.ValidString(s.Model) {
				t.Errorf("%s: model %q", name, s.Model)
			}
		}
	}
	if got, _ := decodeWorkerStatus([]byte(`[]`)); got != nil {
		t.Errorf("targets of no status: %v", got)
	}
	for text, want := range map[string]float64{
		`{"share":0.5}`: 0.5, `{"share":7}`: 1, `{"share":-1}`: 0, `{"share":0.5,"resets_at":"2026-01-01T00:00:00Z"}`: 0, `null`: 0,
	} {
		if _, got := decodeWorkerStatus([]byte(`{"targets":[],"nearest":` + text + `}`)); got != want {
			t.Errorf("nearest limit %s: %g, want %g", text, got, want)
		}
	}
	if err := (&worker{}).handleMessage(frame{control.TypeStatus, make([]byte, control.MaxStatus+1)}); err == nil {
		t.Error("a status of any size is kept")
	}
}
