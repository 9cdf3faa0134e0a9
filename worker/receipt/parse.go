package receipt

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
)

// MaxReceipt is the maximum size in bytes of the canonical encoding of a valid receipt.
const MaxReceipt = 5552

// ErrNotCanonical is returned for input that differs from the output of AppendJSON, for example in
// member order, white space, unknown or repeated members, escapes or number formats.
var ErrNotCanonical = errors.New("receipt is not canonical")

// Parse decodes a canonical receipt. It checks only the encoding; use Receipt.Validate to check the
// values. If it succeeds, AppendJSON of the result reproduces raw exactly.
func Parse(raw []byte) (Receipt, error) {
	if len(raw) > MaxReceipt {
		return Receipt{}, fmt.Errorf("%w: %d bytes", ErrNotCanonical, len(raw))
	}
	p := parser{input: string(raw)}
	r := p.receipt()
	if p.failed || p.pos != len(raw) {
		return Receipt{}, fmt.Errorf("%w: at byte %d", ErrNotCanonical, p.pos)
	}
	var scratch [1024]byte
	if !bytes.Equal(r.AppendJSON(scratch[:0]), raw) {
		return Receipt{}, fmt.Errorf("%w: it differs from its re-encoding", ErrNotCanonical)
	}
	return r, nil
}

// parser decodes the members of a receipt in their canonical order. After a failure it consumes no
// more input. It accepts some non-canonical input, which Parse detects by re-encoding the result.
// Methods with a prefix parameter first consume that literal, which is usually the member's name.
type parser struct {
	input  string
	pos    int
	failed bool
}

func (p *parser) receipt() (r Receipt) {
	p.expect("{")
	r.Tenant = bulkhead.TenantID(p.string(`"tenant":`))
	r.Seq = p.uint(`,"seq":`)
	r.Epoch = bulkhead.Epoch(p.uint(`,"epoch":`))
	r.Request = bulkhead.RequestID(p.string(`,"request_id":`))
	r.Attempt = int(p.int(`,"attempt":`))
	r.Final = p.bool(`,"final":`)
	r.Outcome = bulkhead.Outcome(p.string(`,"outcome":`))
	r.Unknown = p.optionalBool(`,"unknown":`)
	r.Code = p.optionalString(`,"code":`)
	r.Status = int(p.int(`,"status":`))

	r.StartedAt = p.int(`,"started_at":`)
	r.SettledAt = p.int(`,"settled_at":`)
	r.Day = p.string(`,"day":`)

	r.Project = p.string(`,"project":`)
	r.Env = p.string(`,"env":`)
	r.Account = p.string(`,"service_account":`)
	r.Key = bulkhead.KeyID(p.string(`,"key_id":`))
	r.KeyOwner = p.string(`,"key_owner":`)
	r.User = p.optionalString(`,"user":`)
	r.Feature = p.optionalString(`,"feature":`)

	r.Endpoint = p.string(`,"endpoint":`)
	r.Model = p.string(`,"model":`)
	r.Provider = p.optionalString(`,"provider":`)
	r.UpstreamModel = p.optionalString(`,"upstream_model":`)

	r.Usage = p.usage(`,"usage":{`)
	r.Estimated = p.optionalBool(`,"estimated":`)
	r.Suspect = p.optionalBool(`,"suspect":`)
	r.Cost = p.money(`,"cost":`)
	r.Unpriced = p.optionalBool(`,"unpriced":`)
	if p.accept(`,"upper_bound":`) {
		r.UpperBound = p.money("")
	}
	r.Currency = p.optionalString(`,"currency":`)
	r.PriceBook = p.optionalString(`,"price_book":`)

	r.LatencyMS = p.int(`,"latency_ms":`)
	r.QueueMS = p.int(`,"queue_ms":`)
	if p.accept(`,"first_ms":`) {
		r.FirstMS = p.int("")
	}
	r.Stream = p.optionalBool(`,"stream":`)
	if p.accept(`,"clamped":`) {
		r.Clamped = p.int("")
	}
	r.Claim = p.optionalString(`,"claim":`)
	r.Interval = p.optionalString(`,"interval":`)
	if p.accept(`,"held_ms":`) {
		r.HeldMS = p.int("")
	}
	r.Profile = p.optionalString(`,"profile":`)
	r.Masked = p.optionalString(`,"found":`)
	r.Instructions = p.optionalString(`,"instructions":`)
	r.RequestHash = p.optionalString(`,"request_hash":`)
	r.ResponseHash = p.optionalString(`,"response_hash":`)
	r.Salt = p.string(`,"salt":`)
	p.expect("}")
	return r
}

