package audit

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// ErrRecord means that a line is not a record in the format that Log.Append writes.
var ErrRecord = errors.New("not an audit record")

// ReadRecord parses a line without its newline. It accepts only the exact encoding that Append
// produces, so that every JSON parser reads the same record from it. Errors wrap ErrRecord.
func ReadRecord(line []byte) (Record, error) {
	if len(line) > MaxLine {
		return Record{}, fmt.Errorf("%w: %d bytes, at most %d", ErrRecord, len(line), MaxLine)
	}
	var r Record
	d := json.NewDecoder(bytes.NewReader(line))
	d.DisallowUnknownFields()
	if err := d.Decode(&r); err != nil {
		return Record{}, fmt.Errorf("%w: %w", ErrRecord, err)
	}
	if again, err := json.Marshal(r); err != nil || !bytes.Equal(again, line) {
		return Record{}, fmt.Errorf("%w: the JSON is not in canonical form", ErrRecord)
	}

	wantPrevLen := len(receipt.Hash{})
	if r.Seq == 1 {
		wantPrevLen = 0
	}
	prev, err := hex.DecodeString(r.Prev)
	if r.Log == "" || r.Seq == 0 || err != nil || len(prev) != wantPrevLen {
		return Record{}, fmt.Errorf("%w: invalid log name, sequence number or previous hash", ErrRecord)
	}
	return r, nil
}
