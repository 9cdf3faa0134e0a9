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

// Money is the amount of one line item in pico-units (1e-12 of the currency unit), because real
// token prices need twelve decimals (5.46875e-07). Its range ends at about 9.2 million currency
// units; use Total for sums.
type Money int64

const (
	moneyDecimalPlaces   = 12                // number of decimal places of Money
	picosPerCurrencyUnit = 1_000_000_000_000 // pico-units per currency unit
)

// ErrMoneyRange is returned when an amount does not fit in its type.
var ErrMoneyRange = errors.New("amount out of range")

// ParseMoney parses a decimal such as "25.00", "0.000000546875" or "1e-6". It never rounds: more
// than twelve decimal places are an error. It returns ErrMoneyRange if the amount is too large.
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

// String formats m exactly as a decimal with at least two decimal places and no further trailing
// zeros, such as "0.50" or "0.000000546875".
func (m Money) String() string { return string(m.Append(nil)) }

// Append appends the result of String to dst.
func (m Money) Append(dst []byte) []byte {
	n := uint64(m)
	if m < 0 {
		dst, n = append(dst, '-'), -n
	}
	dst = strconv.AppendUint(dst, n/picosPerCurrencyUnit, 10)
	frac := strconv.AppendUint(nil, n%picosPerCurrencyUnit+picosPerCurrencyUnit, 10) // the added 1 preserves leading zeros
	end := len(frac)
	for end > 3 && frac[end-1] == '0' {
		end--
	}
	dst = append(dst, '.')
	return append(dst, frac[1:end]...)
}

// MarshalText encodes m as a decimal string, so that JSON and YAML never treat it as a float.
func (m Money) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// UnmarshalText parses a decimal string as ParseMoney does.
func (m *Money) UnmarshalText(b []byte) error {
	v, err := ParseMoney(string(b))
	if err == nil {
		*m = v
	}
	return err
}

// Times returns the price m multiplied by the count n, or 0 if either is not positive. It
// saturates instead of overflowing, so that an absurd count exceeds every budget.
func (m Money) Times(n int64) Money {
	if m <= 0 || n <= 0 {
		return 0
	}
	if int64(m) > math.MaxInt64/n {
		return math.MaxInt64
	}
	return m * Money(n)
}

// Plus returns m + n, saturating at the largest Money.
func (m Money) Plus(n Money) Money {
	if n > 0 && m > math.MaxInt64-n {
		return math.MaxInt64
	}
	return m + n
}

// Total is a sum of Money, stored as a signed 128-bit integer. Arithmetic saturates at about
// 1.7e26 currency units. The zero value is 0.
type Total struct {
	hi int64
	lo uint64
}

// TotalOf converts m to a Total.
func TotalOf(m Money) Total { return Total{int64(m) >> 63, uint64(m)} }

// totalFromBigInt converts a number of pico-units to a Total, saturating if it is out of range.
func totalFromBigInt(v *big.Int) Total {
	if v.BitLen() > 127 {
		return saturatedTotal(int64(v.Sign()) >> 63)
	}
	return Total{new(big.Int).Rsh(v, 64).Int64(), new(big.Int).And(v, new(big.Int).SetUint64(math.MaxUint64)).Uint64()}
}

// saturatedTotal returns the largest Total if sign is 0, and the smallest if sign is -1.
func saturatedTotal(sign int64) Total { return Total{math.MaxInt64 ^ sign, ^uint64(sign)} }

// bigInt returns t in pico-units.
func (t Total) bigInt() *big.Int {
	v := new(big.Int).Lsh(big.NewInt(t.hi), 64)
	return v.Add(v, new(big.Int).SetUint64(t.lo))
}

// Add returns t + m.
func (t Total) Add(m Money) Total { return t.Plus(TotalOf(m)) }

// Plus returns t + u.
func (t Total) Plus(u Total) Total {
	lo, carry := bits.Add64(t.lo, u.lo, 0)
	hi := t.hi + u.hi + int64(carry)
	if (t.hi^hi)&(u.hi^hi) < 0 { // overflow: both operands have the same sign and the sum has the other
		return saturatedTotal(t.hi >> 63)
	}
	return Total{hi, lo}
}

