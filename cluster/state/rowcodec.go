package state

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
)

// An encoded usage row consists of eight names, the counters and two amounts. Each name
// and amount (a decimal) is stored as length and bytes. Lengths and counters are
// uvarints. Three parts follow, each only if it or one behind it says anything, so that
// rows are as they were before there was such a part: the profile and the milliseconds of
// held slices; the classes of usage beyond the first five; the other names and the
// counts that came with them.

// maxNameBytes is the maximum length of a name or amount in a row. Names in receipts
// are shorter.
const maxNameBytes = 1 << 10

var errRow = errors.New("malformed usage row")

func (r *UsageRow) counters() [17]*int64 {
	return [...]*int64{
		&r.Requests, &r.Served, &r.Failed, &r.TimedOut, &r.Cancelled,
		&r.RefusedLimit, &r.RefusedPolicy, &r.RefusedAuth, &r.InputTokens, &r.OutputTokens,
		&r.Usage.Input, &r.Usage.CacheRead, &r.Usage.CacheWrite, &r.Usage.Output, &r.Usage.Reasoning,
		&r.Unpriced, &r.Unknown,
	}
}

// later returns the counts of the classes of usage that came after the first five.
func (r *UsageRow) later() []*int64 {
	out := make([]*int64, 0, bulkhead.NumClasses)
	for c := bulkhead.ClassReasoning + 1; c < bulkhead.NumClasses; c++ {
		out = append(out, r.Usage.Counter(c))
	}
	return out
}

// placed returns the counts that are stored with the later names.
func (r *UsageRow) placed() [3]*int64 { return [...]*int64{&r.Retried, &r.Estimated, &r.Suspect} }

func (r *UsageRow) amounts() [2]*bulkhead.Total {
	return [...]*bulkhead.Total{&r.Cost, &r.UnknownCost}
}

func appendRow(b []byte, r *UsageRow) []byte {
	names := r.names()
	for _, s := range names[:8] {
		b = appendName(b, *s)
	}
	for _, n := range r.counters() {
		b = binary.AppendUvarint(b, uint64(*n))
	}
	for _, t := range r.amounts() {
		if t.IsZero() {
			b = appendName(b, "")
		} else {
			b = appendName(b, t.String())
		}
	}
	later, with := r.later(), r.placed()
	placed := slices.ContainsFunc(with[:], func(n *int64) bool { return *n != 0 }) || slices.ContainsFunc(names[9:], func(s *string) bool { return *s != "" })
	counted := placed || slices.ContainsFunc(later, func(n *int64) bool { return *n != 0 })
	if r.Profile != "" || r.HeldMS != 0 || counted {
		b = binary.AppendUvarint(appendName(b, r.Profile), uint64(r.HeldMS))
	}
	if counted {
		for _, n := range later {
			b = binary.AppendUvarint(b, uint64(*n))
		}
	}
	if placed {
		for _, s := range names[9:] {
			b = appendName(b, *s)
		}
		for _, n := range with {
			b = binary.AppendUvarint(b, uint64(*n))
		}
	}
	return b
}

func appendName(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// parse sets r, which is empty, to the encoded row b.
func (r *UsageRow) parse(b []byte) error {
	names := r.names()
	for _, s := range names[:8] {
		if !takeName(&b, s) {
			return errRow
		}
	}
	for _, c := range r.counters() {
		if !takeCount(&b, c) {
			return errRow
		}
	}
	for _, t := range r.amounts() {
		var s string
		if !takeName(&b, &s) {
			return errRow
		}
		if s == "" {
			continue
		}
		v, err := bulkhead.ParseTotal(s)
		if err != nil {
			return err
		}
		*t = v
	}
	if len(b) == 0 {
		return nil
	}
	if !takeName(&b, &r.Profile) || !takeCount(&b, &r.HeldMS) || r.Profile == "" && r.HeldMS == 0 && len(b) == 0 {
		return errRow
	}
	if len(b) == 0 {
		return nil
	}
	for _, c := range r.later() {
		if !takeCount(&b, c) {
			return errRow
		}
	}
	if len(b) == 0 {
		return nil
	}
	for _, s := range names[9:] {
		if !takeName(&b, s) {
			return errRow
		}
	}
	for _, c := range r.placed() {
		if !takeCount(&b, c) {
			return errRow
		}
	}
	if len(b) != 0 {
		return errRow
	}
	return nil
}

func takeCount(b *[]byte, to *int64) bool {
	n, size := binary.Uvarint(*b)
	if size <= 0 || n > math.MaxInt64 {
		return false
	}
	*to, *b = int64(n), (*b)[size:]
	return true
}

func takeName(b *[]byte, to *string) bool {
	n, size := binary.Uvarint(*b)
	if size <= 0 || n > maxNameBytes || n > uint64(len(*b)-size) {
		return false
	}
	*to = string((*b)[size : size+int(n)])
	*b = (*b)[size+int(n):]
	return true
}

// An encoded line of the audit trail consists of N, Seq, the name of its log and the
// line itself.

var errLine = errors.New("malformed line of the audit trail")

func appendLine(b []byte, l *AuditLine) []byte {
	b = binary.AppendUvarint(b, l.N)
	b = binary.AppendUvarint(b, l.Seq)
	b = appendName(b, l.Log)
	return append(b, l.Line...)
}

// parseLine decodes a line of the audit trail. It does not check the text of the line.
func parseLine(b []byte) (*AuditLine, error) {
	l := new(AuditLine)
	for _, to := range [...]*uint64{&l.N, &l.Seq} {
		n, size := binary.Uvarint(b)
		if size <= 0 || n == 0 {
			return nil, errLine
		}
		*to, b = n, b[size:]
	}
	if !takeName(&b, &l.Log) || len(b) == 0 || len(b) > audit.MaxLine {
		return nil, errLine
	}
	l.Line = slices.Clone(b)
	return l, nil
}
