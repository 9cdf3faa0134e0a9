package journal

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
)

// TestReplayReturnsEachRecordWithItsAttachedDiagnosticData fills several segments with records whose details have
// many different lengths, and replays them from several positions.
func TestReplayReturnsEachRecordWithItsAttachedDiagnosticData(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.SegmentBytes = minSegmentSize
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	want := map[uint64]string{}
	for i := range countForTestMode(3000, 1000) {
		details := bytes.Repeat([]byte{byte('a' + i%26)}, i%(MaxDetails+1))
		kind := []Kind{KindIntent, KindSettle, KindRefuse}[i%3]
		p, err := j.AppendWithDetails(details, kind, Written, func(dst []byte, seq uint64) []byte { return append(dst, recordData(seq)...) })
		if err != nil {
			t.Fatal(err)
		}
		want[p.Seq] = string(details)
	}
	if err := j.Sync(testContext(t)); err != nil {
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
			if details, ok := want[r.Seq]; !ok || details != string(r.Details) || string(r.Data) != recordData(r.Seq) {
				return fmt.Errorf("record %d has %d bytes of details, want %d", r.Seq, len(r.Details), len(details))
			}
			return nil
		})
		if err != nil || seen == 0 || (from == 0 && seen != len(want)) {
			t.Errorf("from %d: %d records, %v", from, seen, err)
		}
	}
	if _, err := j.AppendWithDetails(make([]byte, MaxDetails+1), KindSettle, Written, func(dst []byte, _ uint64) []byte { return dst }); !errors.Is(err, ErrTooLarge) {
		t.Errorf("details that are too long: %v", err)
	}
	// The rejected details must not be attached to the next record.
	mustAppend(t, j, KindSettle, Synced)
	readAll(t, j, last+1)
}

// TestEveryRecordKindIsReadBackUnchanged uses data that starts with a run of 0xff bytes, to show that
// the kind alone, and not a prefix of the data, identifies a record.
func TestEveryRecordKindIsReadBackUnchanged(t *testing.T) {
	t.Parallel()
	j := mustOpen(t, testConfig(t))
	mustBegin(t, j)
	data := bytes.Repeat([]byte{0xff}, 16)
	build := func(dst []byte, _ uint64) []byte { return append(dst, data...) }

	want := []Kind{
		KindIntent, KindExtend, KindSettle, KindUnknown, KindRefuse, KindSliceUsage, KindCheckpoint,
		KindCheckpointPart, KindEpochHistory, KindSliceProgress, KindIdempotency, KindStoredResponse,
		KindPrompt, KindResponse, KindScore, KindPadding,
	}
	for _, kind := range want {
		if _, err := j.AppendWithDetails([]byte{byte(kind)}, kind, Written, build); err != nil {
			t.Fatalf("append kind %c: %v", kind, err)
		}
	}
	for _, kind := range []Kind{KindEpoch, KindRetention, kindDetails, 0} {
		if _, err := j.Append(kind, Written, build); err == nil {
			t.Errorf("a caller was allowed to append kind %q", byte(kind))
		}
	}
	if err := j.Sync(testContext(t)); err != nil {
		t.Fatal(err)
	}

	var got []Kind
	err := j.Replay(2, func(r Record) error { // record 1 is the epoch record
		got = append(got, r.Kind)
		if !bytes.Equal(r.Data, data) || !bytes.Equal(r.Details, []byte{byte(r.Kind)}) {
			t.Errorf("kind %c has data %x and details %q", r.Kind, r.Data, r.Details)
		}
		return nil
	})
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("read kinds %c, want %c; error: %v", got, want, err)
	}
}
