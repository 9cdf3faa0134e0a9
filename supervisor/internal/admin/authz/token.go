package authz

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// minTokenLength is the minimum length of the admin token: 128 bits in hexadecimal.
const minTokenLength = 32

// maxTokenLength is the maximum length of the admin token.
const maxTokenLength = 512

// Token is the SHA-256 hash of the admin token. The process does not keep the token
// itself.
type Token struct{ secretHash [sha256.Size]byte }

// NewToken returns the hash of secret. It fails unless secret has 32 to 512 printable
// ASCII characters without spaces.
func NewToken(secret string) (Token, error) {
	if len(secret) < minTokenLength || len(secret) > maxTokenLength {
		return Token{}, fmt.Errorf("the admin token has %d characters; it must have %d to %d", len(secret), minTokenLength, maxTokenLength)
	}
	for i := range len(secret) {
		if secret[i] <= ' ' || secret[i] >= 0x7f {
			return Token{}, errors.New("the admin token must be printable ASCII without spaces")
		}
	}
	return Token{sha256.Sum256([]byte(secret))}, nil
}

// OpenToken returns the token in the file at path, which must be readable by its owner
// only. If the file does not exist, OpenToken creates it with a new random token.
func OpenToken(path string) (Token, error) {
	secret, err := wire.ReadToken(path)
	if errors.Is(err, fs.ErrNotExist) {
		secret, err = createToken(path)
	}
	if err != nil {
		return Token{}, err
	}

	t, err := NewToken(secret)
	if err != nil {
		return Token{}, fmt.Errorf("token file %s: %w", path, err)
	}
	return t, nil
}

// createToken creates the file at path with a new token and returns the token. It never
// replaces a file: if another process creates the file first, its token is returned.
func createToken(path string) (string, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return wire.ReadToken(path)
	}
	if err != nil {
		return "", fmt.Errorf("create token file: %w", err)
	}

	secret := wire.GenerateToken()
	_, err = io.WriteString(f, secret+"\n")
	err = errors.Join(err, f.Sync(), f.Close())
	if err != nil {
		return "", fmt.Errorf("write token file: %w", err)
	}
	return secret, nil
}

// Protect returns a handler that passes requests with t as their bearer token to next, and
// responds to all others with 401.
func (t Token) Protect(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
		if !strings.EqualFold(scheme, "Bearer") || !t.matches(secret) {
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, "The bearer token is missing or wrong.", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (t Token) isZero() bool { return t == Token{} }

// matches reports whether secret is the token. It compares hashes in constant time, so that
// timing reveals neither the token nor its length.
func (t Token) matches(secret string) bool {
	sum := sha256.Sum256([]byte(secret))
	return !t.isZero() && subtle.ConstantTimeCompare(sum[:], t.secretHash[:]) == 1
}
