package receipt

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
)

// NewSalt returns a random value for Receipt.Salt.
func NewSalt() string {
	var raw [16]byte
	rand.Read(raw[:])
	return hex.EncodeToString(raw[:])
}

// BodyHash returns the salted hash that identifies a body in a receipt. sum is the body's SHA-256.
// The result is the hex SHA-256 of salt followed by sum in hex, so it can be checked in a shell:
//
//	printf %s%s SALT "$(sha256sum <BODY | cut -c1-64)" | sha256sum
//
// Because of the salt, testing a guess of the body requires the receipt, not just its leaf hash.
func BodyHash(salt string, sum []byte) string {
	salted := sha256.Sum256(hex.AppendEncode([]byte(salt), sum))
	return hex.EncodeToString(salted[:])
}
