package requestlog

import (
	"bytes"
	"encoding/hex"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/dgraph-io/badger/v4"
	"go.uber.org/zap"
)

// batch holds the writer's uncommitted blocks. Each transaction also writes the resulting state, so
// the database is consistent after every commit.
type batch struct {
	store        *store
	txn          *badger.Txn
	state        indexState
	block        receiptBlock
	txnFreeBytes int64 // bytes that may still be added to txn
}

func (s *store) newBatch() *batch {
	return &batch{store: s, txn: s.db.NewTransaction(true), state: s.state, txnFreeBytes: s.db.MaxBatchSize() / 2}
}

func (b *batch) discard() { b.txn.Discard() }

// addReceipt adds the receipt raw of journal record seq, and its details.
func (b *batch) addReceipt(seq uint64, raw, details []byte) error {
	id, err := binaryRequestID(raw)
	if err != nil { // index the receipt anyway; only a lookup by request ID will miss it
		b.store.log.Warn("receipt has no request ID", zap.Uint64("record", seq), zap.Error(err))
	}
	b.block.add(seq, id, raw, details)
	if bytes.Contains(details, []byte(`"content":`)) {
		request := bulkhead.RequestID("req_" + hex.EncodeToString(id[:]))
		// Missing if the database was closed between indexing the request's prompt and its receipt.
		texts, hasTexts := b.store.textsAwaitingReceipt[request]
		delete(b.store.textsAwaitingReceipt, request)
		b.block.indexWords(texts)
		b.block.wordsIncomplete = b.block.wordsIncomplete || !hasTexts
	}
	if !b.block.isFull() {
		return nil
	}
	if err := b.flushBlock(); err != nil {
		return err
	}
	return b.commitIfFull(seq)
}

// commitIfFull commits up to journal record seq and starts a new transaction if txn is nearly full.
func (b *batch) commitIfFull(seq uint64) error {
	if b.txnFreeBytes > 2*maxValueSize {
		return nil
	}
	if err := b.commit(seq); err != nil {
		return err
	}
	if err := b.store.compactLevel0(); err != nil {
		return err
	}
	next := b.store.newBatch()
	next.block.plaintext = b.block.plaintext
	*b = *next
	return nil
}

// flushBlock writes the current block and its Bloom filter to the transaction.
func (b *batch) flushBlock() error {
	if b.block.numReceipts == 0 {
		return nil
	}
	b.state.newestReceiptNumber += uint64(b.block.numReceipts)
	b.block.newestReceiptNumber = b.state.newestReceiptNumber
	key, value := b.block.encrypt(b.store.aead)
	b.state.loggedTextBytes += uint64(b.block.loggedTextBytes)
	index, words := append([]byte{wordFilterPrefix}, key[1:]...), newBloomFilter(b.block.words)
	if b.block.wordsIncomplete {
		words = bloomFilter{0xff} // a Bloom filter with all bits set matches every word
	}
	if err := b.set(index, b.store.aead.Seal(nil, nonce(index, b.block.lastSeq), words, index)); err != nil {
		return err
	}
	b.block = receiptBlock{plaintext: b.block.plaintext[:0]}
	return b.set(key, value)
}

func (b *batch) set(key, value []byte) error {
	b.txnFreeBytes -= int64(len(key) + len(value))
	b.store.bytesSinceCompactionCheck += int64(len(key) + len(value))
	return b.txn.SetEntry(badger.NewEntry(key, value))
}

// commit commits the transaction, and records that the index is complete up to the record applied.
func (b *batch) commit(applied uint64) error {
	if err := b.flushBlock(); err != nil {
		return err
	}
	b.state.lastIndexedSeq = applied
	if err := b.txn.SetEntry(badger.NewEntry([]byte{stateKey}, b.state.encode())); err != nil {
		return err
	}
	if err := b.txn.Commit(); err != nil {
		return err
	}
	b.store.publishState(b.state)
	return nil
}

// pruneAndCompact deletes the index entries whose journal sequence numbers are below oldest, since the journal has
// dropped those records. It then compacts the database, in place of Badger's background compactors.
func (s *store) pruneAndCompact(oldest uint64) (err error) {
	for more := oldest > s.prunedBeforeSeq; more; {
		if more, err = s.pruneOneBatch(oldest); err != nil {
			return fmt.Errorf("prune request log: %w", err)
		}
	}
	s.prunedBeforeSeq = oldest
	return s.compactLevel0()
}

// compactLevel0 compacts level 0 if it has grown. Without compactors, Badger would block all writes forever
// once level 0 has stallLevel0Tables tables.
func (s *store) compactLevel0() error {
	if s.bytesSinceCompactionCheck < memtableBytes/2 {
		return nil
	}
	s.bytesSinceCompactionCheck = 0
	if s.db.Levels()[0].NumTables < maxLevel0Tables {
		return nil
	}
	if err := s.db.Flatten(1); err != nil {
		return fmt.Errorf("flatten request log: %w", err)
	}
	return nil
}

// pruneOneBatch deletes as many old feedback scores and blocks of receipts as fit into one transaction, and reports
// whether more remain.
func (s *store) pruneOneBatch(oldest uint64) (more bool, err error) {
	const maxKeys = 500
	txn := s.db.NewTransaction(true)
	defer txn.Discard()
	next := s.state
	keys := s.staleFeedbackScoreKeys(txn, oldest, maxKeys)
	it := txn.NewIterator(badger.IteratorOptions{Reverse: true, PrefetchValues: false, Prefix: []byte{blockPrefix}})
	defer it.Close()
	end := append([]byte{blockPrefix}, bytes.Repeat([]byte{0xff}, blockKeyLen)...) // sorts after every block key
	for it.Seek(end); it.Valid() && len(keys) < maxKeys; it.Next() {
		var k blockKey
		if err := k.decode(it.Item().Key()); err != nil {
			return false, err
		}
		if k.lastSeq >= oldest {
			break
		}
		keys = append(keys, it.Item().KeyCopy(nil), append([]byte{wordFilterPrefix}, it.Item().Key()[1:]...))
		next.loggedTextBytes -= uint64(k.loggedTextBytes)
		next.lastPrunedReceiptNumber = k.newestReceiptNumber
	}
	it.Close()

	if len(keys) == 0 {
		return false, nil
	}
	for _, key := range keys {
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
	s.publishState(next)
	return len(keys) >= maxKeys, nil
}
