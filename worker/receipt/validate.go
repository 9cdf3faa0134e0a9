package receipt

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
)

// Maximum lengths of a receipt's strings, in bytes.
const (
	maxNameLen            = 63  // maximum length of a project, environment, account, provider, endpoint or key ID
	maxErrorCodeLen       = 48  // maximum length of an error code
	maxCurrencyLen        = 16  // maximum length of a currency name
	maxModelLen           = 128 // maximum length of a model name
	maxTextLen            = 256 // maximum length of free text, such as a key owner, user or feature tag
	maxPriceBookLen       = 155 // maximum length of TENANT/NAME@GENERATION#N
	maxUsageIntervalIDLen = 200 // maximum length of the ID of a slice usage interval
)

// maxUnixMillis is the last millisecond of the year 9999, in Unix milliseconds.
const maxUnixMillis = 253402300799999

// maxAttempt is the highest valid attempt number.
const maxAttempt = 1000

// ErrInvalid is returned for a receipt with a value that is out of range or inconsistent.
var ErrInvalid = errors.New("invalid receipt")

// Validate checks the values of r and returns an error that wraps ErrInvalid. The encoding of a valid
// receipt fits into MaxReceipt, and its strings are valid UTF-8 without control characters.
func (r *Receipt) Validate() error {
	if err := r.validateIdentity(); err != nil {
		return err
	}
	if err := r.validateStrings(); err != nil {
		return err
	}
	if err := r.validateSliceUsage(); err != nil {
		return err
	}
	return r.validateAmounts()
}

func (r *Receipt) validateIdentity() error {
	switch {
	case !bulkhead.ValidName(string(r.Tenant)):
		return invalidFieldError("tenant", r.Tenant)
	case r.Seq == 0:
		return invalidFieldError("seq", r.Seq)
	case r.Epoch == 0:
		return invalidFieldError("epoch", r.Epoch)
	case len(r.Request) != 36 || r.Request[:4] != "req_" || !isLowerHex(string(r.Request[4:])):
		return invalidFieldError("request_id", r.Request)
	case r.Attempt < 0 || r.Attempt > maxAttempt:
		return invalidFieldError("attempt", r.Attempt)
	case !r.Outcome.Valid():
		return invalidFieldError("outcome", r.Outcome)
	case r.Status < 100 || r.Status > 599:
		return invalidFieldError("status", r.Status)
	case r.StartedAt < 0 || r.StartedAt > maxUnixMillis:
		return invalidFieldError("started_at", r.StartedAt)
	case r.SettledAt < 0 || r.SettledAt > maxUnixMillis:
		return invalidFieldError("settled_at", r.SettledAt)
	case !validDay(r.Day):
		return invalidFieldError("day", r.Day)
	case len(r.Salt) != 32 || !isLowerHex(r.Salt):
		return invalidFieldError("salt", r.Salt)
	}
	for _, hash := range [...]string{r.RequestHash, r.ResponseHash} {
		if hash != "" && (len(hash) != 2*sha256.Size || !isLowerHex(hash)) {
			return invalidFieldError("hash of a body", hash)
		}
	}
	return nil
}

func (r *Receipt) validateStrings() error {
	for _, t := range [...]struct {
		name, value string
		max         int
	}{
		{"code", r.Code, maxErrorCodeLen}, {"project", r.Project, maxNameLen}, {"env", r.Env, maxNameLen},
		{"service_account", r.Account, maxNameLen}, {"key_id", string(r.Key), maxNameLen},
		{"endpoint", r.Endpoint, maxNameLen}, {"provider", r.Provider, maxNameLen}, {"currency", r.Currency, maxCurrencyLen},
		{"price_book", r.PriceBook, maxPriceBookLen}, {"model", r.Model, maxModelLen}, {"upstream_model", r.UpstreamModel, maxModelLen},
		{"key_owner", r.KeyOwner, maxTextLen}, {"user", r.User, maxTextLen}, {"feature", r.Feature, maxTextLen},
		{"found", r.Masked, maxTextLen}, {"instructions", r.Instructions, maxTextLen},
		{"claim", r.Claim, maxNameLen}, {"interval", r.Interval, maxUsageIntervalIDLen}, {"profile", r.Profile, maxNameLen},
	} {
		if len(t.value) > t.max || !isPlainText(t.value) {
			return invalidFieldError(t.name, t.value)
		}
	}
	return nil
}

