package invoice

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/csv"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"math/big"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// File is a parsed usage or cost export of a provider.
type File struct {
	Kind   string `json:"kind"`
	SHA256 string `json:"sha256"` // hex digest of the file's content
	First  string `json:"first"`  // the earliest day with usage, in UTC
	Last   string `json:"last"`
	Lines  []Line `json:"-"`

	// Number of ignored lines, for cloud services unrelated to AI models.
	Skipped     int                       `json:"left_out"`
	SkippedCost map[string]bulkhead.Total `json:"left_out_cost"` // cost of the ignored lines, by currency

	daysUntilUsageIsFinal int // number of days during which the provider may still add usage to a day
}

const maxFileBytes = 256 << 20 // size limit for a provider's file

// Read parses a provider's file, which may be CSV, JSON API responses, or JSON Lines. It detects the
// format from the columns and omits rows without usage. An unreadable value is never treated as 0: it
// causes an error that names the line and column.
func Read(r io.Reader) (*File, error) {
	sum := sha256.New()
	limited := &io.LimitedReader{R: io.TeeReader(r, sum), N: maxFileBytes + 1}
	in := bufio.NewReader(limited)
	rows := csvRows
	prefix, _ := in.Peek(512) // The next read returns the same error.
	prefix = bytes.TrimLeft(prefix, " \t\r\n")
	if len(prefix) > 0 && (prefix[0] == '{' || prefix[0] == '[') {
		rows = jsonRows
	}
	f, seen := &File{SkippedCost: map[string]bulkhead.Total{}}, map[[sha256.Size]byte]bool{}
	for row, err := range rows(in) {
		if limited.N == 0 {
			return nil, fmt.Errorf("the file is larger than %d MiB", maxFileBytes>>20)
		}
		if err == nil {
			err = f.addRow(row, seen)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", row.location, err)
		}
	}
	f.SHA256 = hex.EncodeToString(sum.Sum(nil))
	return f, nil
}

// addRow parses a row and appends its lines. seen holds the digests of the earlier rows.
func (f *File) addRow(r *row, seen map[[sha256.Size]byte]bool) error {
	at := slices.IndexFunc(fileFormats[:], func(k fileFormat) bool { return !slices.ContainsFunc(k.requiredColumns, r.isMissing) })
	if at < 0 {
		var known []string
		for _, k := range fileFormats {
			known = append(known, k.name)
		}
		return errors.New("unknown file format; the supported formats are " + strings.Join(known, ", "))
	}
	f.Kind, f.daysUntilUsageIsFinal = fileFormats[at].name, max(f.daysUntilUsageIsFinal, fileFormats[at].daysUntilUsageIsFinal)
	l, err := fileFormats[at].parse(r)
	if err = errors.Join(r.err, err); err != nil {
		return err
	}
	if l.isNonAIService {
		f.Skipped++
		if l.Cost != nil {
			f.SkippedCost[l.Currency] = f.SkippedCost[l.Currency].Plus(*toTotal(l.Cost))
		}
		return nil
	}
	if l.credit != nil {
		f.Lines = append(f.Lines, Line{Day: l.Day, Item: "credits", Cost: l.credit, Currency: l.Currency})
	}
	if l.Counts == (Counts{}) && (l.Cost == nil || l.Cost.Sign() == 0) {
		return nil
	}
	digest := sha256.Sum256([]byte(strings.Join(r.cells, "\x00")))
	l.IsDuplicate, seen[digest] = seen[digest], true
	f.Lines = append(f.Lines, l)
	if f.First == "" || l.Day < f.First {
		f.First = l.Day
	}
	f.Last = max(f.Last, l.Day)
	return nil
}

// DropBefore removes the lines of days before the given day.
func (f *File) DropBefore(day string) {
	f.Lines = slices.DeleteFunc(f.Lines, func(l Line) bool { return l.Day < day })
	f.First = max(f.First, day)
}

// csvRows iterates over the rows of a CSV file. It stops after yielding an error.
func csvRows(r io.Reader) iter.Seq2[*row, error] {
	return func(yield func(*row, error) bool) {
		in := csv.NewReader(r)
		in.ReuseRecord = true
		in.FieldsPerRecord = -1
		in.LazyQuotes = true
		var at map[string]int
		for {
			cells, err := in.Read()
			if errors.Is(err, io.EOF) {
				return
			}
			if err == nil && at == nil {
				at = map[string]int{}
				for i, name := range cells {
					at[normalizeColumn(name)] = i
				}
				continue
			}
			where := "the file" // A CSV error already contains the line number.
			if err == nil {
				line, _ := in.FieldPos(0)
				where = fmt.Sprintf("line %d", line)
			}
			if !yield(&row{location: where, columnIndex: at, cells: cells}, err) || err != nil {
				return
			}
		}
	}
}

// jsonRows is like csvRows for a sequence of JSON values. A value may be a single object, an array, or
// a page {data: [{results: []}]} as returned by OpenAI and Anthropic. Values are numbered from 1, which
// matches the line numbers of a JSON Lines file.
func jsonRows(r io.Reader) iter.Seq2[*row, error] {
	return func(yield func(*row, error) bool) {
		in := json.NewDecoder(r)
		in.UseNumber()
		more := false // the previous page announced another page
		for n := 1; ; n++ {
			where := fmt.Sprintf("object %d", n)
			var v any
			err := in.Decode(&v)
			if errors.Is(err, io.EOF) {
				if more {
					yield(&row{location: where}, errors.New("a page is missing: the previous page has has_more set"))
				}
				return
			}
			if err != nil {
				yield(&row{location: where}, err)
				return
			}
			page, _ := v.(map[string]any)
			more, _ = page["has_more"].(bool)
			for _, r := range rowsOfValue(where, v, page) {
				if !yield(r, nil) {
					return
				}
			}
		}
	}
}

// rowsOfValue returns the rows in a JSON value. page is v as an object, or nil if v is not an object.
func rowsOfValue(where string, v any, page map[string]any) (rows []*row) {
	list, ok := page["data"].([]any)
	if !ok {
		if list, ok = v.([]any); !ok {
			return []*row{rowFromJSON(where, v)}
		}
	}
	for i, item := range list {
		bucket, _ := item.(map[string]any)
		results, ok := bucket["results"].([]any)
		if !ok {
			results = []any{nil} // An item without a list of results yields a single row.
		}
		delete(bucket, "results")
		for j, result := range results {
			rows = append(rows, rowFromJSON(fmt.Sprintf("%s, bucket %d, result %d", where, i+1, j+1), item, result))
		}
	}
	return rows
}

// toTotal converts the amount r to a Total, rounded to 10^-12 of the currency unit. It returns nil if r is nil or
// out of range.
func toTotal(r *big.Rat) *bulkhead.Total {
	if r == nil {
		return nil
	}
	t, err := bulkhead.ParseTotal(r.FloatString(12))
	if err != nil {
		return nil
	}
	return &t
}
