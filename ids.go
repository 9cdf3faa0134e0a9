package bulkhead

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// TenantID identifies a tenant, which is the unit of isolation, access and accounting.
type TenantID string

// KeyID identifies an API key. It is not secret and may be logged.
type KeyID string

// UserIDPrefix starts the KeyID under which a user's requests are recorded when the user
// authenticates with an SSO token instead of an API key. No API key's ID has this prefix.
const UserIDPrefix = "user_"

// RequestID identifies one client request. The gateway generates it and never accepts it from a
// client.
type RequestID string

// Epoch is the generation of a tenant's assignment to a node. It increases with every start of
// the tenant's worker. Zero is not a valid epoch.
type Epoch uint64

// maxNameLen is the maximum length in bytes of an object name, which is that of a DNS label.
const maxNameLen = 63

// ValidName reports whether s is a valid object name: a DNS label of 1 to 63 lowercase ASCII
// letters, digits and inner hyphens. The set is narrow so that two names never look alike and
// every name is safe as a file name.
func ValidName(s string) bool {
	if len(s) == 0 || len(s) > maxNameLen || s[0] == '-' || s[len(s)-1] == '-' {
		return false
	}
	for i := 0; i < len(s); i++ {
		c := s[i]
		isLetter := c >= 'a' && c <= 'z'
		isDigit := c >= '0' && c <= '9'
		if !isLetter && !isDigit && c != '-' {
			return false
		}
	}
	return true
}

// ValidModel reports whether s is a valid model name: 1 to 128 bytes of printable characters of
// any script, without double quotes, backslashes, angle brackets, or a space at either end. The
// set is wider than that of ValidName because clients already use names such as
// "meta-llama/Llama-3.1-8B:free" and "Local LLM". Names are compared byte by byte.
func ValidModel(s string) bool {
	return len(s) <= 128 && ValidUpstreamModel(s) && !strings.ContainsAny(s, `"\<>`)
}

// ValidUpstreamModel reports whether s is a valid model name at a provider, where it can be a file
// path. It is like ValidModel, but allows 256 bytes and every printable character.
func ValidUpstreamModel(s string) bool {
	if len(s) == 0 || len(s) > 256 || s[0] == ' ' || s[len(s)-1] == ' ' {
		return false
	}
	for _, r := range s { // a byte that is not UTF-8 becomes utf8.RuneError
		if !unicode.IsPrint(r) || r == utf8.RuneError {
			return false
		}
	}
	return true
}

// NewRequestID returns a new request ID. It consists of "req_", the Unix time in milliseconds as
// 12 hex digits, so that IDs sort by time, and 20 random hex digits.
func NewRequestID(now time.Time) RequestID {
	var raw [16]byte
	ms := uint64(now.UnixMilli())
	for i := range 6 {
		raw[i] = byte(ms >> (40 - 8*i))
	}
	rand.Read(raw[6:])
	var out [36]byte
	copy(out[:], "req_")
	hex.Encode(out[4:], raw[:])
	return RequestID(out[:])
}

// Time returns the time at which NewRequestID created id, with millisecond precision. It returns
// the zero time if id is malformed.
func (id RequestID) Time() time.Time {
	if len(id) != 36 {
		return time.Time{}
	}
	ms, err := strconv.ParseInt(string(id[4:16]), 16, 64)
	if err != nil {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// ParseRequestID validates a request ID from an untrusted source.
func ParseRequestID(s string) (RequestID, error) {
	if len(s) != 36 || s[:4] != "req_" {
		return "", fmt.Errorf("request id %q: want req_ and 32 hex digits", s)
	}
	if _, err := hex.DecodeString(s[4:]); err != nil {
		return "", fmt.Errorf("request id %q: want req_ and 32 hex digits", s)
	}
	return RequestID(s), nil
}