// validateSliceUsage checks that r has either the fields of a request or those of billed slice time, but not
// both. MaxReceipt relies on this.
func (r *Receipt) validateSliceUsage() error {
	isSliceUsage := r.HeldMS > 0
	switch {
	case r.HeldMS < 0 || isSliceUsage != (r.Claim != "") || isSliceUsage != (r.Interval != "") || isSliceUsage != (r.Profile != ""):
		return invalidFieldError("held_ms", r.HeldMS)
	case isSliceUsage && (r.Final || r.Code+r.KeyOwner+r.User+r.Feature+r.RequestHash+r.ResponseHash != ""):
		return invalidFieldError("request fields in a slice usage receipt", r.HeldMS)
	}
	return nil
}

func (r *Receipt) validateAmounts() error {
	switch {
	case !r.Usage.Valid():
		return invalidFieldError("usage", r.Usage)
	case r.Cost < 0:
		return invalidFieldError("cost", r.Cost)
	case r.Cost != 0 && (r.Unknown || r.Unpriced):
		return invalidFieldError("cost of an unknown or unpriced attempt", r.Cost)
	case r.UpperBound < 0, r.UpperBound != 0 && !r.Unknown:
		return invalidFieldError("upper_bound", r.UpperBound)
	case r.LatencyMS < 0:
		return invalidFieldError("latency_ms", r.LatencyMS)
	case r.QueueMS < 0:
		return invalidFieldError("queue_ms", r.QueueMS)
	case r.FirstMS < 0:
		return invalidFieldError("first_ms", r.FirstMS)
	case r.Clamped < 0:
		return invalidFieldError("clamped", r.Clamped)
	}
	return nil
}

// Sanitize repairs the strings that clients and providers control, so that they cannot make a receipt invalid and
// thereby prevent it from being recorded. It replaces invalid UTF-8, control characters and invisible characters with
// U+FFFD, and truncates long strings at a character boundary.
func (r *Receipt) Sanitize() {
	sanitizeString(&r.Model, maxModelLen)
	sanitizeString(&r.UpstreamModel, maxModelLen)
	sanitizeString(&r.KeyOwner, maxTextLen)
	sanitizeString(&r.User, maxTextLen)
	sanitizeString(&r.Feature, maxTextLen)
	sanitizeString(&r.Masked, maxTextLen)
	sanitizeString(&r.Instructions, maxTextLen)
	sanitizeString(&r.Code, maxErrorCodeLen)
	sanitizeString(&r.Endpoint, maxNameLen)
}

// sanitizeString applies Receipt.Sanitize to *s, which may be at most maxLen bytes long.
func sanitizeString(s *string, maxLen int) {
	if len(*s) <= maxLen && isPlainText(*s) && !strings.ContainsFunc(*s, isInvisible) {
		return
	}
	v := strings.Map(func(c rune) rune { // strings.Map passes each invalid byte as U+FFFD
		if isControl(c) || isInvisible(c) {
			return utf8.RuneError
		}
		return c
	}, *s)
	if len(v) > maxLen {
		v = v[:maxLen]
		for !utf8.ValidString(v) { // remove the partial character at the end
			v = v[:len(v)-1]
		}
	}
	*s = v
}

// isControl reports whether c is a control character or a line or paragraph separator. Such
// characters could manipulate a terminal or split a log line.
func isControl(c rune) bool {
	return unicode.IsControl(c) || c == '\u2028' || c == '\u2029'
}

// isInvisible reports whether c has no width or changes the direction of the text.
func isInvisible(c rune) bool {
	zeroWidth := c >= 0x200b && c <= 0x200f
	bidiOverride := c >= 0x202a && c <= 0x202e
	formatting := c >= 0x2060 && c <= 0x206f
	return zeroWidth || bidiOverride || formatting || c == 0xfeff
}

// isPlainText reports whether s is valid UTF-8 without control characters.
func isPlainText(s string) bool {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c >= 0x7f { // leave the fast path for printable ASCII
			return utf8.ValidString(s[i:]) && !strings.ContainsFunc(s[i:], isControl)
		}
	}
	return true
}

func isLowerHex(s string) bool {
	for i := range len(s) {
		isHexLetter := s[i] >= 'a' && s[i] <= 'f'
		if !isDigit(s[i]) && !isHexLetter {
			return false
		}
	}
	return true
}

// validDay reports whether s has the form YYYY-MM-DD with a month up to 12 and a day up to 31.
func validDay(s string) bool {
	if len(s) != 10 || s[4] != '-' || s[7] != '-' {
		return false
	}
	number := func(from, to int) (n int) {
		for _, c := range []byte(s[from:to]) {
			if c < '0' || c > '9' {
				return -1
			}
			n = n*10 + int(c-'0')
		}
		return n
	}
	month, day := number(5, 7), number(8, 10)
	return number(0, 4) >= 0 && month >= 1 && month <= 12 && day >= 1 && day <= 31
}

func invalidFieldError(field string, value any) error {
	return fmt.Errorf("%w: %s %.80q", ErrInvalid, field, fmt.Sprint(value))
}
