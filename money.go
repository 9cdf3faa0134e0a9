package bulkhead

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/bits"
	"strconv"
	"strings"
)

// Money is an amount of one line item in pico-units: 1e-12 of the currency.
// Prices of real providers need twelve decimals (5.46875e-07 per token). Its
// range ends at about 9.2 million units; sums over many lines use Total.
type Money int64

const (
	picoDigits = 12                // decimals that Money keeps
	picoUnit   = 1_000_000_000_000 // Money of one unit of the currency
)

// ErrMoneyRange says that an amount does not fit its type.
var ErrMoneyRange = errors.New("amount out of range")

// ParseMoney reads a decimal such as "25.00", "0.000000546875" or "1e-6",
// exactly: digits that pico-units cannot hold are an error, never rounded.
func ParseMoney(s string) (Money, error) {
	t, err := ParseTotal(s)
	if err != nil {
		return 0, err
	}
	m := Money(t.lo)
	if TotalOf(m) != t {
		return 0, fmt.Errorf("amount %q: %w", s, ErrMoneyRange)
	}
	return m, nil
}

// String prints the amount as a plain decimal with the fewest digits that say
// it exactly, at least two after the point: "0.50", "0.000000546875".
func (m Money) String() string { return string(m.Append(nil)) }

// Append appends what String prints.
func (m Money) Append(dst []byte) []byte {
	n := uint64(m)
	if m < 0 {
		dst, n = append(dst, '-'), -n
	}
	dst = strconv.AppendUint(dst, n/picoUnit, 10)
	frac := strconv.AppendUint(nil, n%picoUnit+picoUnit, 10) // a leading 1 keeps the zeros
	end := len(frac)
	for end > 3 && frac[end-1] == '0' {
		end--
	}
	dst = append(dst, '.')
	return append(dst, frac[1:end]...)
}

// MarshalText makes Money a decimal string in JSON and YAML.
func (m Money) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// UnmarshalText reads what MarshalText writes.
func (m *Money) UnmarshalText(b []byte) error {
	v, err := ParseMoney(string(b))
	if err == nil {
		*m = v
	}
	return err
}

// Times multiplies a price per unit by a count, saturating at the largest
// amount so that an absurd count is refused by every limit instead of wrapping.
func (m Money) Times(n int64) Money {
	if m <= 0 || n <= 0 {
		return 0
	}
	if int64(m) > math.MaxInt64/n {
		return math.MaxInt64
	}
	return m * Money(n)
}

// Plus adds, saturating at the largest amount.
func (m Money) Plus(n Money) Money {
	if n > 0 && m > math.MaxInt64-n {
		return math.MaxInt64
	}
	return m + n
}

// Total is a sum of Money: a number of 128 bits, whose range ends at about 1.7e26 units.
// Sums beyond stop there. The zero value is 0.
type Total struct {
	hi int64
	lo uint64
}

// TotalOf makes a Total of one amount.
func TotalOf(m Money) Total { return Total{int64(m) >> 63, uint64(m)} }

// totalOf returns the Total that is nearest to v.
func totalOf(v *big.Int) Total {
	if v.BitLen() > 127 {
		return most(int64(v.Sign()) >> 63)
	}
	return Total{new(big.Int).Rsh(v, 64).Int64(), new(big.Int).And(v, new(big.Int).SetUint64(math.MaxUint64)).Uint64()}
}

// most returns the largest Total for 0, and the smallest for -1.
func most(sign int64) Total { return Total{math.MaxInt64 ^ sign, ^uint64(sign)} }

func (t Total) int() *big.Int {
	v := new(big.Int).Lsh(big.NewInt(t.hi), 64)
	return v.Add(v, new(big.Int).SetUint64(t.lo))
}

// Add returns t + m.
func (t Total) Add(m Money) Total { return t.Plus(TotalOf(m)) }

// Plus returns t + u.
func (t Total) Plus(u Total) Total {
	lo, carry := bits.Add64(t.lo, u.lo, 0)
	hi := t.hi + u.hi + int64(carry)
	if (t.hi^hi)&(u.hi^hi) < 0 { // the sign of both is not that of the sum
		return most(t.hi >> 63)
	}
	return Total{hi, lo}
}

