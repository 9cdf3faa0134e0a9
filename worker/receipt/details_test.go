package receipt

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

// TestEachFailedAttemptStartsWhenThePreviousOneEnds checks that each failed attempt starts when the previous one
// ends, and that the result of Join decodes into the original receipt and details.
func TestEachFailedAttemptStartsWhenThePreviousOneEnds(t *testing.T) {
	r := sampleReceipt()
	r.Code, r.QueueMS = "upstream_timeout", 20
	d := Details{Client: "192.0.2.7"}
	for _, ms := range []int64{50, 90} {
		r.LatencyMS = ms
		d.AddFailedAttempt(&r, "")
	}
	want := []FailedAttempt{{r.Provider, r.UpstreamModel, r.Code, "", 20, 30}, {r.Provider, r.UpstreamModel, r.Code, "", 50, 40}}
	if !reflect.DeepEqual(d.FailedAttempts, want) {
		t.Errorf("tried %+v, want %+v", d.FailedAttempts, want)
	}
	for _, details := range []Details{d, {}} {
		var back Record
		if err := json.Unmarshal(Join(r.AppendJSON(nil), details.Encode()), &back); err != nil || back.Receipt != r || !reflect.DeepEqual(back.Details, details) {
			t.Errorf("%v: %+v, want %+v", err, back, details)
		}
	}
}

func TestEncodingRequestDetailsDropsOldestFailedAttemptsToFitSizeLimit(t *testing.T) {
	r := largestReceipt()
	d := Details{Client: strings.Repeat("f", 39)}
	for i := range 50 {
		r.LatencyMS = int64(i)
		d.AddFailedAttempt(&r, "")
	}
	b := d.Encode()
	var back Details
	if err := json.Unmarshal(b, &back); err != nil || len(b) > MaxDetails || len(back.FailedAttempts) == 0 {
		t.Fatalf("%d bytes with %d attempts, %v", len(b), len(back.FailedAttempts), err)
	}
	if got := back.FailedAttempts[len(back.FailedAttempts)-1]; got != d.FailedAttempts[49] || len(d.FailedAttempts) != 50 {
		t.Errorf("the last attempt is %+v, want %+v", got, d.FailedAttempts[49])
	}
}

// A record above MaxDetails cannot be written to the journal, so a provider could otherwise prevent settlement.
func TestProviderErrorsAreShortenedBeforeFailedAttemptsAreOmitted(t *testing.T) {
	text := "429: " + strings.Repeat("<é>", 400) // JSON needs six bytes for each angle bracket
	d := Details{ProviderError: text}
	for range 3 {
		d.AddFailedAttempt(&Receipt{Provider: "p"}, text)
	}

	encoded := d.Encode()
	var got Details
	if err := json.Unmarshal(encoded, &got); err != nil || len(encoded) > MaxDetails || len(got.FailedAttempts) != 3 {
		t.Fatalf("got %d bytes with %d attempts, error %v", len(encoded), len(got.FailedAttempts), err)
	}
	for _, shortened := range []string{got.ProviderError, got.FailedAttempts[0].ProviderError} {
		if len(shortened) < len("429: ") || !strings.HasPrefix(text, shortened) {
			t.Errorf("%q is not the start of the provider's error", shortened)
		}
	}
	if d.FailedAttempts[0].ProviderError != text {
		t.Error("Encode changed its receiver")
	}
}