// Minus returns t - u.
func (t Total) Minus(u Total) Total { return t.Plus(Total{^u.hi, ^u.lo}).Plus(Total{lo: 1}) }

// Abs returns the absolute value of t.
func (t Total) Abs() Total {
	if t.hi < 0 {
		return Total{}.Minus(t)
	}
	return t
}

// MulRat returns t * part, rounded down to a pico-unit.
func (t Total) MulRat(part *big.Rat) Total {
	n := new(big.Int).Mul(t.bigInt(), part.Num())
	return totalFromBigInt(n.Div(n, part.Denom()))
}

// IsZero reports whether t is 0.
func (t Total) IsZero() bool { return t == Total{} }

// Cmp returns -1, 0 or 1 if t is less than, equal to or greater than u.
func (t Total) Cmp(u Total) int { return cmp.Or(cmp.Compare(t.hi, u.hi), cmp.Compare(t.lo, u.lo)) }

// Decimal128 returns t in pico-units as a big-endian two's complement integer, which is Parquet's
// encoding of DECIMAL(38,12).
func (t Total) Decimal128() (b [16]byte) {
	binary.BigEndian.PutUint64(b[:8], uint64(t.hi))
	binary.BigEndian.PutUint64(b[8:], t.lo)
	return b
}

// TotalFromDecimal128 is the inverse of Total.Decimal128.
func TotalFromDecimal128(b [16]byte) Total {
	return Total{int64(binary.BigEndian.Uint64(b[:8])), binary.BigEndian.Uint64(b[8:])}
}

// ParseTotal is like ParseMoney, but returns a Total.
func ParseTotal(s string) (Total, error) {
	if m, ok := parseSimpleDecimal(s); ok {
		return TotalOf(m), nil
	}
	bad := func() (Total, error) {
		return Total{}, fmt.Errorf("amount %q: want a decimal with at most %d digits after the point", s, moneyDecimalPlaces)
	}
	if len(s) == 0 || len(s) > 64 || strings.ContainsAny(s, "/_xXpPoObB") {
		return bad()
	}
	if i := strings.IndexAny(s, "eE"); i >= 0 && len(s)-i > 4 {
		return bad() // a huge exponent would make the computation expensive
	}
	r, ok := new(big.Rat).SetString(s)
	if !ok {
		return bad()
	}
	r.Mul(r, new(big.Rat).SetInt(pow10(moneyDecimalPlaces)))
	if !r.IsInt() {
		return bad()
	}
	t := totalFromBigInt(r.Num())
	if t.bigInt().Cmp(r.Num()) != 0 {
		return t, fmt.Errorf("amount %q: %w", s, ErrMoneyRange)
	}
	return t, nil
}

// parseSimpleDecimal is the fast path of ParseTotal (30 times faster) for amounts below one million that
// have no sign or exponent. It returns false for any other input.
func parseSimpleDecimal(s string) (Money, bool) {
	whole, frac, _ := strings.Cut(s, ".")
	endsWithPoint := len(frac) == 0 && len(s) > len(whole)
	if len(whole) == 0 || len(whole) > 6 || len(frac) > moneyDecimalPlaces || endsWithPoint {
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
	for range moneyDecimalPlaces - len(frac) {
		n *= 10
	}
	return Money(n), true
}

// String formats t as Money.String does.
func (t Total) String() string {
	if m := Money(t.lo); TotalOf(m) == t {
		return m.String()
	}
	q, r := new(big.Int).QuoRem(new(big.Int).Abs(t.bigInt()), pow10(moneyDecimalPlaces), new(big.Int))
	frac := fmt.Sprintf("%012d", r)
	frac = frac[:2] + strings.TrimRight(frac[2:], "0")
	sign := ""
	if t.hi < 0 {
		sign = "-"
	}
	return sign + q.String() + "." + frac
}

// MarshalText encodes t as a decimal string, so that JSON and YAML never treat it as a float.
func (t Total) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText parses a decimal string as ParseTotal does.
func (t *Total) UnmarshalText(b []byte) error {
	v, err := ParseTotal(string(b))
	if err == nil {
		*t = v
	}
	return err
}

func pow10(n int64) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(n), nil) }
