package gateway

import (
	"crypto/sha256"
	"net/http"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	// maxCredentialBytes is the longest credential that is looked up as a key, in bytes. All
	// valid keys are shorter.
	maxCredentialBytes = 256
	// maxTokenBytes is the maximum length of a user's token in bytes. It equals sso.MaxTokenBytes.
	maxTokenBytes = 24 << 10
)

// hash is the SHA-256 of a whole credential.
type hash = [sha256.Size]byte

// hashKey returns the SHA-256 of cred and true. If cred is empty or too long, it returns the hash
// of the empty string and false, so that a request without a usable key takes the same time.
func hashKey(cred string) (sum hash, ok bool) {
	if len(cred) > maxCredentialBytes {
		cred = ""
	}
	var text [maxCredentialBytes]byte
	n := copy(text[:], cred)
	return sha256.Sum256(text[:n]), n > 0
}

// isToken reports whether cred has the form of a signed JWT (RFC 7519): three base64url
// parts separated by dots. The last part may be empty, so that a token without a
// signature is rejected as a token. Keys contain no dots.
func isToken(cred string) bool {
	if len(cred) > maxTokenBytes {
		return false
	}
	dots, part := 0, 0
	for i := range len(cred) {
		switch {
		case cred[i] == '.':
			dots++
			if part == 0 || dots > 2 {
				return false
			}
			part = 0
		case inClass(cred[i], charClassBase64URL):
			part++
		default:
			return false
		}
	}
	return dots == 2
}

// findCredentials appends the distinct credentials in the headers Authorization, X-Api-Key,
// Api-Key and X-Goog-Api-Key to creds, which must be empty. Empty headers are ignored. A
// malformed or missing credential is returned as "", so that rejecting it takes the same time.
// A repeated header is an error, because servers disagree on which line counts.
func findCredentials(creds []string, h http.Header) ([]string, *bulkhead.Error) {
	for _, name := range [...]string{"Authorization", "X-Api-Key", "Api-Key", "X-Goog-Api-Key"} {
		lines := h[name]
		if len(lines) > 1 {
			return nil, errAmbiguousCredentials
		}
		v := strings.Join(lines, "")
		if name == "Authorization" {
			v = bearerToken(v)
		}
		if v == "" {
			continue
		}
		if len(v) > maxTokenBytes || !allInClass(v, charClassPrintableASCII) {
			v = ""
		}
		if !slices.Contains(creds, v) {
			creds = append(creds, v)
		}
	}
	if len(creds) == 0 {
		creds = append(creds, "")
	}
	return creds, nil
}

// bearerToken returns the token of "Bearer TOKEN", which any number of blanks may precede. It
// returns "" without a token and for other schemes.
func bearerToken(v string) string {
	const scheme = "bearer"
	if len(v) < len(scheme) || !strings.EqualFold(v[:len(scheme)], scheme) || !strings.HasPrefix(v[len(scheme):], " ") {
		return ""
	}
	return strings.TrimLeft(v[len(scheme):], " ")
}
