package state

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// An encoded usage row consists of its dimensions (see UsageRow.dimensionFields) followed by its totals.
// The totals are the counters, the two amounts as decimal strings, the number of usage classes,
// and the count of each class. Trailing classes with a count of zero are omitted, so adding a
// class does not change the encoding of existing rows. Numbers are uvarints, and a string is
// stored as its length followed by its bytes.

// maxUsageRowStringBytes is the maximum length of a string in an encoded row. Names in receipts are shorter.
const maxUsageRowStringBytes = 1 << 10

var errMalformedRow = errors.New("malformed usage row")

// counterFields returns pointers to the counters of f, in encoding order.
func counterFields(f *receipt.Totals) [16]*int64 {
	return [...]*int64{
		&f.Requests, &f.Served, &f.Failed, &f.TimedOut, &f.Canceled,
		&f.RefusedLimit, &f.RefusedPolicy, &f.RefusedAuth, &f.InputTokens, &f.OutputTokens,
		&f.Unpriced, &f.Unknown, &f.HeldMS, &f.Retried, &f.Estimated, &f.Suspect,
	}
}

// amountFields returns pointers to the monetary amounts of f, in encoding order.
func amountFields(f *receipt.Totals) [2]*bulkhead.Total {
	return [...]*bulkhead.Total{&f.Cost, &f.UnknownCost}
}

// appendRow appends the encoding of r to b.
func appendRow(b []byte, r *UsageRow) []byte {
	for _, name := range r.dimensionFields() {
		b = appendString(b, *name)
	}
	return appendTotals(b, &r.Totals)
}

// appendTotals appends the encoding of f to b.
func appendTotals(b []byte, f *receipt.Totals) []byte {
	for _, n := range counterFields(f) {
		b = binary.AppendUvarint(b, uint64(*n))
	}
	for _, amount := range amountFields(f) {
		if amount.IsZero() {
			b = appendString(b, "")
		} else {
			b = appendString(b, amount.String())
		}
	}

	classes := bulkhead.Class(bulkhead.NumClasses)
	for classes > 0 && *f.Usage.Counter(classes - 1) == 0 {
		classes--
	}
	b = binary.AppendUvarint(b, uint64(classes))
	for c := range classes {
		b = binary.AppendUvarint(b, uint64(*f.Usage.Counter(c)))
	}
	return b
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// parse decodes the encoded row b into r, which must be the zero value.
func (r *UsageRow) parse(b []byte) error {
	for _, name := range r.dimensionFields() {
		if !consumeString(&b, name) {
			return errMalformedRow
		}
	}
	return parseTotals(b, &r.Totals)
}

// parseTotals decodes the output of appendTotals into f, which must be the zero value.
func parseTotals(b []byte, f *receipt.Totals) error {
	for _, n := range counterFields(f) {
		if !consumeCount(&b, n) {
			return errMalformedRow
		}
	}
	for _, amount := range amountFields(f) {
		var decimal string
		if !consumeString(&b, &decimal) {
			return errMalformedRow
		}
		if decimal == "" {
			continue
		}
		total, err := bulkhead.ParseTotal(decimal)
		if err != nil {
			return err
		}
		*amount = total
	}

	var classes int64
	if !consumeCount(&b, &classes) || classes > int64(bulkhead.NumClasses) {
		return errMalformedRow
	}
	for c := range bulkhead.Class(classes) {
		if !consumeCount(&b, f.Usage.Counter(c)) {
			return errMalformedRow
		}
	}
	if len(b) != 0 {
		return errMalformedRow
	}
	return nil
}

// consumeCount decodes a uvarint from the start of *b into *to and advances *b. It reports false if
// the input is invalid.
func consumeCount(b *[]byte, to *int64) bool {
	n, size := binary.Uvarint(*b)
	if size <= 0 || n > math.MaxInt64 {
		return false
	}
	*to, *b = int64(n), (*b)[size:]
	return true
}

// consumeString decodes a length-prefixed string from the start of *b into *to and advances *b. It
// reports false if the input is invalid.
func consumeString(b *[]byte, to *string) bool {
	n, size := binary.Uvarint(*b)
	if size <= 0 || n > maxUsageRowStringBytes || n > uint64(len(*b)-size) {
		return false
	}
	*to = string((*b)[size : size+int(n)])
	*b = (*b)[size+int(n):]
	return true
}

// An encoded AuditLine consists of N, Seq, the name of its log and the record.

var errMalformedAuditLine = errors.New("malformed audit line")

func appendAuditLine(b []byte, l *AuditLine) []byte {
	b = binary.AppendUvarint(b, l.N)
	b = binary.AppendUvarint(b, l.Seq)
	b = appendString(b, l.Log)
	return append(b, l.Line...)
}

// parseAuditLine decodes the output of appendAuditLine. It does not validate the record itself.
func parseAuditLine(b []byte) (*AuditLine, error) {
	l := new(AuditLine)
	for _, to := range [...]*uint64{&l.N, &l.Seq} {
		n, size := binary.Uvarint(b)
		if size <= 0 || n == 0 {
			return nil, errMalformedAuditLine
		}
		*to, b = n, b[size:]
	}
	if !consumeString(&b, &l.Log) || len(b) == 0 || len(b) > audit.MaxLine {
		return nil, errMalformedAuditLine
	}
	l.Line = slices.Clone(b)
	return l, nil
}
