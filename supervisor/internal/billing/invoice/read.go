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

// File is what a provider's file says.
type File struct {
	Kind   string `json:"kind"`
	SHA256 string `json:"sha256"` // of its bytes, in hex
	First  string `json:"first"`  // the earliest day with usage, in UTC
	Last   string `json:"last"`
	Lines  []Line `json:"-"`

	Skipped     int                       `json:"left_out"`      // lines of services without models
	SkippedCost map[string]bulkhead.Total `json:"left_out_cost"` // what they cost, by currency

	delay int // days in which the provider may still add to a day
}

const maxFile = 256 << 20 // bytes of a provider's file

// Read reads a provider's file: CSV, answers of an API in JSON, or a JSON object a line. Its kind
// follows from its columns. Rows without any usage are left out. Errors name the line and the
// column: nothing that cannot be read counts as 0.
func Read(r io.Reader) (*File, error) {
	sum := sha256.New()
	limited := &io.LimitedReader{R: io.TeeReader(r, sum), N: maxFile + 1}
	in := bufio.NewReader(limited)
	rows := sheet
	head, _ := in.Peek(512) // the next read returns its error again
	if head = bytes.TrimLeft(head, " \t\r\n"); len(head) > 0 && (head[0] == '{' || head[0] == '[') {
		rows = documents
	}
	f, seen := &File{SkippedCost: map[string]bulkhead.Total{}}, map[[sha256.Size]byte]bool{}
	for row, err := range rows(in) {
		if limited.N == 0 {
			return nil, fmt.Errorf("the file has more than %d MiB", maxFile>>20)
		}
		if err == nil {
			err = f.add(row, seen)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", row.where, err)
		}
	}
	f.SHA256 = hex.EncodeToString(sum.Sum(nil))
	return f, nil
}

// add adds what a row says; seen has the digests of the rows before it.
func (f *File) add(r *row, seen map[[sha256.Size]byte]bool) error {
	at := slices.IndexFunc(kinds[:], func(k kind) bool { return !slices.ContainsFunc(k.columns, r.lacks) })
	if at < 0 {
		var known []string
		for _, k := range kinds {
			known = append(known, k.name)
		}
		return errors.New("no known file of a provider; known are " + strings.Join(known, ", "))
	}
	f.Kind, f.delay = kinds[at].name, max(f.delay, kinds[at].delay)
	l, err := kinds[at].read(r)
	if err = errors.Join(r.err, err); err != nil {
		return err
	}
	if l.foreign {
		f.Skipped++
		if l.Cost != nil {
			f.SkippedCost[l.Currency] = f.SkippedCost[l.Currency].Plus(*total(l.Cost))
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

// DropBefore forgets the lines of days before the given one.
func (f *File) DropBefore(day string) {
	f.Lines = slices.DeleteFunc(f.Lines, func(l Line) bool { return l.Day < day })
	f.First = max(f.First, day)
}

// sheet returns the rows of a CSV file. An error, with the row where it is, is the last.
func sheet(r io.Reader) iter.Seq2[*row, error] {
	return func(yield func(*row, error) bool) {
		in := csv.NewReader(r)
		in.ReuseRecord, in.FieldsPerRecord, in.LazyQuotes = true, -1, true
		var at map[string]int
		for {
			cells, err := in.Read()
			if errors.Is(err, io.EOF) {
				return
			}
			if err == nil && at == nil {
				at = map[string]int{}
				for i, name := range cells {
					at[plain(name)] = i
				}
				continue
			}
			where := "the file" // an error of CSV names the line
			if err == nil {
				line, _ := in.FieldPos(0)
				where = fmt.Sprintf("line %d", line)
			}
			if !yield(&row{where: where, at: at, cells: cells}, err) || err != nil {
				return
			}
		}
	}
}

// documents is sheet for JSON values, which may be pages {data: [{results: []}]}, as OpenAI and
// Anthropic answer, lists, or objects. Where an object has a line, its number is that of the line.
func documents(r io.Reader) iter.Seq2[*row, error] {
	return func(yield func(*row, error) bool) {
		in := json.NewDecoder(r)
		in.UseNumber()
		more := false // the page has a next one
		for n := 1; ; n++ {
			where := fmt.Sprintf("object %d", n)
			var v any
			err := in.Decode(&v)
			if errors.Is(err, io.EOF) {
				if more {
					yield(&row{where: where}, errors.New("it is missing: the page before has has_more"))
				}
				return
			}
			if err != nil {
				yield(&row{where: where}, err)
				return
			}
			page, _ := v.(map[string]any)
			more, _ = page["has_more"].(bool)
			for _, r := range records(where, v, page) {
				if !yield(r, nil) {
					return
				}
			}
		}
	}
}

// records returns the rows of a value, which is the page if it is an object.
func records(where string, v any, page map[string]any) (rows []*row) {
	list, ok := page["data"].([]any)
	if !ok {
		if list, ok = v.([]any); !ok {
			return []*row{object(where, v)}
		}
	}
	for i, item := range list {
		bucket, _ := item.(map[string]any)
		results, ok := bucket["results"].([]any)
		if !ok {
			results = []any{nil} // the item is the row
		}
		delete(bucket, "results")
		for j, result := range results {
			rows = append(rows, object(fmt.Sprintf("%s, bucket %d, result %d", where, i+1, j+1), item, result))
		}
	}
	return rows
}

// total returns an amount to the pico, or nil for nil.
func total(r *big.Rat) *bulkhead.Total {
	if r == nil {
		return nil
	}
	t, err := bulkhead.ParseTotal(r.FloatString(12))
	if err != nil {
		return nil
	}
	return &t
}
