package requestlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/dgraph-io/badger/v4"
)

// Note is a journal record that adds a logged prompt, a logged response or a client's feedback score to a request.
// Its data is the request ID (36 bytes) followed by Data.
//
// A journal.KindPrompt note precedes the journal.KindResponse note, and both precede the request's
// final receipt. A journal.KindScore note follows the final receipt. It holds encoded
// receipt.Details that replace those of an earlier score.
type Note struct {
	Kind    journal.Kind
	Request bulkhead.RequestID
	Data    []byte // at most 64 KiB
}

// requestIDSize is the length of a request ID in text form.
const requestIDSize = len("req_") + 2*requestIDLen

// AppendTo appends n to the journal j with the given durability.
func (n Note) AppendTo(j *journal.Journal, level journal.Durability) (journal.Pending, error) {
	return j.Append(n.Kind, level, func(dst []byte, _ uint64) []byte {
		dst = append(dst, n.Request...)
		return append(dst, n.Data...)
	})
}

// ParseNote returns the note in r, or the zero Note if r is not a note. The result shares memory
// with r.
func ParseNote(r journal.Record) Note {
	isNote := r.Kind == journal.KindPrompt || r.Kind == journal.KindResponse || r.Kind == journal.KindScore
	if !isNote || len(r.Data) < requestIDSize {
		return Note{}
	}
	return Note{Kind: r.Kind, Request: bulkhead.RequestID(r.Data[:requestIDSize]), Data: r.Data[requestIDSize:]}
}

// addLoggedTextOrScore indexes a logged prompt, response or feedback score from the journal record seq. It stores a
// score in the database, and keeps a text in memory until the request's receipt arrives.
func (b *batch) addLoggedTextOrScore(seq uint64, n Note) error {
	texts, hasPrompt := b.store.textsAwaitingReceipt[n.Request]
	switch {
	case n.Kind == journal.KindPrompt:
		b.store.textsAwaitingReceipt[n.Request] = bytes.Clone(n.Data)
	case n.Kind == journal.KindResponse && hasPrompt:
		b.store.textsAwaitingReceipt[n.Request] = append(append(texts, ' '), n.Data...)
	case n.Kind == journal.KindScore:
		key := append([]byte{scorePrefix}, n.Request...)
		value := binary.BigEndian.AppendUint64(nil, seq)
		value = b.store.aead.Seal(value, nonce(key, seq), n.Data, key)
		if err := b.set(key, value); err != nil {
			return err
		}
		return b.commitIfFull(seq)
	}
	return nil
}

// latestFeedbackScore returns the data and the journal sequence number of the latest feedback score that a client gave
// a request. data is nil if there is none.
func (s *store) latestFeedbackScore(txn *badger.Txn, id bulkhead.RequestID) (data []byte, seq uint64, err error) {
	key := append([]byte{scorePrefix}, id...)
	item, err := txn.Get(key)
	if errors.Is(err, badger.ErrKeyNotFound) {
		return nil, 0, nil
	}
	if err == nil {
		data, err = item.ValueCopy(nil)
	}
	if err == nil && len(data) > 8 {
		seq = binary.BigEndian.Uint64(data)
		if data, err = s.aead.Open(nil, nonce(key, seq), data[8:], key); err == nil {
			return data, seq, nil
		}
	}
	return nil, 0, fmt.Errorf("%w: score of %s", errDamaged, id)
}

// staleFeedbackScoreKeys returns up to limit database keys of feedback scores that are damaged or whose journal record
// precedes oldest. It stops at the first score that is neither.
func (s *store) staleFeedbackScoreKeys(txn *badger.Txn, oldest uint64, limit int) (keys [][]byte) {
	it := txn.NewIterator(badger.IteratorOptions{Prefix: []byte{scorePrefix}})
	defer it.Close()
	for it.Rewind(); it.Valid() && len(keys) < limit; it.Next() {
		if _, seq, err := s.latestFeedbackScore(txn, bulkhead.RequestID(it.Item().Key()[1:])); err == nil && seq >= oldest {
			break
		}
		keys = append(keys, it.Item().KeyCopy(nil))
	}
	return keys
}
