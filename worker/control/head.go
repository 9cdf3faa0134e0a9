package control

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
)

// The headers of a request between gateway and worker. The gateway strips every
// x-bulkhead-* header that a client sent but the two tags, so a worker may
// believe HeaderRequest and HeaderRetried.
const (
	HeaderRequest = "X-Bulkhead-Request"
	HeaderClient  = "X-Bulkhead-Client"  // Head.Client; a header of its own, because workers of older builds refuse other forms of HeaderRequest
	HeaderRetried = "X-Bulkhead-Retried" // in place of HeaderRequest when Head.Retried is set; as long as that name
	HeaderFeature = "X-Bulkhead-Feature"
	HeaderUser    = "X-Bulkhead-User"
)

// RequestMeta is what the gateway found out about a request.
type RequestMeta struct {
	Request bulkhead.RequestID
	Key     bulkhead.KeyID // of a key, or of the Person
	Rev     uint64         // the worker must have applied at least this policy before it decides
	User    *User          // nil: Key is in the policy
	Client  netip.Addr     // address that the request came from; zero = unknown
	Retried bool           // the gateway has sent the request before, and lost the connection before an answer
}

// User is a person who used no key but a token of an identity provider. The
// gateway has checked it; where its requests are booked comes from the node's
// configuration.
type User struct {
	Project   string
	Env       string
	Account   string
	Owner     string // e-mail address; where the token has none, what it calls the person
	ExpiresAt int64  // of the token, Unix milliseconds; never 0
}

const (
	personDigits = 16
	maxOwner     = 256 // bytes
)

// UserID names the person that an issuer calls subject, for ever: the first
// 64 bits of SHA-256(issuer NUL subject). It stands where a key's id does.
func UserID(sum [32]byte) bulkhead.KeyID {
	return bulkhead.KeyID(fmt.Sprintf("%s%x", bulkhead.UserIDPrefix, sum[:personDigits/2]))
}

// IsUserID reports whether an id is one of UserID and not a key's.
func IsUserID(id bulkhead.KeyID) bool {
	digits, ok := strings.CutPrefix(string(id), bulkhead.UserIDPrefix)
	return ok && len(digits) == personDigits && strings.Trim(digits, "0123456789abcdef") == ""
}

// Expired reports whether the token has expired at now.
func (m *User) Expired(now time.Time) bool { return now.UnixMilli() >= m.ExpiresAt }

// SetHeaders writes the head into h.
func (d RequestMeta) SetHeaders(h http.Header) {
	name := HeaderRequest
	if d.Retried {
		name = HeaderRetried
	}
	h[name] = []string{d.HeaderValue()}
	delete(h, HeaderClient)
	if d.Client.IsValid() {
		h[HeaderClient] = []string{d.Client.String()}
	}
}

// HeaderValue is the value of HeaderRequest or HeaderRetried, for those who write heads themselves.
// Texts of a Person are encoded, whatever they hold.
func (d RequestMeta) HeaderValue() string {
	v := string(d.Request) + " " + string(d.Key) + " " + strconv.FormatUint(d.Rev, 10)
	if m := d.User; m != nil {
		for _, s := range [...]string{m.Project, m.Env, m.Account, m.Owner} {
			v += " " + base64.RawURLEncoding.EncodeToString([]byte(s))
		}
		v += " " + strconv.FormatInt(m.ExpiresAt, 10)
	}
	return v
}

var (
	errHead   = errors.New("header " + HeaderRequest + ": malformed")
	errClient = errors.New("header " + HeaderClient + ": malformed")
)

// ParseRequestMeta reads what Set wrote, and nothing else: one header line, decimal
// numbers as Value writes them, a Person with the id of a person only.
func ParseRequestMeta(h http.Header) (RequestMeta, error) {
	d, err := parseRequest(h)
	if lines := h[HeaderClient]; err == nil && len(lines) > 0 {
		if d.Client, err = netip.ParseAddr(lines[0]); err != nil || len(lines) > 1 {
			return RequestMeta{}, errClient
		}
	}
	return d, err
}

// parseRequest reads the one line of HeaderRequest or HeaderRetried.
func parseRequest(h http.Header) (RequestMeta, error) {
	lines, retried := h[HeaderRequest], len(h[HeaderRetried]) > 0
	if retried {
		lines = append(lines, h[HeaderRetried]...)
	}
	if len(lines) != 1 {
		return RequestMeta{}, errHead
	}
	req, rest, ok1 := strings.Cut(lines[0], " ")
	key, rest, ok2 := strings.Cut(rest, " ")
	revText, rest, person := strings.Cut(rest, " ")
	rev, err := strconv.ParseUint(revText, 10, 64)
	decimal := err == nil && (len(revText) == 1 || revText[0] != '0')
	if !ok1 || !ok2 || !decimal || req == "" || key == "" || person != IsUserID(bulkhead.KeyID(key)) {
		return RequestMeta{}, errHead
	}
	d := RequestMeta{Request: bulkhead.RequestID(req), Key: bulkhead.KeyID(key), Rev: rev, Retried: retried}
	if !person {
		return d, nil
	}
	if d.User = parsePerson(rest); d.User == nil || d.HeaderValue() != lines[0] {
		return RequestMeta{}, errHead // the latter is a second spelling of the same
	}
	return d, nil
}

// parsePerson returns nil for what Value does not write of a sane Person.
func parsePerson(s string) *User {
	fields := strings.Split(s, " ")
	if len(fields) != 5 {
		return nil
	}
	var m User
	for i, to := range [...]*string{&m.Project, &m.Env, &m.Account, &m.Owner} {
		b, err := base64.RawURLEncoding.Strict().DecodeString(fields[i])
		if err != nil {
			return nil
		}
		*to = string(b)
	}
	var err error
	if m.ExpiresAt, err = strconv.ParseInt(fields[4], 10, 64); err != nil || m.ExpiresAt <= 0 {
		return nil
	}
	if !bulkhead.ValidName(m.Project) || !bulkhead.ValidName(m.Env) || !bulkhead.ValidName(m.Account) {
		return nil
	}
	if m.Owner == "" || len(m.Owner) > maxOwner || !utf8.ValidString(m.Owner) || strings.ContainsFunc(m.Owner, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return nil
	}
	return &m
}
