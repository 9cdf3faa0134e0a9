package journal

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"

	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// testContext returns a context that ends after a minute, so that a hanging test fails.
func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// countForTestMode returns short if the tests run with -short, and otherwise full.
func countForTestMode(full, short int) int {
	if testing.Short() {
		return short
	}
	return full
}

// testConfig returns the configuration of a journal in a temporary directory. With -short, that
// journal does not sync.
func testConfig(t testing.TB) Config {
	key := sha256.Sum256([]byte("data key"))
	cfg := Config{Dir: filepath.Join(t.TempDir(), "journal"), Tenant: "acme", DataKey: key[:], MinFree: -1}
	if testing.Short() {
		cfg.FS = &faultyFS{noSync: true}
	}
	return cfg
}

func mustOpen(t testing.TB, cfg Config) *Journal {
	t.Helper()
	j, err := Open(cfg)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	t.Cleanup(func() { j.Close() })
	return j
}

func mustBegin(t testing.TB, j *Journal) {
	t.Helper()
	p, err := j.Begin(j.Epoch()+1, []byte("node"))
	if err == nil {
		err = p.Wait(testContext(t))
	}
	if err != nil {
		t.Fatalf("begin: %v", err)
	}
}

// recordData returns the data that the tests store in record seq. Its length varies with seq.
func recordData(seq uint64) string {
	return fmt.Sprintf("record %d %s", seq, strings.Repeat("x", int(seq*37%900)))
}

func mustAppend(t testing.TB, j *Journal, kind Kind, level Durability) uint64 {
	t.Helper()
	p, err := j.Append(kind, level, func(dst []byte, seq uint64) []byte { return append(dst, recordData(seq)...) })
	if err == nil {
		err = p.Wait(t.Context())
	}
	if err != nil {
		t.Fatalf("append: %v", err)
	}
	return p.Seq
}

// readAll replays the journal, checks the order and data of the records, and returns their numbers.
func readAll(t testing.TB, j *Journal, from uint64) (seqs []uint64) {
	t.Helper()
	err := j.Replay(from, func(r Record) error {
		if len(seqs) > 0 && r.Seq != seqs[len(seqs)-1]+1 {
			return fmt.Errorf("record %d after %d", r.Seq, seqs[len(seqs)-1])
		}
		if r.Kind == KindSettle || r.Kind == KindIntent {
			if string(r.Data) != recordData(r.Seq) {
				return fmt.Errorf("record %d holds %.30q", r.Seq, r.Data)
			}
		}
		seqs = append(seqs, r.Seq)
		return nil
	})
	if err != nil {
		t.Fatalf("replay: %v", err)
	}
	return seqs
}

func TestReopenPreservesRecordsEpochAndCheckpoint(t *testing.T) {
	cfg := testConfig(t)
	cfg.SegmentBytes = int64(countForTestMode(512<<10, minSegmentSize))
	var last uint64
	var hash [32]byte
	for round := range 4 {
		cfg.AnchorSeq, cfg.AnchorHash = last, hash
		j := mustOpen(t, cfg)
		seq, h := j.Head()
		if seq != last || h != hash {
			t.Fatalf("round %d: head %d %x, want %d %x", round, seq, h, last, hash)
		}
		mustBegin(t, j)
		for i := range countForTestMode(700, 300) {
			mustAppend(t, j, KindSettle, Durability(i%2))
		}
		checkpoint := mustAppend(t, j, KindCheckpoint, Synced)
		if got := j.LastCheckpoint(); got != checkpoint {
			t.Fatalf("checkpoint %d, want %d", got, checkpoint)
		}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
		if err := j.Close(); err != nil {
			t.Fatalf("second close: %v", err)
		}
		last, hash = j.Head()
		j = mustOpen(t, cfg)
		if got := readAll(t, j, 0); uint64(len(got)) != last {
			t.Fatalf("round %d: %d records, want %d", round, len(got), last)
		}
		if got := readAll(t, j, last-10); len(got) != 11 {
			t.Fatalf("replay from the middle: %d records", len(got))
		}
		if got := j.LastCheckpoint(); got != checkpoint {
			t.Fatalf("after reopening: checkpoint %d, want %d", got, checkpoint)
		}
		if got := j.Epoch(); got != bulkhead.Epoch(round+1) {
			t.Fatalf("epoch %d", got)
		}
		j.Close()
	}
	if names, _ := filepath.Glob(filepath.Join(cfg.Dir, "*.seg")); len(names) < 4 {
		t.Fatalf("only %d segments, too few to test segment boundaries", len(names))
	}
}

func TestReplayIsConsistentDuringConcurrentAppends(t *testing.T) {
	cfg := testConfig(t)
	cfg.SegmentBytes = 512 << 10
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	requests := countForTestMode(100, 20)
	var writers sync.WaitGroup
	for w := range 16 {
		writers.Go(func() {
			for i := range requests {
				mustAppend(t, j, KindIntent, Durability((w+i)%2))
				mustAppend(t, j, KindSettle, Synced)
			}
		})
	}
	done := make(chan struct{})
	go func() { writers.Wait(); close(done) }()
	for running := true; running; {
		select {
		case <-done:
			running = false
		default:
		}
		readAll(t, j, 0)
	}
	if err := j.Sync(testContext(t)); err != nil {
		t.Fatal(err)
	}
	if got := readAll(t, j, 0); len(got) != 1+16*2*requests {
		t.Fatalf("%d records", len(got))
	}
	if j.numAttemptsAwaitingReceipt != 0 {
		t.Fatalf("%d open intents", j.numAttemptsAwaitingReceipt)
	}
}

