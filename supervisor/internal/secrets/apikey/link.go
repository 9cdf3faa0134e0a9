package apikey

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"math/big"
	"strings"
)

// LinkPrefix starts the token of every one-time link that delivers an API key (see Link).
const LinkPrefix = "bhl_"

const (
	oneTimeLinkIDLen = 20 // number of lowercase hex digits of the API key's ID in a link token

	// LinkLen is the length of a link token in bytes.
	LinkLen = len(LinkPrefix) + oneTimeLinkIDLen + encodedSecretLen + checksumLen

	keyIDPrefix    = "key_"
	linkKDFContext = "bulkhead/wrapped-key/1" // HKDF context for the link's encryption key
)

// ErrLink is returned for a string that is not the token of a one-time link (see Link), and by Link.Open for an
// API key that was encrypted for a different link.
var ErrLink = errors.New("not a link token of this gateway")

// Link is a one-time link that delivers a new API key to one recipient. Its token has the form
//
//	bhl_ + 20 characters (key ID) + 43 characters (32 random bytes in base 62) + 6 characters (CRC-32)
//
// Anyone who has the token can read the key until the link is used. The server stores only Hash and
// the result of Seal, which are useless without the token.
type Link struct {
	id     string
	secret [randomSecretBytes]byte
}

// NewLink returns a new link for an API key. keyID must be "key_" and 20 lowercase hex digits.
func NewLink(keyID string) (Link, error) {
	id, ok := strings.CutPrefix(keyID, keyIDPrefix)
	if !ok || !isValidLinkID(id) {
		return Link{}, fmt.Errorf("create a link for key %q: malformed key ID", keyID)
	}
	l := Link{id: id}
	rand.Read(l.secret[:]) // never returns an error
	return l, nil
}

// ParseLink parses a token. It does not check whether the link still works.
func ParseLink(token string) (Link, error) {
	idStart, secretStart := len(LinkPrefix), len(LinkPrefix)+oneTimeLinkIDLen
	if len(token) != LinkLen || token[:idStart] != LinkPrefix || !isValidLinkID(token[idStart:secretStart]) {
		return Link{}, ErrLink
	}
	secret, ok := decodeBase62(token[secretStart : LinkLen-checksumLen])
	if !ok || secret.BitLen() > 8*randomSecretBytes {
		return Link{}, ErrLink
	}
	l := Link{id: token[idStart:secretStart]}
	secret.FillBytes(l.secret[:])
	if l.Token() != token {
		return Link{}, ErrLink
	}
	return l, nil
}

// Token returns the link's secret token.
func (l Link) Token() string {
	b := make([]byte, LinkLen)
	copy(b, LinkPrefix+l.id)
	encodeBase62(b[len(LinkPrefix)+oneTimeLinkIDLen:LinkLen-checksumLen], new(big.Int).SetBytes(l.secret[:]))
	encodeBase62(b[LinkLen-checksumLen:], new(big.Int).SetUint64(uint64(crc32.ChecksumIEEE(b[:LinkLen-checksumLen]))))
	return string(b)
}

// ID returns the ID under which the link is stored.
func (l Link) ID() string { return "wrap_" + l.id }

// KeyID returns the ID of the API key that the link delivers.
func (l Link) KeyID() string { return keyIDPrefix + l.id }

// Hash returns the SHA-256 of the link's secret, with which the server checks a token.
func (l Link) Hash() []byte {
	sum := sha256.Sum256(l.secret[:])
	return sum[:]
}

// String returns the link's prefix and ID without the secret.
func (l Link) String() string { return LinkPrefix + l.id + "..." }

// GoString returns the same as String, so that %#v does not print the secret.
func (l Link) GoString() string { return l.String() }

// Seal encrypts an API key so that only the token decrypts it. It must be called once
// per link, since the nonce is fixed.
func (l Link) Seal(key string) ([]byte, error) {
	aead, err := l.cipher()
	if err != nil {
		return nil, err
	}
	return aead.Seal(nil, make([]byte, aead.NonceSize()), []byte(key), []byte(l.id)), nil
}

// Open decrypts the result of Seal. It returns ErrLink if that fails or the content is
// not an API key.
func (l Link) Open(sealed []byte) (string, error) {
	aead, err := l.cipher()
	if err != nil {
		return "", err
	}
	key, err := aead.Open(nil, make([]byte, aead.NonceSize()), sealed, []byte(l.id))
	if err != nil || ParseKey(key) != nil {
		return "", ErrLink
	}
	return string(key), nil
}

// cipher returns the AES-GCM cipher for Seal and Open. Its key cannot be derived from Hash.
func (l Link) cipher() (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, l.secret[:], []byte(l.id), linkKDFContext, 32)
	if err != nil {
		return nil, fmt.Errorf("derive the key of a link: %w", err)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("derive the key of a link: %w", err)
	}
	return cipher.NewGCM(block)
}

func isValidLinkID(s string) bool {
	return len(s) == oneTimeLinkIDLen && strings.Trim(s, "0123456789abcdef") == ""
}

// decodeBase62 parses a base-62 number. It returns false if s contains an invalid digit.
func decodeBase62(s string) (*big.Int, bool) {
	v, base := new(big.Int), big.NewInt(int64(len(base62Alphabet)))
	for i := range len(s) {
		digit := strings.IndexByte(base62Alphabet, s[i])
		if digit < 0 {
			return nil, false
		}
		v.Mul(v, base).Add(v, big.NewInt(int64(digit)))
	}
	return v, true
}
