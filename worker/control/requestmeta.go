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

// Headers of a request that the gateway forwards to a worker. The gateway strips all x-bulkhead-*
// headers sent by the client except HeaderFeature and HeaderUser, so a worker can trust the others.
const (
	// HeaderRequest carries RequestMeta.HeaderValue.
	HeaderRequest = "X-Bulkhead-Request"
	// HeaderRetried replaces HeaderRequest if RequestMeta.Retried is set. Both names have the same
	// length, so that the gateway can overwrite the name in an already encoded request.
	HeaderRetried = "X-Bulkhead-Retried"
	// HeaderClient carries RequestMeta.Client.
	HeaderClient = "X-Bulkhead-Client"
	// HeaderFeature and HeaderUser carry the client's tags for usage reports.
	HeaderFeature = "X-Bulkhead-Feature"
	HeaderUser    = "X-Bulkhead-User"
)

// RequestMeta is the authenticated metadata that the gateway attaches to a forwarded request.
type RequestMeta struct {
	Request bulkhead.RequestID
	Key     bulkhead.KeyID // ID of the API key, or the UserID if User is set
	Rev     uint64         // the worker must apply at least this TenantConfig.Rev before it serves the request
	User    *User          // nil if the request was authenticated with an API key
	Client  netip.Addr     // the client's IP address; the zero value means unknown
	Retried bool           // the gateway sent this request before and lost the connection before a response
}

// User is a user who authenticated with an identity provider's token instead of an API key. The
// gateway has verified the token. The node's configuration determines the project, environment and
// service account that the request is charged to.
type User struct {
	Project   string
	Env       string
	Account   string
	Owner     string // email address or, if the token has none, another name of the user
	ExpiresAt int64  // expiry of the token in Unix milliseconds; never 0
}

const (
	userIDDigits      = 16  // hex digits in a user ID
	maxUserOwnerBytes = 256 // maximum size of User.Owner in bytes
)

// UserID returns the permanent ID of a user, which takes the place of an API key's ID. sum is the
// SHA-256 of the token's issuer, a NUL byte and the token's subject. The ID uses its first 64 bits.
func UserID(sum [32]byte) bulkhead.KeyID {
	return bulkhead.KeyID(fmt.Sprintf("%s%x", bulkhead.UserIDPrefix, sum[:userIDDigits/2]))
}

// IsUserID reports whether id was created by UserID, as opposed to being the ID of an API key.
func IsUserID(id bulkhead.KeyID) bool {
	digits, ok := strings.CutPrefix(string(id), bulkhead.UserIDPrefix)
	return ok && len(digits) == userIDDigits && strings.Trim(digits, "0123456789abcdef") == ""
}

// Expired reports whether the user's token has expired at now.
func (u *User) Expired(now time.Time) bool { return now.UnixMilli() >= u.ExpiresAt }

// SetHeaders writes m into the headers h.
func (m RequestMeta) SetHeaders(h http.Header) {
	name := HeaderRequest
	if m.Retried {
		name = HeaderRetried
	}
	h[name] = []string{m.HeaderValue()}

	delete(h, HeaderClient)
	if m.Client.IsValid() {
		h[HeaderClient] = []string{m.Client.String()}
	}
}

// HeaderValue returns the value of HeaderRequest or HeaderRetried, for callers that encode headers
// themselves. The strings of m.User are base64-encoded, so they cannot inject a header.
func (m RequestMeta) HeaderValue() string {
	value := string(m.Request) + " " + string(m.Key) + " " + strconv.FormatUint(m.Rev, 10)
	if u := m.User; u != nil {
		for _, s := range [...]string{u.Project, u.Env, u.Account, u.Owner} {
			value += " " + base64.RawURLEncoding.EncodeToString([]byte(s))
		}
		value += " " + strconv.FormatInt(u.ExpiresAt, 10)
	}
	return value
}

var (
	errRequestHeader = errors.New("header " + HeaderRequest + ": malformed")
	errClientHeader  = errors.New("header " + HeaderClient + ": malformed")
)

// ParseRequestMeta parses the headers written by SetHeaders. It is strict: it rejects repeated
// headers, non-canonical encodings, and user fields combined with the ID of an API key.
func ParseRequestMeta(h http.Header) (RequestMeta, error) {
	meta, err := parseRequestHeader(h)
	if err != nil {
		return RequestMeta{}, err
	}
	if lines := h[HeaderClient]; len(lines) > 0 {
		meta.Client, err = netip.ParseAddr(lines[0])
		if err != nil || len(lines) > 1 {
			return RequestMeta{}, errClientHeader
		}
	}
	return meta, nil
}

// parseRequestHeader parses HeaderRequest or HeaderRetried. Exactly one of them must be present.
func parseRequestHeader(h http.Header) (RequestMeta, error) {
	lines := h[HeaderRequest]
	retried := len(h[HeaderRetried]) > 0
	if retried {
		lines = append(lines, h[HeaderRetried]...)
	}
	if len(lines) != 1 {
		return RequestMeta{}, errRequestHeader
	}

	id, rest, hasKey := strings.Cut(lines[0], " ")
	key, rest, hasRev := strings.Cut(rest, " ")
	revText, rest, hasUser := strings.Cut(rest, " ")
	rev, err := strconv.ParseUint(revText, 10, 64)
	canonicalRev := err == nil && (len(revText) == 1 || revText[0] != '0')
	complete := hasKey && hasRev && id != "" && key != ""
	if !complete || !canonicalRev || hasUser != IsUserID(bulkhead.KeyID(key)) {
		return RequestMeta{}, errRequestHeader
	}

	meta := RequestMeta{Request: bulkhead.RequestID(id), Key: bulkhead.KeyID(key), Rev: rev, Retried: retried}
	if !hasUser {
		return meta, nil
	}
	meta.User = parseUser(rest)
	if meta.User == nil || meta.HeaderValue() != lines[0] { // re-encoding detects non-canonical input
		return RequestMeta{}, errRequestHeader
	}
	return meta, nil
}

// parseUser parses the user fields of RequestMeta.HeaderValue. It returns nil if they are invalid.
func parseUser(s string) *User {
	fields := strings.Split(s, " ")
	if len(fields) != 5 {
		return nil
	}

	var u User
	for i, dst := range [...]*string{&u.Project, &u.Env, &u.Account, &u.Owner} {
		decoded, err := base64.RawURLEncoding.Strict().DecodeString(fields[i])
		if err != nil {
			return nil
		}
		*dst = string(decoded)
	}
	var err error
	u.ExpiresAt, err = strconv.ParseInt(fields[4], 10, 64)
	if err != nil || u.ExpiresAt <= 0 {
		return nil
	}

	if !bulkhead.ValidName(u.Project) || !bulkhead.ValidName(u.Env) || !bulkhead.ValidName(u.Account) {
		return nil
	}
	hasControl := strings.ContainsFunc(u.Owner, func(r rune) bool { return r < ' ' || r == 0x7f })
	if u.Owner == "" || len(u.Owner) > maxUserOwnerBytes || !utf8.ValidString(u.Owner) || hasControl {
		return nil
	}
	return &u
}
