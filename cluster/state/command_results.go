package state

import (
	"encoding/json"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// The limits of the window, which stores the results of the latest commands. A proposer
// that does not know whether its command was applied can repeat it with the same id.
// Refusals are not stored: they changed nothing, and a repeated command is checked
// again. Results of repeatable commands are not stored either.
const (
	windowLen   = 4096
	windowBytes = 16 << 20
)

type window struct {
	byID  tree[*done]
	order tree[string] // ids by big-endian index, oldest first
	bytes int
}

// done is the stored result of an applied command.
type done struct {
	ID     string          `json:"id"`
	Index  uint64          `json:"index"`
	Type   byte            `json:"type"`
	Sum    []byte          `json:"sum"`
	Result json.RawMessage `json:"result"`

	Tenant bulkhead.TenantID `json:"tenant,omitempty"` // tenant whose secrets are in Result, "" for none
}

func (d *done) size() int { return len(d.ID) + len(d.Result) + 128 }

func (w window) add(d *done) window {
	w.byID = w.byID.put(d.ID, d)
	w.order = w.order.put(indexKey(d.Index), d.ID)
	w.bytes += d.size()
	for w.byID.len() > windowLen || w.bytes > windowBytes && w.byID.len() > 1 {
		oldest := w.order.first()
		id, _ := w.order.get(oldest)
		old, _ := w.byID.get(id)
		w.order = w.order.del(oldest)
		w.byID = w.byID.del(id)
		w.bytes -= old.size()
	}
	return w
}

// replace replaces the stored result that has the same id as d.
func (w window) replace(d *done) window {
	old, _ := w.byID.get(d.ID)
	w.bytes += d.size() - old.size()
	w.byID = w.byID.put(d.ID, d)
	return w
}

// answered returns the stored result of a repeated command and reports whether its id
// is known. It returns an error if the id was used for a different command, because the
// stored result would claim that this one was applied.
func (w window) answered(row *commandRow, env *Envelope) (result any, known bool, err error) {
	d, ok := w.byID.get(env.ID)
	if !ok {
		return nil, false, nil
	}
	if d.Type != row.number || string(d.Sum) != string(env.Sum[:]) {
		return nil, true, bulkhead.NewError(bulkhead.CodeCommandIDReused,
			"This ID was used for a different command.")
	}
	result, err = d.decode()
	return result, true, err
}

func (d *done) decode() (any, error) {
	row := rowOfNumber(d.Type)
	if row == nil || row.unkept {
		return nil, fmt.Errorf("answer of command %s: type %d has none", d.ID, d.Type)
	}
	result, err := row.result(d.Result)
	if err != nil {
		return nil, fmt.Errorf("answer of command %s: %w", d.ID, err)
	}
	return result, nil
}