func TestWriterMustBeginWithHigherEpochNumberBeforeAppending(t *testing.T) {
	j := mustOpen(t, testConfig(t))
	none := func(dst []byte, _ uint64) []byte { return dst }
	if _, err := j.Append(KindIntent, Synced, none); !errors.Is(err, ErrEpoch) {
		t.Fatalf("append before an epoch: %v", err)
	}
	if _, err := j.Begin(0, nil); !errors.Is(err, ErrEpoch) {
		t.Fatalf("epoch 0: %v", err)
	}
	if _, err := j.Begin(7, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := j.Begin(7, nil); !errors.Is(err, ErrEpoch) {
		t.Fatalf("the same epoch again: %v", err)
	}
	if _, err := j.Append(KindRetention, Synced, none); err == nil {
		t.Fatal("a caller may write retention records")
	}
}

func TestAppendRejectsOversizedRecords(t *testing.T) {
	j := mustOpen(t, testConfig(t))
	mustBegin(t, j)
	for _, tt := range []struct {
		kind Kind
		size int
		err  error
	}{
		{KindIntent, MaxRequestData, nil}, {KindIntent, MaxRequestData + 1, ErrTooLarge},
		{KindSettle, MaxRequestData, nil}, {KindSettle, MaxRequestData + 1, ErrTooLarge},
		{KindCheckpoint, MaxData, nil}, {KindCheckpoint, MaxData + 1, ErrTooLarge},
		{KindCheckpoint, MaxData, nil}, {KindCheckpoint, 0, nil},
	} {
		data := bytes.Repeat([]byte{7}, tt.size)
		p, err := j.Append(tt.kind, Synced, func(dst []byte, _ uint64) []byte { return append(dst, data...) })
		if !errors.Is(err, tt.err) {
			t.Fatalf("%c of %d bytes: %v", tt.kind, tt.size, err)
		}
		if err == nil {
			if err := p.Wait(testContext(t)); err != nil {
				t.Fatal(err)
			}
		}
	}
	n := 0
	if err := j.Replay(0, func(r Record) error { n += len(r.Data); return nil }); err != nil || n < 2*MaxData+2*MaxRequestData {
		t.Fatalf("replayed %d bytes, %v", n, err)
	}
}

func TestJournalDirectoryCannotBeOpenedTwice(t *testing.T) {
	cfg := testConfig(t)
	mustOpen(t, cfg)
	if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "lock journal") {
		t.Fatalf("second open: %v", err)
	}
}

func TestFilesAreAccessibleOnlyToOwner(t *testing.T) {
	cfg := testConfig(t)
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	for range 400 {
		mustAppend(t, j, KindSettle, Written)
	}
	j.Close()
	if st, _ := os.Stat(cfg.Dir); st.Mode().Perm() != 0o700 {
		t.Errorf("directory has mode %v", st.Mode())
	}
	entries, err := os.ReadDir(cfg.Dir)
	if err != nil || len(entries) < 2 {
		t.Fatalf("%d files, %v", len(entries), err)
	}
	for _, e := range entries {
		if st, _ := e.Info(); st.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v", e.Name(), st.Mode())
		}
	}
}

func TestRecordsAreEncryptedWithTenantKey(t *testing.T) {
	cfg := testConfig(t)
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	for range 20 {
		mustAppend(t, j, KindSettle, Synced)
	}
	j.Close()
	raw, err := os.ReadFile(filepath.Join(cfg.Dir, segment.SegmentName(1)))
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(raw, []byte("record")) || bytes.Contains(raw, []byte("xxxxxxxx")) {
		t.Fatal("a segment holds clear text")
	}
	for name, change := range map[string]func(*Config){
		"key":    func(c *Config) { c.DataKey = bytes.Repeat([]byte{1}, 32) },
		"tenant": func(c *Config) { c.Tenant = "globex" },
	} {
		other := cfg
		change(&other)
		if _, err := Open(other); !errors.Is(err, ErrDamaged) {
			t.Errorf("another %s: %v", name, err)
		}
	}
}

func TestAppendOrderIsKept(t *testing.T) {
	j := mustOpen(t, testConfig(t))
	mustBegin(t, j)
	var pending []Pending
	for range 2000 {
		p, err := j.Append(KindSettle, Written, func(dst []byte, seq uint64) []byte { return append(dst, recordData(seq)...) })
		if err != nil {
			t.Fatal(err)
		}
		pending = append(pending, p)
	}
	for _, p := range pending {
		if err := p.Wait(testContext(t)); err != nil {
			t.Fatal(err)
		}
	}
	if err := j.Sync(testContext(t)); err != nil {
		t.Fatal(err)
	}
	if got := readAll(t, j, 0); len(got) != 2001 {
		t.Fatalf("%d records", len(got))
	}
}

func TestCursorReadsNewlyAppendedRecords(t *testing.T) {
	cfg := testConfig(t)
	cfg.SegmentBytes = 512 << 10
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	c := j.Cursor(0)
	defer c.Close()
	var read uint64
	for range countForTestMode(300, 50) {
		for range 7 {
			mustAppend(t, j, KindSettle, Written)
		}
		last := mustAppend(t, j, KindSettle, Synced)
		err := c.Read(func(r Record) error {
			if r.Seq != read+1 || (r.Kind == KindSettle && string(r.Data) != recordData(r.Seq)) {
				return fmt.Errorf("record %d after %d", r.Seq, read)
			}
			read = r.Seq
			return nil
		})
		if err != nil || read != last {
			t.Fatalf("cursor at %d of %d: %v", read, last, err)
		}
	}
}
