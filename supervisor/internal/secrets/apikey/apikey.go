// Package apikey generates, parses and hashes API keys. A key has the form
//
//	bh_ + 43 characters (32 random bytes in base 62) + 6 characters (CRC-32 of all before)
//
// Prefix and checksum let secret scanners find leaked keys with few false alarms, and
// let the gateway reject malformed keys without a look-up. They do not protect the key:
// its 256 random bits do. That is why a plain SHA-256 is enough for storage.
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

// Prefix starts every key.
const Prefix = "bh_"

const (
	secretLen = 32 // random bytes
	bodyLen   = 43 // 62^43 > 2^256
	sumLen    = 6  // 62^6 > 2^32

	// Len is the length of a key in bytes.
	Len = len(Prefix) + bodyLen + sumLen

	alphabet = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
)

// ErrMalformed is returned for strings that cannot be an API key of this gateway.
var ErrMalformed = errors.New("not an API key of this gateway")

// NewKey returns a new random key and its hash, as HashKey returns it. The key must be
// shown once and never stored.
func NewKey() (secret string, hash [32]byte) {
	var random [secretLen]byte
	rand.Read(random[:]) // never fails: it ends the process instead
	b := make([]byte, Len)
	copy(b, Prefix)
	encode(b[len(Prefix):len(Prefix)+bodyLen], new(big.Int).SetBytes(random[:]))
	encode(b[Len-sumLen:], new(big.Int).SetUint64(uint64(crc32.ChecksumIEEE(b[:Len-sumLen]))))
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
		if !alphanumeric(c) {
			return ErrMalformed
		}
	}
	sum := crc32.ChecksumIEEE(key[:Len-sumLen])
	for i := Len - 1; i >= Len-sumLen; i-- {
		if key[i] != alphabet[sum%62] {
			return ErrMalformed
		}
		sum /= 62
	}
	return nil
}

// Display returns the public part of a key, with which people recognize it: the prefix
// and the last four characters, which belong to the checksum.
func Display(secret string) string {
	if len(secret) != Len {
		return Prefix + "..."
	}
	return Prefix + "..." + secret[Len-4:]
}

// encode writes v in base 62, big endian, filling dst.
func encode(dst []byte, v *big.Int) {
	base, digit := big.NewInt(int64(len(alphabet))), new(big.Int)
	for i := len(dst) - 1; i >= 0; i-- {
		v.QuoRem(v, base, digit)
		dst[i] = alphabet[digit.Int64()]
	}
}

func alphanumeric(c byte) bool {
	return c >= '0' && c <= '9' || c >= 'A' && c <= 'Z' || c >= 'a' && c <= 'z'
}
