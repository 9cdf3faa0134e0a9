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

// Note is what the journal holds of a request beside its receipt. It is a snapshot record at a
// position that no checkpoint has:
//
//	| 2^64-2 (8) | kind (1) | request id (36) | data |
type Note struct {
	Kind    byte
	Request bulkhead.RequestID
	Data    []byte // at most 64 KiB
}

// The kinds of notes. Package books uses other letters at the same position.
const (
	Prompt = 'p' // the text of the request; before Reply
	Reply  = 'r' // the text of the answer; before the final receipt
	Score  = 's' // encoded receipt.Details, which replace those of an earlier Score; after the final receipt
)

const (
	noteMark = "\xff\xff\xff\xff\xff\xff\xff\xfe"
	noteHead = len(noteMark) + 1 + len("req_") + 2*requestLen
)

// Append appends the data of the note's record to dst.
func (n Note) Append(dst []byte, _ uint64) []byte {
	return append(append(append(append(dst, noteMark...), n.Kind), n.Request...), n.Data...)
}

// ParseNote returns the note in r, which shares its memory. If r is no note, Kind is none of the kinds above.
func ParseNote(r journal.Record) Note {
	if r.Kind != journal.KindSnapshot || len(r.Data) < noteHead || !bytes.HasPrefix(r.Data, []byte(noteMark)) {
		return Note{}
	}
	return Note{r.Data[len(noteMark)], bulkhead.RequestID(r.Data[len(noteMark)+1 : noteHead]), r.Data[noteHead:]}
}

// note stores a score of journal record seq, or keeps a text until its receipt comes.
func (b *batch) note(seq uint64, n Note) error {
	switch texts, begun := b.s.texts[n.Request]; {
	case n.Kind == Prompt:
		b.s.texts[n.Request] = bytes.Clone(n.Data)
	case n.Kind == Reply && begun:
		b.s.texts[n.Request] = append(append(texts, ' '), n.Data...)
	case n.Kind == Score:
		key := append([]byte{scorePrefix}, n.Request...)
		if err := b.set(key, b.s.aead.Seal(binary.BigEndian.AppendUint64(nil, seq), nonce(key, seq), n.Data, key)); err != nil {
			return err
		}
		return b.renew(seq)
	}
	return nil
}

// score returns the data of the last Score of a request and its journal record; nil = there is none.
func (s *store) score(txn *badger.Txn, id bulkhead.RequestID) (data []byte, seq uint64, err error) {
	key := append([]byte{scorePrefix}, id...)
	item, err := txn.Get(key)
	if errors.Is(err, badger.ErrKeyNotFound) {
		return nil, 0, nil
	} else if err == nil {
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

// staleScores returns the keys of at most limit scores whose records are below oldest, or which are damaged.
func (s *store) staleScores(txn *badger.Txn, oldest uint64, limit int) (keys [][]byte) {
	it := txn.NewIterator(badger.IteratorOptions{Prefix: []byte{scorePrefix}})
	defer it.Close()
	for it.Rewind(); it.Valid() && len(keys) < limit; it.Next() {
		if _, seq, err := s.score(txn, bulkhead.RequestID(it.Item().Key()[1:])); err == nil && seq >= oldest {
			break
		}
		keys = append(keys, it.Item().KeyCopy(nil))
	}
	return keys
}
