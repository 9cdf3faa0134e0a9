package requestlog

import (
	"bytes"
	"encoding/hex"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/dgraph-io/badger/v4"
	"go.uber.org/zap"
)

// batch is one writer's uncommitted blocks. Every transaction carries the state
// that is right after it, so a crash between two loses nothing but time.
type batch struct {
	s     *store
	txn   *badger.Txn
	state state
	block block
	left  int64 // bytes that txn may still take
}

func (s *store) begin() *batch {
	return &batch{s: s, txn: s.db.NewTransaction(true), state: s.state, left: s.db.MaxBatchSize() / 2}
}

func (b *batch) abandon() { b.txn.Discard() }

// put adds the receipt of journal record seq, and its details, if any.
func (b *batch) put(seq uint64, raw, details []byte) error {
	id, err := requestOf(raw)
	if err != nil { // the journal holds it, so the view must: found by everything but its request
		b.s.log.Warn("receipt without a request", zap.Uint64("record", seq), zap.Error(err))
	}
	b.block.add(seq, id, raw, details)
	if bytes.Contains(details, []byte(`"content":`)) {
		request := bulkhead.RequestID("req_" + hex.EncodeToString(id[:]))
		texts, read := b.s.texts[request] // not if the store was closed between texts and receipt
		delete(b.s.texts, request)
		b.block.index(texts)
		b.block.unread = b.block.unread || !read
	}
	if !b.block.full() {
		return nil
	}
	if err := b.flush(); err != nil {
		return err
	}
	return b.renew(seq)
}

// renew commits up to journal record seq and begins another transaction, if this one is nearly full.
func (b *batch) renew(seq uint64) error {
	if b.left > 2*maxValue {
		return nil
	}
	if err := b.commit(seq); err != nil {
		return err
	}
	if err := b.s.flatten(); err != nil {
		return err
	}
	next := b.s.begin()
	next.block.plain = b.block.plain
	*b = *next
	return nil
}

// flush moves the block into the transaction.
func (b *batch) flush() error {
	if b.block.count == 0 {
		return nil
	}
	b.state.count += uint64(b.block.count)
	b.block.ordinal = b.state.count
	key, value := b.block.seal(b.s.aead)
	b.state.texts += uint64(b.block.texts)
	index, words := append([]byte{wordsPrefix}, key[1:]...), newBloom(b.block.words)
	if b.block.unread {
		words = bloom{0xff} // claims every word
	}
	if err := b.set(index, b.s.aead.Seal(nil, nonce(index, b.block.last), words, index)); err != nil {
		return err
	}
	b.block = block{plain: b.block.plain[:0]}
	return b.set(key, value)
}

func (b *batch) set(key, value []byte) error {
	b.left -= int64(len(key) + len(value))
	b.s.fresh += int64(len(key) + len(value))
	return b.txn.SetEntry(badger.NewEntry(key, value))
}

// commit makes the receipts visible together with the fact that the view is now
// complete up to record applied.
func (b *batch) commit(applied uint64) error {
	if err := b.flush(); err != nil {
		return err
	}
	b.state.applied = applied
	if err := b.txn.SetEntry(badger.NewEntry([]byte{stateKey}, b.state.encode())); err != nil {
		return err
	}
	if err := b.txn.Commit(); err != nil {
		return err
	}
	b.s.publish(b.state)
	return nil
}

// maintain does what Badger's compactors would, and deletes blocks whose records
// the journal dropped: those below oldest.
func (s *store) maintain(oldest uint64) (err error) {
	for more := oldest > s.cut; more; {
		if more, err = s.pruneSome(oldest); err != nil {
			return fmt.Errorf("prune logbook: %w", err)
		}
	}
	s.cut = oldest
	return s.flatten()
}

// flatten keeps level 0 small. Without compactors Badger would stop all writes
// for ever once it holds stallLevel0 tables.
func (s *store) flatten() error {
	if s.fresh < memtableBytes/2 {
		return nil
	}
	s.fresh = 0
	if s.db.Levels()[0].NumTables < maxLevel0 {
		return nil
	}
	if err := s.db.Flatten(1); err != nil {
		return fmt.Errorf("flatten logbook: %w", err)
	}
	return nil
}

// pruneSome deletes a transaction's worth of scores and blocks, oldest first.
func (s *store) pruneSome(oldest uint64) (more bool, err error) {
	const blocks = 500
	txn := s.db.NewTransaction(true)
	defer txn.Discard()
	next := s.state
	gone := s.staleScores(txn, oldest, blocks)
	it := txn.NewIterator(badger.IteratorOptions{Reverse: true, PrefetchValues: false, Prefix: []byte{blockPrefix}})
	defer it.Close()
	end := append([]byte{blockPrefix}, bytes.Repeat([]byte{0xff}, blockKeyLen)...) // above the key of any block
	for it.Seek(end); it.Valid() && len(gone) < blocks; it.Next() {
		var k blockKey
		if err := k.decode(it.Item().Key()); err != nil {
			return false, err
		}
		if k.last >= oldest {
			break
		}
		gone = append(gone, it.Item().KeyCopy(nil), append([]byte{wordsPrefix}, it.Item().Key()[1:]...))
		next.texts -= uint64(k.texts)
		next.base = k.ordinal
	}
	it.Close()
	if len(gone) == 0 {
		return false, nil
	}
	for _, key := range gone {
		if err := txn.Delete(key); err != nil {
			return false, err
		}
	}
	if err := txn.Set([]byte{stateKey}, next.encode()); err != nil {
		return false, err
	}
	if err := txn.Commit(); err != nil {
		return false, err
	}
	s.publish(next)
	return len(gone) >= blocks, nil
}
