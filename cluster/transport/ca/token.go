package ca

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"strings"
)

const (
	tokenVersion  = "bh1"
	secretBytes   = 32
	maxTokenLen   = 4096
	maxTokenAddrs = 16
)

// ExporterLabel and ExporterBytes are the label and the length with which both ends of a TLS 1.3
// connection export the keying material that a join proof is bound to.
const (
	ExporterLabel = "EXPORTER-bulkhead-join-1"
	ExporterBytes = 32
)

// Token is a single-use credential for joining a cluster. Its text form is
// bh1.CA.ID.SECRET[.ADDRESSES]. CA is the SHA-256 of the root's public key in hex. SECRET is 32
// random bytes and ADDRESSES is a comma-separated list of host:port, both in unpadded base64url.
type Token struct {
	CA    [sha256.Size]byte // pins the cluster's root
	ID    string            // 1 to 64 letters, digits, _ and -
	Addrs []string          // addresses of the cluster's nodes; at most 16

	secret [secretBytes]byte
}

// NewToken returns a token with a random ID and secret for the cluster whose CA.SPKI is root.
func NewToken(root [sha256.Size]byte, addrs ...string) (Token, error) {
	t := Token{CA: root, ID: strings.ToLower(rand.Text()[:16]), Addrs: addrs}
	if _, err := rand.Read(t.secret[:]); err != nil {
		return Token{}, fmt.Errorf("generate join token: %w", err)
	}
	if err := t.validate(); err != nil {
		return Token{}, fmt.Errorf("create join token: %w", err)
	}
	return t, nil
}

// Encode returns the text form of the token, including its secret.
func (t Token) Encode() string {
	parts := []string{
		tokenVersion, hex.EncodeToString(t.CA[:]), t.ID, base64.RawURLEncoding.EncodeToString(t.secret[:]),
	}
	if len(t.Addrs) > 0 {
		parts = append(parts, base64.RawURLEncoding.EncodeToString([]byte(strings.Join(t.Addrs, ","))))
	}
	return strings.Join(parts, ".")
}

// String names the token without its secret, for logs.
func (t Token) String() string { return "join token " + t.ID }

// GoString returns the same as String, so that %#v does not print the secret either.
func (t Token) GoString() string { return t.String() }

// ParseToken parses the output of Encode and rejects any other spelling. Its errors do not
// include the input.
func ParseToken(s string) (Token, error) {
	t, err := parseToken(s)
	if err != nil {
		return Token{}, fmt.Errorf("read the join token: %w", err)
	}
	return t, nil
}

func parseToken(s string) (t Token, err error) {
	if len(s) > maxTokenLen {
		return t, errors.New("too long")
	}
	parts := strings.Split(s, ".")
	if parts[0] != tokenVersion || len(parts) < 4 || len(parts) > 5 {
		return t, errors.New("want bh1.CA.ID.SECRET[.ADDRESSES]")
	}
	pin, err := hex.DecodeString(parts[1])
	if err != nil || len(pin) != len(t.CA) {
		return t, errors.New("bad hash of the root")
	}
	secret, err := base64.RawURLEncoding.DecodeString(parts[3])
	if err != nil || len(secret) != len(t.secret) {
		return t, errors.New("bad secret")
	}
	copy(t.CA[:], pin)
	copy(t.secret[:], secret)
	t.ID = parts[2]
	if len(parts) == 5 {
		addrs, err := base64.RawURLEncoding.DecodeString(parts[4])
		if err != nil || len(addrs) == 0 {
			return t, errors.New("bad addresses")
		}
		t.Addrs = strings.Split(string(addrs), ",")
	}
	if err := t.validate(); err != nil {
		return t, err
	}
	if t.Encode() != s {
		return t, errors.New("non-canonical encoding")
	}
	return t, nil
}

func (t Token) validate() error {
	if t.ID == "" || len(t.ID) > 64 {
		return errors.New("bad id")
	}
	for _, c := range []byte(t.ID) {
		if !isAlphanumeric(c) && c != '_' && c != '-' {
			return errors.New("bad id")
		}
	}
	if len(t.Addrs) > maxTokenAddrs {
		return fmt.Errorf("more than %d addresses", maxTokenAddrs)
	}
	for _, a := range t.Addrs {
		host, port, err := net.SplitHostPort(a)
		if err != nil || host == "" || port == "" || len(a) > 262 || strings.ContainsAny(a, ", \t\r\n") {
			return errors.New("bad addresses")
		}
	}
	return nil
}

// Key returns the SHA-256 of the token's secret, which the cluster stores in place of the token.
// The key is enough to compute proofs, but not to reconstruct the token.
func (t Token) Key() []byte {
	k := sha256.Sum256(t.secret[:])
	return k[:]
}

// Prove returns a proof of possession of the token. The proof is valid only on the TLS connection
// whose exported keying material is exporter.
func (t Token) Prove(exporter []byte) []byte { return computeProof(t.Key(), exporter) }

// VerifyProof reports, in constant time, whether proof is valid for a token's Key and the keying
// material exported at this end of the connection.
func VerifyProof(key, exporter, proof []byte) bool {
	if len(key) != sha256.Size || len(exporter) != ExporterBytes {
		return false
	}
	return hmac.Equal(computeProof(key, exporter), proof)
}

func computeProof(key, exporter []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write(exporter)
	return mac.Sum(nil)
}
