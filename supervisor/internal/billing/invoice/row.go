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

const maxCount = 1 << 39 // tokens in a row; so the sums of a file fit an int64

// numberPattern matches numbers that take little memory and time, and OpenAI's zero, 0E-6176.
var numberPattern = regexp.MustCompile(`^([-+]?[0-9]{0,40}(\.[0-9]{0,40})?([eE][-+]?[0-9]{1,2})?|0E-[0-9]{1,4})$`)

// row is a row of a file. The first error of its methods stays in err.
type row struct {
	where string
	at    map[string]int // columns by their plain names
	cells []string
	err   error
}

// object returns the row of JSON objects. The members of objects inside them are columns with the
// names of both, such as amount.value.
func object(where string, parts ...any) *row {
	r := &row{where: where, at: map[string]int{}}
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
	r.at[plain(name)] = len(r.cells)
	r.cells = append(r.cells, text)
}

// plain returns what the spellings of a column's name have in common: line_item_usage_type is
// lineItem/UsageType, too.
func plain(column string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, column)
}

func (r *row) lacks(column string) bool {
	_, ok := r.at[plain(column)]
	return !ok
}

// text returns the first of the columns that has a text; "--" stands for none.
func (r *row) text(columns ...string) string {
	for _, c := range columns {
		if i, ok := r.at[plain(c)]; ok && i < len(r.cells) {
			if s := strings.TrimSpace(r.cells[i]); s != "" && s != "--" {
				return s
			}
		}
	}
	return ""
}

func (r *row) fail(column, text, want string) {
	if r.err == nil {
		r.err = fmt.Errorf("%s: %.40q: want %s", column, text, want)
	}
}

// day returns the day in UTC of the first column with a text: seconds since 1970, a time as
// RFC 3339 writes it, or a text that begins with a day.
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

// number returns the value of the first column that has one, and how many digits it has after its
// point. It is nil if no column has a value.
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
	shift, _ := strconv.Atoi(exponent) // "" is none
	return v, len(fraction) - shift
}

// count returns a whole number of tokens, 0 if the column is empty.
func (r *row) count(columns ...string) int64 {
	v, _ := r.number(columns...)
	if v == nil {
		return 0
	}
	if !v.IsInt() {
		r.fail(columns[0], r.text(columns...), "a whole number")
		return 0
	}
	return r.tokens(columns[0], v.Num())
}

// tokens returns n, which the column says, as a count of tokens.
func (r *row) tokens(column string, n *big.Int) int64 {
	if n.CmpAbs(big.NewInt(maxCount)) > 0 {
		r.fail(column, r.text(column), "fewer tokens")
		return 0
	}
	return n.Int64()
}

// cost sets the money of a line. What was rounded differs by less than a unit of its last digit,
// and nobody rounds to more than a hundredth.
func (r *row) cost(l *Line, currency string, columns ...string) {
	var digits int
	if l.Cost, digits = r.number(columns...); l.Cost != nil && (digits > 0 || l.Cost.Sign() != 0) {
		l.Rounding = new(big.Rat).SetFrac(big.NewInt(1), new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(min(max(digits, 2), 30))), nil))
	}
	l.Currency = strings.ToUpper(currency)
}
