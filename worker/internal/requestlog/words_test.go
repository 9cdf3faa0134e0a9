package requestlog

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"github.com/dgraph-io/badger/v4"
)

var searchTestRequestCount = flag.Int("records", 2000, "number of requests in TestSearchForRareWordReadsFewIndexBlocks")

// TestSearchForRareWordReadsFewIndexBlocks searches for a rare word, and logs the records visited and the CPU time
// next to those of a full scan. Each request has a unique number and 40 words from a vocabulary of 50,000.
func TestSearchForRareWordReadsFewIndexBlocks(t *testing.T) {
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	j, err := journal.Open(journal.Config{Dir: t.TempDir(), Tenant: "acme", DataKey: dataKey[:], MinFree: -1, MaxBytes: 8 << 30})
	must(j, err)
	t.Cleanup(func() { j.Close() })
	must(j.Begin(1, nil))
	words := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.1, 1, 50_000)
	for i := range uint64(*searchTestRequestCount) {
		text, r := fmt.Appendf(nil, "ticket %d", i), testReceipt(2*i)
		for range 40 {
			text = fmt.Appendf(text, " w%d", words.Uint64())
		}
		must((Note{journal.KindPrompt, r.Request, text}).AppendTo(j, journal.Written))
		encode := func(dst []byte, seq uint64) []byte {
			r.Seq = seq
			return r.AppendJSON(dst)
		}
		must(j.AppendWithDetails([]byte(`{"content":1}`), journal.KindRefuse, journal.Written, encode))
	}
	must(nil, j.Sync(t.Context()))
	l := mustOpen(t, testConfig(t, j))
	must(nil, l.CatchUp(t.Context()))
	for _, phrase := range []string{"ticket 77", ""} {
		opened, found := 0, false
		wanted := requestID(2 * 77)
		start := cpuTime(t)
		must(nil, l.Query(t.Context(), Filter{Grep: phrase, Refine: func(r *receipt.Receipt, _ []byte) ([]byte, error) {
			opened++
			found = found || r.Request == wanted
			return nil, nil
		}}, nil))
		t.Logf("grep %q visits %d of %d records in %v of CPU time", phrase, opened, *searchTestRequestCount, time.Duration(cpuTime(t)-start))
		if !found || (phrase != "" && opened > 2*maxBlockReceipts+*searchTestRequestCount/200) {
			t.Errorf("grep %q visited %d records; found the request: %v", phrase, opened, found)
		}
	}
}

// When the journal has deleted old records, pruning the request log must subtract their prompts and responses from
// the total size of logged content, and delete their database keys.
func TestLoggedPromptsAndFeedbackScoresAreDeletedWithTheirRequests(t *testing.T) {
	j, r := testJournal(t), testReceipt(4)
	_, err1 := (Note{journal.KindPrompt, r.Request, []byte("falcon")}).AppendTo(j, journal.Written)
	_, err2 := j.AppendWithDetails([]byte(`{"content":2}`), journal.KindRefuse, journal.Written, func(dst []byte, _ uint64) []byte { return r.AppendJSON(dst) })
	last, err3 := (Note{journal.KindScore, r.Request, []byte(`{"score":1}`)}).AppendTo(j, journal.Written)
	l := mustOpen(t, testConfig(t, j))
	if err := errors.Join(err1, err2, err3, j.Sync(testContext(t)), l.CatchUp(testContext(t))); err != nil {
		t.Fatal(err)
	}
	for _, want := range []struct{ oldest, texts, keys uint64 }{{1, 6, 4}, {last.Seq + 1, 0, 1}} {
		keys := uint64(0)
		err := errors.Join(l.store.pruneAndCompact(want.oldest), l.store.db.View(func(txn *badger.Txn) error {
			it := txn.NewIterator(badger.IteratorOptions{})
			defer it.Close()
			for it.Rewind(); it.Valid(); it.Next() {
				keys++
			}
			return nil
		}))
		if err != nil || keys != want.keys || l.store.state.loggedTextBytes != want.texts {
			t.Errorf("%d keys and %d bytes of texts, want %+v: %v", keys, l.store.state.loggedTextBytes, want, err)
		}
	}
}

func FuzzNormalizeWords(f *testing.F) {
	f.Add(`a\\nB \u0441 账户 \u12 \`)
	f.Fuzz(func(t *testing.T, text string) {
		var b receiptBlock
		b.indexWords([]byte(text))
		if w := NormalizeWords(text); strings.Contains(w, "  ") || (w != " " && !newBloomFilter(b.words).mayContainAll(w)) {
			t.Errorf("%q has the words %q", text, w)
		}
	})
}
