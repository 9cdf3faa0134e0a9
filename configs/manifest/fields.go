package manifest

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// maxCostCenterOrServiceNameLength is the maximum length of a cost center or service name, in characters.
const maxCostCenterOrServiceNameLength = 64

// tooManyMessage returns the message for a list or map with more than limit elements. noun names them in the plural.
func tooManyMessage(count, limit int, noun string) string {
	return fmt.Sprintf("has %d %s; at most %d are allowed", count, noun, limit)
}

// checkText validates human-readable text. It rejects control, zero-width and direction characters
// and unnormalized Unicode, all of which could make one name look like another.
func (c *objectChecker) checkText(field, s string, runes int) {
	if !utf8.ValidString(s) || utf8.RuneCountInString(s) > runes {
		c.addProblem(field, fmt.Sprintf("must have at most %d characters", runes))
		return
	}
	for _, r := range s {
		if !unicode.IsPrint(r) {
			c.addProblem(field, fmt.Sprintf("contains the unprintable character %U; remove it", r))
			return
		}
	}
	if !norm.NFC.IsNormalString(s) {
		c.addProblem(field, "must be in Unicode normalization form C (NFC)")
	}
}

func (c *objectChecker) checkCostCenter(field, s string) {
	if s == "" {
		c.addProblem(field, "is missing; specify the cost center that pays")
	}
	c.checkText(field, s, maxCostCenterOrServiceNameLength)
}

func (c *objectChecker) checkEmail(field, s string) {
	switch {
	case s == "":
		c.addProblem(field, "is missing; specify the email address of the responsible person")
	case !ValidOwner(s):
		c.addProblem(field, fmt.Sprintf("%.80q is not a valid email address", s))
	}
}

// Character sets for validating names.
const (
	letters       = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	alphanumerics = letters + "0123456789"
)

// ValidOwner reports whether s looks like an email address. It accepts the common syntax only,
// which is narrower than RFC 5321.
func ValidOwner(s string) bool {
	local, domain, ok := strings.Cut(s, "@")
	validPart := func(part, punctuation string) bool {
		return containsOnly(part, alphanumerics+punctuation) && !containsOnly(part, punctuation)
	}
	return ok && len(s) <= 254 && validPart(local, ".-_+%'") && validPart(domain, ".-")
}

// containsOnly reports whether every character of s is in chars.
func containsOnly(s, chars string) bool { return strings.Trim(s, chars) == "" }

// validSHA256 reports whether s is a SHA-256 digest in lowercase hex.
func validSHA256(s string) bool { return len(s) == 64 && containsOnly(s, "0123456789abcdef") }

// validTimeZoneName reports whether s has the syntax of an IANA time zone name: parts that start with a
// letter, joined by slashes. It does not consult the machine's zone database.
func validTimeZoneName(s string) bool {
	if len(s) > 64 || s == "Local" {
		return false
	}
	for part := range strings.SplitSeq(s, "/") {
		if part == "" || !containsOnly(part[:1], letters) || !containsOnly(part, alphanumerics+"_+-") {
			return false
		}
	}
	return true
}

// checkOptionalDuration validates a duration unless it is empty.
func (c *objectChecker) checkOptionalDuration(field, s string, minValue, maxValue time.Duration) {
	if s != "" {
		c.checkDuration(field, s, minValue, maxValue)
	}
}

func (c *objectChecker) checkDuration(field, s string, minValue, maxValue time.Duration) {
	d, err := time.ParseDuration(s)
	if err != nil {
		c.addProblem(field, fmt.Sprintf(`%.40q is not a duration such as "30s" or "5m"`, s))
		return
	}
	if d < minValue || d > maxValue {
		c.addProblem(field, fmt.Sprintf("must be between %s and %s", minValue, maxValue))
	}
}

// ParseSize parses a number of bytes such as 512, 64KiB, 32MiB, 1GiB or 2TiB. Units such as "MB"
// are rejected, because they are ambiguous.
func ParseSize(s string) (int64, error) {
	text, shift := s, 0
	for unit, bits := range map[string]int{"KiB": 10, "MiB": 20, "GiB": 30, "TiB": 40} {
		if number, ok := strings.CutSuffix(s, unit); ok {
			text, shift = strings.TrimSpace(number), bits
			break
		}
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 || n > math.MaxInt64>>shift || text[0] == '+' {
		return 0, fmt.Errorf("%.40q is not a size such as 64KiB, 32MiB or 1GiB", s)
	}
	return n << shift, nil
}

func (c *objectChecker) checkSize(field, s string, minValue, maxValue int64) {
	n, err := ParseSize(s)
	if err != nil {
		c.addProblem(field, err.Error())
		return
	}
	if n < minValue || n > maxValue {
		c.addProblem(field, fmt.Sprintf("must be between %d and %d bytes", minValue, maxValue))
	}
}
