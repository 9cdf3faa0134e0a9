package bulkhead_test

import (
	"errors"
	"math"
	"math/big"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"pgregory.net/rapid"
)

func TestMoneyParsesAndFormatsExactly(t *testing.T) {
	for _, c := range []struct {
		text  string
		value bulkhead.Money
		want  string
	}{
		{"25.00", 25e12, "25.00"},
		{"0.000000546875", 546875, "0.000000546875"},
		{"5.46875e-07", 546875, "0.000000546875"},
		{"1e-12", 1, "0.000000000001"},
		{"0", 0, "0.00"},
		{"-1.5", -15e11, "-1.50"},
		{"9223372.036854775807", math.MaxInt64, "9223372.036854775807"},
	} {
		m, err := bulkhead.ParseMoney(c.text)
		if err != nil || m != c.value || m.String() != c.want {
			t.Errorf("ParseMoney(%q) = %d %q, %v; want %d %q", c.text, m, m.String(), err, c.value, c.want)
		}
	}
	for _, bad := range []string{"", "x", "1/3", "1e-13", "0x10", "1_000", "1e999999", "NaN", "Inf", "0.0000000000001"} {
		if m, err := bulkhead.ParseMoney(bad); err == nil {
			t.Errorf("ParseMoney(%q) = %s, want an error", bad, m)
		}
	}
	if _, err := bulkhead.ParseMoney("9223372.036854775808"); !errors.Is(err, bulkhead.ErrMoneyRange) {
		t.Errorf("one above the largest amount: %v, want ErrMoneyRange", err)
	}
}

// The 64-bit Money type has fast paths for parsing and formatting. They must give the same results as the
// general code of Total, the 128-bit type for sums of money.
func TestMoneyParsesAndFormatsLikeThe128BitTotalType(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := bulkhead.Money(rapid.Int64().Draw(t, "pico"))
		if got, want := m.String(), bulkhead.TotalOf(m).String(); got != want {
			t.Fatalf("Money prints %q, Total %q", got, want)
		}
		back, err := bulkhead.ParseMoney(m.String())
		if err != nil || back != m {
			t.Fatalf("%q reads as %d, %v; want %d", m.String(), back, err, m)
		}
	})
}

func TestMoneyArithmeticSaturatesInsteadOfOverflowing(t *testing.T) {
	if got := bulkhead.Money(1e9).Times(1e12); got != math.MaxInt64 {
		t.Errorf("Times overflows to %d", got)
	}
	if got := bulkhead.Money(math.MaxInt64).Plus(1); got != math.MaxInt64 {
		t.Errorf("Plus overflows to %d", got)
	}
	if got := bulkhead.Money(5).Times(-1); got != 0 {
		t.Errorf("a negative count costs %d", got)
	}
	total := bulkhead.TotalOf(math.MaxInt64).Add(math.MaxInt64)
	if got := total.String(); got != "18446744.073709551614" {
		t.Errorf("sum of two largest amounts = %s", got)
	}
}

func TestMoneyTotalArithmeticMatchesBigIntAndSaturatesOnOverflow(t *testing.T) {
	most := new(big.Int).Sub(new(big.Int).Lsh(big.NewInt(1), 127), big.NewInt(1))
	least := new(big.Int).Not(most)
	draw := func(t *rapid.T, name string) (bulkhead.Total, *big.Int) {
		b := [16]byte(rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(t, name))
		for i := range rapid.IntRange(0, 16).Draw(t, name+" is short") { // also small values, of both signs
			b[i] = byte(int8(b[15]) >> 7)
		}
		v := new(big.Int).SetBytes(b[:])
		if b[0] >= 1<<7 {
			v.Sub(v, new(big.Int).Lsh(big.NewInt(1), 128))
		}
		return bulkhead.TotalFromDecimal128(b), v
	}
	check := func(t *rapid.T, what string, got bulkhead.Total, want *big.Int) {
		if want.Cmp(most) > 0 {
			want = most
		} else if want.Cmp(least) < 0 {
			want = least
		}
		pico, ok := new(big.Rat).SetString(got.String())
		if back, err := bulkhead.ParseTotal(got.String()); !ok || err != nil || back != got || bulkhead.TotalFromDecimal128(got.Decimal128()) != got {
			t.Fatalf("%s = %s, which reads as %s, %v", what, got, back, err)
		}
		if pico.Mul(pico, big.NewRat(1e12, 1)); pico.Cmp(new(big.Rat).SetInt(want)) != 0 {
			t.Fatalf("%s = %s, want %s pico", what, got, want)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		a, x := draw(t, "a")
		b, y := draw(t, "b")
		check(t, "a", a, x)
		check(t, "a + b", a.Plus(b), new(big.Int).Add(x, y))
		if x.Cmp(least) > 0 && y.Cmp(least) > 0 { // negating the smallest Total saturates, which is off by one
			check(t, "|a|", a.Abs(), new(big.Int).Abs(x))
			check(t, "b + (0 - a)", b.Plus(bulkhead.Total{}.Minus(a)), new(big.Int).Sub(y, x))
		}
		check(t, "a * 2/3", a.MulRat(big.NewRat(2, 3)), new(big.Int).Div(new(big.Int).Mul(x, big.NewInt(2)), big.NewInt(3)))
		if a.Cmp(b) != x.Cmp(y) || a.IsZero() != (x.Sign() == 0) {
			t.Fatalf("%s against %s: %d", a, b, a.Cmp(b))
		}
	})
	if _, err := bulkhead.ParseTotal("170141183460469231731687303.715884105728"); !errors.Is(err, bulkhead.ErrMoneyRange) {
		t.Errorf("one above the largest total: %v, want ErrMoneyRange", err)
	}
}

func TestInvalidObjectAndModelNamesAreRejected(t *testing.T) {
	for name, want := range map[string]bool{
		"acme": true, "a": true, "a-1": true, "": false, "-a": false, "a-": false, "A": false, "a_b": false,
		"..": false, "аcme": false, "a\u200b": false, "a/b": false,
	} {
		if bulkhead.ValidName(name) != want {
			t.Errorf("ValidName(%q) = %v", name, !want)
		}
	}
	for name, want := range map[string]bool{
		"gpt-4o-mini": true, "meta-llama/Llama-3.1-8B:free": true, "Local LLM": true, "通义千问 2.5": true, strings.Repeat("m", 128): true,
		"": false, " a": false, "a ": false, "a\"b": false, "a\\b": false, "a\x00": false, "<x>": false, "a\u200b": false, "a\u202e": false,
		"a\xff": false, "a\ufffd": false, strings.Repeat("m", 129): false,
	} {
		if bulkhead.ValidModel(name) != want {
			t.Errorf("ValidModel(%q) = %v", name, !want)
		}
	}
}