// Minus returns t - u.
func (t Total) Minus(u Total) Total { return t.Plus(Total{^u.hi, ^u.lo}).Plus(Total{lo: 1}) }

// Abs returns t without its sign.
func (t Total) Abs() Total {
	if t.hi < 0 {
		return Total{}.Minus(t)
	}
	return t
}

// MulRat returns t * part, rounded down to a whole pico-unit.
func (t Total) MulRat(part *big.Rat) Total {
	n := new(big.Int).Mul(t.int(), part.Num())
	return totalOf(n.Div(n, part.Denom()))
}

// IsZero reports whether t is 0.
func (t Total) IsZero() bool { return t == Total{} }

// Cmp returns -1, 0 or 1 as t is less than, equal to or more than u.
func (t Total) Cmp(u Total) int { return cmp.Or(cmp.Compare(t.hi, u.hi), cmp.Compare(t.lo, u.lo)) }

// Decimal128 returns t in pico-units as a big-endian two's complement, the form of DECIMAL(38,12) in
// Parquet.
func (t Total) Decimal128() (b [16]byte) {
	binary.BigEndian.PutUint64(b[:8], uint64(t.hi))
	binary.BigEndian.PutUint64(b[8:], t.lo)
	return b
}

// TotalFromDecimal128 returns the amount of which Fixed returned b.
func TotalFromDecimal128(b [16]byte) Total {
	return Total{int64(binary.BigEndian.Uint64(b[:8])), binary.BigEndian.Uint64(b[8:])}
}

// ParseTotal reads a decimal without rounding, see ParseMoney.
func ParseTotal(s string) (Total, error) {
	if m, ok := parsePlain(s); ok {
		return TotalOf(m), nil
	}
	bad := func() (Total, error) {
		return Total{}, fmt.Errorf("amount %q: want a decimal with at most %d digits after the point", s, picoDigits)
	}
	if len(s) == 0 || len(s) > 64 || strings.ContainsAny(s, "/_xXpPoObB") {
		return bad()
	}
	if i := strings.IndexAny(s, "eE"); i >= 0 && len(s)-i > 4 {
		return bad() // bounds the exponent, and so the work
	}
	r, ok := new(big.Rat).SetString(s)
	if !ok {
		return bad()
	}
	r.Mul(r, new(big.Rat).SetInt(pow10(picoDigits)))
	if !r.IsInt() {
		return bad()
	}
	t := totalOf(r.Num())
	if t.int().Cmp(r.Num()) != 0 {
		return t, fmt.Errorf("amount %q: %w", s, ErrMoneyRange)
	}
	return t, nil
}

// parsePlain reads the usual form, below a million units and without an exponent, 30 times
// as fast. It reports false for any other.
func parsePlain(s string) (Money, bool) {
	whole, frac, _ := strings.Cut(s, ".")
	if len(whole) == 0 || len(whole) > 6 || len(frac) > picoDigits || len(frac) == 0 && len(s) > len(whole) {
		return 0, false
	}
	n := int64(0)
	for _, part := range [...]string{whole, frac} {
		for i := range len(part) {
			if part[i] < '0' || part[i] > '9' {
				return 0, false
			}
			n = n*10 + int64(part[i]-'0')
		}
	}
	for range picoDigits - len(frac) {
		n *= 10
	}
	return Money(n), true
}

// String prints like Money.String.
func (t Total) String() string {
	if m := Money(t.lo); TotalOf(m) == t {
		return m.String()
	}
	q, r := new(big.Int).QuoRem(new(big.Int).Abs(t.int()), pow10(picoDigits), new(big.Int))
	frac := fmt.Sprintf("%012d", r)
	frac = frac[:2] + strings.TrimRight(frac[2:], "0")
	sign := ""
	if t.hi < 0 {
		sign = "-"
	}
	return sign + q.String() + "." + frac
}

// MarshalText makes Total a decimal string in JSON and YAML.
func (t Total) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText reads what MarshalText writes.
func (t *Total) UnmarshalText(b []byte) error {
	v, err := ParseTotal(string(b))
	if err == nil {
		*t = v
	}
	return err
}

func pow10(n int64) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(n), nil) }
