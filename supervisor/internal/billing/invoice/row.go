package invoice

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

const maxRowTokens = 1 << 39 // limit on a row's token count, so that a file's sums fit an int64

// numberPattern matches numbers that are cheap to parse exactly, and OpenAI's zero, 0E-6176.
var numberPattern = regexp.MustCompile(`^([-+]?[0-9]{0,40}(\.[0-9]{0,40})?([eE][-+]?[0-9]{1,2})?|0E-[0-9]{1,4})$`)

// row is one record of a provider's file. Its accessors store their first error in err.
type row struct {
	location    string         // position in the file, for error messages
	columnIndex map[string]int // index into cells, by normalized column name
	cells       []string
	err         error
}

// rowFromJSON merges JSON objects into one row. Nested fields become columns with dotted names, such
// as amount.value.
func rowFromJSON(where string, parts ...any) *row {
	r := &row{location: where, columnIndex: map[string]int{}}
	for _, part := range parts {
		r.flatten("", part)
	}
	return r
}

func (r *row) flatten(name string, v any) {
	var text string
	switch v := v.(type) {
	case map[string]any:
		for _, member := range slices.Sorted(maps.Keys(v)) {
			r.flatten(name+"."+member, v[member])
		}
		return
	case []any:
		for i, item := range v {
			r.flatten(name+"."+strconv.Itoa(i), item)
		}
		return
	case string:
		text = v
	case json.Number:
		text = v.String()
	case bool:
		text = strconv.FormatBool(v)
	}
	r.columnIndex[normalizeColumn(name)] = len(r.cells)
	r.cells = append(r.cells, text)
}

// normalizeColumn removes case and punctuation from a column name, so that line_item_usage_type and
// lineItem/UsageType are equal.
func normalizeColumn(column string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, column)
}

func (r *row) isMissing(column string) bool {
	_, ok := r.columnIndex[normalizeColumn(column)]
	return !ok
}

// text returns the first non-empty value of the columns. The placeholder "--" counts as empty.
func (r *row) text(columns ...string) string {
	for _, c := range columns {
		if i, ok := r.columnIndex[normalizeColumn(c)]; ok && i < len(r.cells) {
			if s := strings.TrimSpace(r.cells[i]); s != "" && s != "--" {
				return s
			}
		}
	}
	return ""
}

func (r *row) fail(column, text, want string) {
	if r.err == nil {
		r.err = fmt.Errorf("%s: %.40q: expected %s", column, text, want)
	}
}

// day returns the first non-empty value of the columns as a day in UTC. The value may be Unix seconds,
// an RFC 3339 time, or any text that starts with YYYY-MM-DD.
func (r *row) day(columns ...string) string {
	s := r.text(columns...)
	if sec, err := strconv.ParseInt(s, 10, 64); err == nil && len(s) == 10 {
		return time.Unix(sec, 0).UTC().Format(time.DateOnly)
	}
	if t, err := time.Parse(time.RFC3339, s); err == nil {
		return t.UTC().Format(time.DateOnly)
	}
	if _, err := time.Parse(time.DateOnly, s[:min(len(s), len(time.DateOnly))]); err != nil {
		r.fail(columns[0], s, "a day")
		return ""
	}
	return s[:len(time.DateOnly)]
}

// number parses the first non-empty value of the columns and also returns its number of decimal
// places. v is nil if all columns are empty.
func (r *row) number(columns ...string) (v *big.Rat, digits int) {
	s := r.text(columns...)
	if s == "" {
		return nil, 0
	}
	ok := numberPattern.MatchString(s)
	if ok {
		v, ok = new(big.Rat).SetString(s)
	}
	if !ok {
		r.fail(columns[0], s, "a number")
		return nil, 0
	}
	s, exponent, _ := strings.Cut(strings.ToLower(s), "e")
	_, fraction, _ := strings.Cut(s, ".")
	shift, _ := strconv.Atoi(exponent) // A missing exponent gives 0.
	return v, len(fraction) - shift
}

// tokenCount returns a whole number of tokens, 0 if the column is empty.
func (r *row) tokenCount(columns ...string) int64 {
	v, _ := r.number(columns...)
	if v == nil {
		return 0
	}
	if !v.IsInt() {
		r.fail(columns[0], r.text(columns...), "a whole number")
		return 0
	}
	return r.toTokenCount(columns[0], v.Num())
}

// toTokenCount converts n, the value of column, to a token count and checks its range.
func (r *row) toTokenCount(column string, n *big.Int) int64 {
	if n.CmpAbs(big.NewInt(maxRowTokens)) > 0 {
		r.fail(column, r.text(column), "fewer tokens")
		return 0
	}
	return n.Int64()
}

// setCost sets the cost, currency and rounding bound of a line. The rounding error is less than one
// unit of the last decimal place, and at most a hundredth, because no provider rounds more coarsely.
func (r *row) setCost(l *Line, currency string, columns ...string) {
	var digits int
	l.Cost, digits = r.number(columns...)
	if l.Cost != nil && (digits > 0 || l.Cost.Sign() != 0) {
		places := int64(min(max(digits, 2), 30))
		l.Rounding = new(big.Rat).SetFrac(big.NewInt(1), new(big.Int).Exp(big.NewInt(10), big.NewInt(places), nil))
	}
	l.Currency = strings.ToUpper(currency)
}
