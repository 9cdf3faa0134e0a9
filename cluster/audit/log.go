package audit

import (
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Log is the position of an audit log: enough state to append the next record and to compute the
// Merkle root. A Log with only a Name is empty. It is immutable; Append returns a new value.
type Log struct {
	Name     string `json:"name"`
	Size     uint64 `json:"size"`               // number of records
	At       int64  `json:"at,omitempty"`       // time of the last record in Unix milliseconds
	Head     []byte `json:"head,omitempty"`     // leaf hash of the last record
	Frontier []byte `json:"frontier,omitempty"` // encoded receipt.Frontier of the log's Merkle tree
}

// Append adds e as the next record at the time atMS (Unix milliseconds). It returns the new position
// and the encoded record, without a trailing newline.
func (l Log) Append(atMS int64, e Event) (Log, []byte, error) {
	r := Record{Log: l.Name, Seq: l.Size + 1, At: max(atMS, l.At), Prev: hex.EncodeToString(l.Head), Event: e}
	line, err := json.Marshal(r)
	if err != nil {
		return l, nil, fmt.Errorf("encode record %d of %s: %w", r.Seq, l.Name, err)
	}
	if len(line) > MaxLine {
		return l, nil, fmt.Errorf("record %d of %s: %d bytes, at most %d", r.Seq, l.Name, len(line), MaxLine)
	}
	next, err := l.advance(r, line)
	if err != nil {
		return l, nil, err
	}
	return next, line, nil
}

// advance returns the position after the record r, whose encoding is line.
func (l Log) advance(r Record, line []byte) (Log, error) {
	f, err := l.merkleFrontier()
	if err != nil {
		return l, err
	}
	leaf := receipt.LeafHash(line)
	f.Append(leaf)
	raw, err := f.MarshalBinary()
	if err != nil {
		return l, fmt.Errorf("encode Merkle tree of %s: %w", l.Name, err)
	}
	return Log{Name: l.Name, Size: r.Seq, At: r.At, Head: leaf[:], Frontier: raw}, nil
}

// Root returns the root hash of the log's Merkle tree.
func (l Log) Root() (receipt.Hash, error) {
	f, err := l.merkleFrontier()
	if err != nil {
		return receipt.Hash{}, err
	}
	return f.Root(), nil
}

func (l Log) merkleFrontier() (*receipt.Frontier, error) {
	f := new(receipt.Frontier)
	if len(l.Frontier) == 0 {
		return f, nil
	}
	if err := f.UnmarshalBinary(l.Frontier); err != nil {
		return nil, fmt.Errorf("decode Merkle tree of %s: %w", l.Name, err)
	}
	return f, nil
}
