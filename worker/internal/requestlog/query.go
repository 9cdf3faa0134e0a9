package requestlog

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"github.com/dgraph-io/badger/v4"
	"go.uber.org/zap"
)

// Filter selects the receipts of a query. A zero field matches every receipt.
type Filter struct {
	RequestID    bulkhead.RequestID
	Prefix       string // prefix of the request ID
	Project      string
	Env          string
	Account      string
	Key          bulkhead.KeyID
	User         string
	Model        string
	Outcome      bulkhead.Outcome
	Failed       bool      // only requests that were neither served nor canceled
	From, To     time.Time // only receipts with From <= StartedAt < To
	SettledAfter time.Time // the query ends at the first receipt that was settled before this time
	Final        bool      // only the final receipt of each request
	Before       uint64    // only receipts whose Seq is below this, for paging
	Limit        int       // maximum number of results

	// Grep is a phrase to search for in the logged texts. Query uses it only to skip blocks of receipts whose texts
	// lack one of its words. Refine must do the exact match.
	Grep string
	// Content asks for the logged texts of each record. Query ignores it; Refine must add them.
	Content bool
	// Refine, if not nil, is called for each matching record. It returns the record to pass on, or nil
	// to omit it. An error ends the query.
	Refine func(r *receipt.Receipt, line []byte) ([]byte, error)
}

// maxRequestDuration is how far back before Filter.From a query keeps searching. Receipts are ordered by the time at
// which their requests ended, whereas From refers to the start of a request.
const maxRequestDuration = 24 * time.Hour

// errStopScan ends a scan early without an error.
var errStopScan = errors.New("scan stopped")

// Query calls fn for every record that matches f, newest first, including all records that are durable
// when it is called. raw is a JSON object (see receipt.Join) and is valid until fn returns. An error from
// fn ends the query and is returned unchanged. If the index turns out to be damaged, Query rebuilds it
// and continues where it stopped.
func (l *Log) Query(ctx context.Context, f Filter, fn func(raw []byte) error) error {
	q := query{Filter: f, onResult: fn, beforeSeq: math.MaxUint64}
	if f.Before != 0 {
		q.beforeSeq = f.Before
	}
	if f.RequestID != "" {
		if _, err := bulkhead.ParseRequestID(string(f.RequestID)); err != nil {
			return err
		}
		if _, err := hex.Decode(q.requestID[:], []byte(f.RequestID[4:])); err != nil {
			return err
		}
	}
	if f.Prefix != "" && f.From.IsZero() { // a request ID starts with its arrival time
		q.From = bulkhead.RequestID((f.Prefix + strings.Repeat("0", 36))[:36]).Time().Add(-time.Minute)
	}

	if err := l.CatchUp(ctx); err != nil {
		return err
	}
	err := l.runQuery(ctx, &q)
	if errors.Is(err, errDamaged) {
		l.log.Warn("rebuilding the request log", zap.Error(err))
		if err := l.Rebuild(ctx); err != nil {
			return err
		}
		err = l.runQuery(ctx, &q)
	}

	if errors.Is(err, errStopScan) {
		return nil
	}
	var callerErr callbackError
	if errors.As(err, &callerErr) {
		return callerErr.error
	}
	return err
}

// callbackError wraps an error from the callback of Query, so that it is returned unchanged.
type callbackError struct{ error }

// query is the state of a running Log.Query.
type query struct {
	Filter
	requestID         [requestIDLen]byte // Filter.RequestID in binary form
	onResult          func(raw []byte) error
	beforeSeq         uint64 // records from this sequence number on have already been visited
	numResults        int    // number of results so far
	hasFeedbackScores bool   // the database contains at least one feedback score
}

func (l *Log) runQuery(ctx context.Context, q *query) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.store == nil {
		return ErrClosed
	}
	return l.store.db.View(func(txn *badger.Txn) error {
		return l.store.scan(ctx, txn, q)
	})
}

// scan iterates over all blocks from newest to oldest, checks that none is missing, and searches those
// that can contain matches.
func (s *store) scan(ctx context.Context, txn *badger.Txn, q *query) error {
	item, err := txn.Get([]byte{stateKey})
	var current indexState
	if err == nil {
		err = item.Value(current.decode)
	}
	if err != nil {
		return fmt.Errorf("%w: state: %w", errDamaged, err)
	}

	q.hasFeedbackScores = len(s.staleFeedbackScoreKeys(txn, math.MaxUint64, 1)) > 0
	prefix, visit := byte(blockPrefix), s.scanBlock
	if q.Grep != "" {
		prefix, visit = wordFilterPrefix, s.scanBlockIfWordsMatch
	}
	it := txn.NewIterator(badger.IteratorOptions{PrefetchValues: false, Prefix: []byte{prefix}})
	defer it.Close()
	expect := current.newestReceiptNumber
	for it.Rewind(); it.Valid(); it.Next() {
		if err := ctx.Err(); err != nil {
			return err
		}
		var k blockKey
		if err := k.decode(it.Item().Key()); err != nil {
			return err
		}
		if k.newestReceiptNumber != expect {
			return fmt.Errorf("%w: receipt %d is missing", errDamaged, expect)
		}
		expect -= uint64(k.numReceipts)
		if q.RequestID != "" && !k.mayContain(q.requestID) {
			continue
		}
		if err := visit(txn, it.Item(), &k, q); err != nil {
			return err
		}
	}
	if expect != current.lastPrunedReceiptNumber {
		return fmt.Errorf("%w: receipts %d to %d are missing", errDamaged, current.lastPrunedReceiptNumber+1, expect)
	}
	return nil
}

