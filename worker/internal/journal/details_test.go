package journal

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
)

// TestDetails fills several segments with records that have details of all lengths, some
// none. Each record comes back with its own, from wherever the reading begins.
func TestDetails(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.SegmentBytes = minSegment
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	want := map[uint64]string{}
	for i := range 3000 {
		details := bytes.Repeat([]byte{byte('a' + i%26)}, i%(MaxDetails+1))
		kind := []Kind{KindIntent, KindSettle, KindRefuse}[i%3]
		p, err := j.AppendWithDetails(details, kind, Written, func(dst []byte, seq uint64) []byte { return append(dst, content(seq)...) })
		if err != nil {
			t.Fatal(err)
		}
		want[p.Seq] = string(details)
	}
	if err := j.Sync(within(t)); err != nil {
		t.Fatal(err)
	}
	if len(j.segments) < 3 {
		t.Fatalf("%d segments: no border was crossed", len(j.segments))
	}
	last, _ := j.Head()
	for _, from := range []uint64{0, last / 2, last/2 + 1, last} {
		seen := 0
		err := j.Replay(from, func(r Record) error {
			if r.Kind == KindEpoch {
				return nil
			}
			seen++
			if details, ok := want[r.Seq]; !ok || details != string(r.Details) || string(r.Data) != content(r.Seq) {
				return fmt.Errorf("record %d has %d bytes of details, want %d", r.Seq, len(r.Details), len(details))
			}
			return nil
		})
		if err != nil || seen == 0 || from == 0 && seen != len(want) {
			t.Errorf("from %d: %d records, %v", from, seen, err)
		}
	}
	if _, err := j.AppendWithDetails(make([]byte, MaxDetails+1), KindSettle, Written, func(dst []byte, _ uint64) []byte { return dst }); !errors.Is(err, ErrTooLarge) {
		t.Errorf("details that are too long: %v", err)
	}
	// The next record is whole, and without those details.
	add(t, j, KindSettle, Synced)
	readAll(t, j, last+1)
}

// TestDetailsForOlderBuilds: a build without details splits the same group into records
// of kinds that it knows, and takes none of the extra ones for a receipt, nor for a part
// of a checkpoint or of the past (position 0).
func TestDetailsForOlderBuilds(t *testing.T) {
	t.Parallel()
	group := append(appendDetails(nil, []byte(`{"retry":1}`)), byte(KindSettle), 0, 0, 0, 1, 'r')
	extra, rest, err := splitFrame(group)
	if err != nil || extra.Kind != KindSnapshot || !bytes.HasPrefix(extra.Data, bytes.Repeat([]byte{0xff}, 8)) {
		t.Fatalf("extra record %+v, %v", extra, err)
	}
	if r, rest, err := splitFrame(rest); err != nil || r.Kind != KindSettle || string(r.Data) != "r" || len(rest) != 0 {
		t.Errorf("record %+v, then %d bytes, %v", r, len(rest), err)
	}
}