// usage parses the token counts. Only the classes up to ClassReasoning are mandatory.
func (p *parser) usage(prefix string) (u bulkhead.Usage) {
	p.expect(prefix)
	separator := `"`
	for c := range bulkhead.Class(bulkhead.NumClasses) {
		if field := separator + c.Name() + `":`; c <= bulkhead.ClassReasoning {
			*u.Counter(c) = p.int(field)
		} else if p.accept(field) {
			*u.Counter(c) = p.int("")
		}
		separator = `,"`
	}
	p.expect("}")
	return u
}

func (p *parser) fail() { p.failed = true }

// accept consumes the literal lit if the input continues with it, and reports whether it did.
func (p *parser) accept(lit string) bool {
	if p.failed || !strings.HasPrefix(p.input[p.pos:], lit) {
		return false
	}
	p.pos += len(lit)
	return true
}

// expect consumes the literal lit, or fails.
func (p *parser) expect(lit string) {
	if !p.accept(lit) {
		p.fail()
	}
}

func (p *parser) bool(prefix string) bool {
	p.expect(prefix)
	if p.accept("true") {
		return true
	}
	p.expect("false")
	return false
}

// optionalBool parses a boolean member that is omitted if it is false.
func (p *parser) optionalBool(prefix string) bool {
	if !p.accept(prefix) {
		return false
	}
	p.expect("true")
	return !p.failed
}

// optionalString parses a string member that is omitted if it is empty.
func (p *parser) optionalString(prefix string) string {
	if !p.accept(prefix) {
		return ""
	}
	return p.string("")
}

// number consumes and returns a run of digits and minus signs.
func (p *parser) number() string {
	end := p.pos
	for end < len(p.input) && (p.input[end] == '-' || isDigit(p.input[end])) {
		end++
	}
	if p.failed || end == p.pos {
		p.fail()
		return ""
	}
	digits := p.input[p.pos:end]
	p.pos = end
	return digits
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

func (p *parser) uint(prefix string) uint64 {
	p.expect(prefix)
	v, err := strconv.ParseUint(p.number(), 10, 64)
	if err != nil {
		p.fail()
	}
	return v
}

func (p *parser) int(prefix string) int64 {
	p.expect(prefix)
	v, err := strconv.ParseInt(p.number(), 10, 64)
	if err != nil {
		p.fail()
	}
	return v
}

// money parses a quoted amount: digits, a decimal point and up to 12 fractional digits.
func (p *parser) money(prefix string) bulkhead.Money {
	p.expect(prefix)
	p.expect(`"`)
	whole := p.number()
	p.expect(".")
	frac := p.number()
	p.expect(`"`)
	negative := strings.HasPrefix(whole, "-")
	if p.failed || len(frac) > 12 {
		p.fail()
		return 0
	}
	digits := whole + frac + "000000000000"[len(frac):]
	v, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || negative != (v < 0) {
		p.fail()
	}
	return bulkhead.Money(v)
}

// string parses a JSON string.
func (p *parser) string(prefix string) string {
	p.expect(prefix)
	p.expect(`"`)
	if p.failed {
		return ""
	}
	for end := p.pos; end < len(p.input); end++ {
		switch p.input[end] {
		case '"': // fast path: the string has no escapes
			v := p.input[p.pos:end]
			p.pos = end + 1
			return v
		case '\\':
			return p.escapedString()
		}
	}
	p.fail()
	return ""
}

// escapedString parses the rest of a JSON string that contains escape sequences.
func (p *parser) escapedString() string {
	var b []byte
	for i := p.pos; i < len(p.input); {
		switch c := p.input[i]; c {
		case '"':
			p.pos = i + 1
			return string(b)
		case '\\':
			r, n := unescape(p.input[i+1:])
			if n == 0 {
				p.fail()
				return ""
			}
			b = utf8.AppendRune(b, r)
			i += 1 + n
		default:
			b = append(b, c)
			i++
		}
	}
	p.fail()
	return ""
}

// unescape decodes the escape sequence at the start of s, which follows a backslash. It returns the
// character and the number of bytes consumed, or 0 bytes if the sequence is invalid.
func unescape(s string) (r rune, n int) {
	if s == "" {
		return 0, 0
	}
	switch s[0] {
	case '"', '\\':
		return rune(s[0]), 1
	case 'b':
		return '\b', 1
	case 'f':
		return '\f', 1
	case 'n':
		return '\n', 1
	case 'r':
		return '\r', 1
	case 't':
		return '\t', 1
	case 'u':
		if len(s) < 5 {
			return 0, 0
		}
		v, err := strconv.ParseUint(s[1:5], 16, 16)
		if err != nil {
			return 0, 0
		}
		return rune(v), 5
	}
	return 0, 0
}
