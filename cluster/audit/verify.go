package audit

import (
	"encoding/hex"
	"fmt"

	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// CorruptionError describes the first corrupt record of a log.
type CorruptionError struct {
	Log    string `json:"log"`
	Seq    uint64 `json:"seq"` // sequence number of the modified, missing or misplaced record
	Reason string `json:"reason"`
}

// Error implements error.
func (d *CorruptionError) Error() string {
	return fmt.Sprintf("audit log %s: record %d: %s", d.Log, d.Seq, d.Reason)
}

// Verifier checks the records of one log in order and reports the first corrupt one. Call Expect
// for each known checkpoint, Add for each line, and then Finish. Without a checkpoint it cannot
// detect that the end of a log was modified or truncated. If adjacent records were modified and no
// checkpoint lies between them, it may report the second of them.
//
// A Verifier is not safe for concurrent use. Its memory use does not grow with the log.
type Verifier struct {
	log                          Log                     // position after the last added line
	expectedMerkleRootsByLogSize map[uint64]receipt.Hash // Merkle roots of the checkpoints not yet reached, by record count
	checkpointVerifiedRecords    uint64                  // number of records covered by the last checkpoint that matched
	err                          error                   // first error; all later calls return it

	// hashChainBroken is set if the last line's Prev is not the hash of the line before it. One of the
	// two lines was modified, and the next line shows which.
	hashChainBroken bool
}

// NewVerifier returns a Verifier that continues after the trusted position from. Pass Log{Name: name}
// to verify a log from its beginning.
func NewVerifier(from Log) *Verifier {
	return &Verifier{log: from, expectedMerkleRootsByLogSize: map[uint64]receipt.Hash{}, checkpointVerifiedRecords: from.Size}
}

// Expect registers a checkpoint: the first size records must have the given root. It must be called
// before any record beyond size is added. If the log already has that size, the root is compared
// immediately. A mismatch is reported as a *CorruptionError.
func (v *Verifier) Expect(size uint64, root receipt.Hash) error {
	if v.err != nil {
		return v.err
	}
	if known, ok := v.expectedMerkleRootsByLogSize[size]; ok && known != root {
		return v.recordCorruption(size, "two checkpoints of this size have different roots: the history was forked")
	}
	switch {
	case size > v.log.Size:
		v.expectedMerkleRootsByLogSize[size] = root
	case size == v.log.Size:
		return v.checkRoot(root)
	case size != 0:
		return fmt.Errorf("audit log %s: a checkpoint of %d records came after record %d", v.log.Name, size, v.log.Size)
	}
	return nil
}

// Add verifies the next line, given without its newline. Corruption is reported as a
// *CorruptionError, possibly only with the following line or by Finish. After an error, every call
// returns that error.
func (v *Verifier) Add(line []byte) error {
	if v.err != nil {
		return v.err
	}
	seq := v.log.Size + 1
	r, err := ReadRecord(line)
	switch {
	case err != nil:
		return v.reportEarliestCorruption(seq, err.Error())
	case r.Log != v.log.Name:
		return v.reportEarliestCorruption(seq, "belongs to the log "+r.Log)
	case r.Seq > seq:
		return v.reportEarliestCorruption(seq, fmt.Sprintf("is missing; found record %d instead", r.Seq))
	case r.Seq < seq:
		return v.reportEarliestCorruption(seq, fmt.Sprintf("found record %d instead", r.Seq))
	}

	linked := r.Prev == hex.EncodeToString(v.log.Head)
	if v.hashChainBroken {
		return v.reportBrokenChain(linked)
	}
	if linked && r.At < v.log.At {
		return v.recordCorruption(seq, "its time is earlier than that of the previous record")
	}
	v.hashChainBroken = !linked
	return v.advance(r, line)
}

// advance adds a record to the Merkle tree and checks the checkpoint of the new size, if any.
func (v *Verifier) advance(r Record, line []byte) error {
	v.log, v.err = v.log.advance(r, line)
	if v.err != nil {
		return v.err
	}
	root, ok := v.expectedMerkleRootsByLogSize[r.Seq]
	if !ok || v.hashChainBroken {
		return nil // a broken chain locates the corruption more precisely than a root mismatch
	}
	delete(v.expectedMerkleRootsByLogSize, r.Seq)
	return v.checkRoot(root)
}

// checkRoot compares the root of the records added so far with a checkpoint's root.
func (v *Verifier) checkRoot(root receipt.Hash) error {
	have, err := v.log.Root()
	if err != nil {
		v.err = err
		return err
	}
	if have != root {
		return v.recordCorruption(v.log.Size,
			fmt.Sprintf("does not match the signed checkpoint: the log was changed after record %d", v.checkpointVerifiedRecords))
	}
	v.checkpointVerifiedRecords = v.log.Size
	return nil
}

// reportEarliestCorruption reports corruption at seq, unless the chain was already broken before seq.
func (v *Verifier) reportEarliestCorruption(seq uint64, reason string) error {
	if v.hashChainBroken {
		return v.reportBrokenChain(true)
	}
	return v.recordCorruption(seq, reason)
}

// reportBrokenChain decides which of the last two records was modified. lastIntact is false if the
// following line does not link to the last record. The earlier record is blamed unless the last is
// not intact or a checkpoint has verified the earlier one.
func (v *Verifier) reportBrokenChain(lastIntact bool) error {
	if lastIntact && v.checkpointVerifiedRecords != v.log.Size-1 {
		return v.recordCorruption(v.log.Size-1, "was changed: the next record contains a different hash for it")
	}
	return v.recordCorruption(v.log.Size, "was changed: it does not link to the previous record, or the next record does not link to it")
}

// Finish must be called after the last line. It returns a *CorruptionError if the chain is broken
// or if a checkpoint shows that records are missing at the end.
func (v *Verifier) Finish() error {
	switch {
	case v.err != nil:
		return v.err
	case v.hashChainBroken:
		return v.reportBrokenChain(true)
	case len(v.expectedMerkleRootsByLogSize) > 0:
		return v.recordCorruption(v.log.Size+1, "is missing: a checkpoint shows that the log was longer")
	}
	return nil
}

// Log returns the position after the lines added so far.
func (v *Verifier) Log() Log { return v.log }

// recordCorruption records and returns a *CorruptionError for the record seq.
func (v *Verifier) recordCorruption(seq uint64, reason string) error {
	v.err = &CorruptionError{Log: v.log.Name, Seq: seq, Reason: reason}
	return v.err
}