// scanBlockIfWordsMatch scans a block if its Bloom filter, which is in item, contains the words of q.Grep.
func (s *store) scanBlockIfWordsMatch(txn *badger.Txn, item *badger.Item, k *blockKey, q *query) error {
	var words bloomFilter
	err := item.Value(func(v []byte) (err error) {
		words, err = s.aead.Open(nil, nonce(item.Key(), k.lastSeq), v, item.Key())
		return err
	})
	if err == nil && !words.mayContainAll(NormalizeWords(q.Grep)) {
		return nil
	}
	if err == nil {
		item, err = txn.Get(k.encode())
	}
	if err != nil {
		return fmt.Errorf("%w: words up to record %d: %w", errDamaged, k.lastSeq, err)
	}
	return s.scanBlock(txn, item, k, q)
}

// scanBlock decrypts the block in item and visits its receipts, newest first.
func (s *store) scanBlock(txn *badger.Txn, item *badger.Item, k *blockKey, q *query) error {
	var receipts [][]byte
	err := item.Value(func(v []byte) (err error) {
		receipts, err = decryptBlock(s.aead, k, item.Key(), v)
		return err
	})
	if err != nil {
		return fmt.Errorf("%w: %w", errDamaged, err)
	}
	for i := len(receipts) - 1; i >= 0; i-- {
		if err := s.visitRecord(txn, q, receipts[i]); err != nil {
			return err
		}
	}
	return nil
}

// visitRecord passes a receipt with its details and score to the query's callback if it matches.
func (s *store) visitRecord(txn *badger.Txn, q *query, raw []byte) error {
	raw, details, _ := bytes.Cut(raw, []byte{'\n'})
	rec, err := receipt.Parse(raw)
	if err != nil {
		return err
	}
	if rec.Seq >= q.beforeSeq {
		return nil // already visited before a rebuild, or on an earlier page
	}
	if q.isOlderThanTimeRange(&rec) {
		return errStopScan
	}
	if !q.matches(&rec) {
		return nil
	}

	var score []byte
	if q.hasFeedbackScores {
		if score, _, err = s.latestFeedbackScore(txn, rec.Request); err != nil {
			return err
		}
	}
	q.beforeSeq = rec.Seq
	line := receipt.Join(receipt.Join(raw, details), score)
	if q.Refine != nil {
		if line, err = q.Refine(&rec, line); err != nil || line == nil {
			return err
		}
	}
	if err := q.onResult(line); err != nil {
		return callbackError{err}
	}
	q.numResults++
	if q.Limit > 0 && q.numResults >= q.Limit {
		return errStopScan
	}
	return nil
}

// isOlderThanTimeRange reports whether r was written so early that no older receipt can match.
func (q *query) isOlderThanTimeRange(r *receipt.Receipt) bool {
	if !q.SettledAfter.IsZero() && r.SettledAt < q.SettledAfter.UnixMilli() {
		return true
	}
	return !q.From.IsZero() && q.RequestID == "" && r.SettledAt < q.From.Add(-maxRequestDuration).UnixMilli()
}

// matchesField reports whether a receipt's field has the wanted value. An empty filter value matches all.
func matchesField[T ~string](want, got T) bool { return want == "" || want == got }

func (q *query) matches(r *receipt.Receipt) bool {
	failed := r.Outcome != bulkhead.Served && r.Outcome != bulkhead.Canceled
	return matchesField(q.RequestID, r.Request) &&
		strings.HasPrefix(string(r.Request), q.Prefix) &&
		matchesField(q.Project, r.Project) &&
		matchesField(q.Env, r.Env) &&
		matchesField(q.Account, r.Account) &&
		matchesField(q.Key, r.Key) &&
		matchesField(q.User, r.User) &&
		matchesField(q.Model, r.Model) &&
		matchesField(q.Outcome, r.Outcome) &&
		(!q.Failed || failed) &&
		(!q.Final || r.Final) &&
		(q.From.IsZero() || r.StartedAt >= q.From.UnixMilli()) &&
		(q.To.IsZero() || r.StartedAt < q.To.UnixMilli())
}
