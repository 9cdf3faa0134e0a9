// Package apikey generates, parses and hashes API keys. A key has the form
//
//	bh_ + 43 characters (32 random bytes in base 62) + 6 characters (CRC-32 of the preceding text)
//
// The prefix and the checksum let secret scanners find leaked keys with few false positives, and let
// the gateway reject malformed keys without a lookup. The key's security comes only from its 256
// random bits, which is also why a plain SHA-256 hash is sufficient for storage.
//
// This package never logs or stores a key.
package apikey

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"hash/crc32"
	"math/big"
)

// Prefix starts every API key.
const Prefix = "bh_"

const (
	randomSecretBytes = 32 // number of random bytes in an API key
	encodedSecretLen  = 43 // base-62 digits of the random bytes; 62^43 > 2^256
	checksumLen       = 6  // base-62 digits of the checksum; 62^6 > 2^32

	// Len is the length of a key in bytes.
	Len = len(Prefix) + encodedSecretLen + checksumLen

	base62Alphabet = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
)

// ErrMalformed is returned for strings that cannot be an API key of this gateway.
var ErrMalformed = errors.New("not an API key of this gateway")

// NewKey returns a new random key and its hash, as HashKey returns it. The key must be
// shown once and never stored.
func NewKey() (secret string, hash [32]byte) {
	var random [randomSecretBytes]byte
	rand.Read(random[:]) // never returns an error
	b := make([]byte, Len)
	copy(b, Prefix)
	encodeBase62(b[len(Prefix):len(Prefix)+encodedSecretLen], new(big.Int).SetBytes(random[:]))
	encodeBase62(b[Len-checksumLen:], new(big.Int).SetUint64(uint64(crc32.ChecksumIEEE(b[:Len-checksumLen]))))
	return string(b), HashKey(b)
}

// HashKey returns the SHA-256 of a key, the only form in which keys are stored and
// looked up. It does not allocate.
func HashKey(key []byte) [32]byte { return sha256.Sum256(key) }

// ParseKey returns ErrMalformed unless key has the right length, prefix, alphabet and
// checksum. It does not check whether the key exists. It does not allocate.
func ParseKey(key []byte) error {
	if len(key) != Len || string(key[:len(Prefix)]) != Prefix {
		return ErrMalformed
	}
	for _, c := range key[len(Prefix):] {
		if !isAlphanumeric(c) {
			return ErrMalformed
		}
	}
	sum := crc32.ChecksumIEEE(key[:Len-checksumLen])
	for i := Len - 1; i >= Len-checksumLen; i-- {
		if key[i] != base62Alphabet[sum%62] {
			return ErrMalformed
		}
		sum /= 62
	}
	return nil
}

// Display returns an abbreviation of a key that is safe to show: the prefix and the last four
// characters, which are part of the checksum.
func Display(secret string) string {
	if len(secret) != Len {
		return Prefix + "..."
	}
	return Prefix + "..." + secret[Len-4:]
}

// encodeBase62 fills dst with the base-62 digits of v, most significant first. It overwrites v.
func encodeBase62(dst []byte, v *big.Int) {
	base, digit := big.NewInt(int64(len(base62Alphabet))), new(big.Int)
	for i := len(dst) - 1; i >= 0; i-- {
		v.QuoRem(v, base, digit)
		dst[i] = base62Alphabet[digit.Int64()]
	}
}

func isAlphanumeric(c byte) bool {
	return ('0' <= c && c <= '9') || ('A' <= c && c <= 'Z') || ('a' <= c && c <= 'z')
}
