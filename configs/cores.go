package configs

import (
	"fmt"
	"strconv"
	"strings"
)

// Cores is an amount of CPU in thousandths of a core. Its text form is a number of cores, such as
// "8", "7.5" or "0.25".
type Cores int64

const maxMillicores Cores = 100_000_000

// UnmarshalText parses a number of cores with at most three decimal places.
func (c *Cores) UnmarshalText(b []byte) error {
	whole, fraction, hasPoint := strings.Cut(string(b), ".")
	isNumber := func(s string, maxDigits int) bool {
		return s != "" && len(s) <= maxDigits && strings.Trim(s, "0123456789") == ""
	}
	if !isNumber(whole, 6) || (hasPoint && !isNumber(fraction, 3)) {
		return fmt.Errorf("%.40q is not a number of cores such as 8 or 7.5", b)
	}
	n, err := strconv.ParseInt(whole+(fraction + "000")[:3], 10, 64)
	if err != nil {
		return fmt.Errorf("parse number of cores: %w", err)
	}
	*c = Cores(n)
	return nil
}

// MarshalText implements encoding.TextMarshaler using String.
func (c Cores) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// String returns the shortest exact text form, such as "7.5".
func (c Cores) String() string {
	s := fmt.Sprintf("%d.%03d", int64(c)/1000, int64(c)%1000)
	return strings.TrimSuffix(strings.TrimRight(s, "0"), ".")
}
