// Package idempotency ensures that requests with the same Idempotency-Key are charged only once.
//
// The first request claims the key in an Index. Its response is stored in the journal ahead of its
// receipt, and later requests with the same key and body get that response. The Index changes only
// together with journal records, so replaying the journal after a crash or failover rebuilds it.
//
// This package defines the keys, the index and the record formats. Package accounting writes the
// records, because their order relative to intents and receipts determines the state after a crash.
package idempotency

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

const (
	// MaxKeyBytes is the maximum length of an Idempotency-Key header.
	MaxKeyBytes = 255
	// MaxResponseBytes is the size of the largest response that is stored for replay.
	MaxResponseBytes = 1 << 20
)

// ErrKeyConsumed is returned for a key whose request may have been charged but left no complete
// response.
var ErrKeyConsumed = bulkhead.CodeIdempotencyKeyConsumed.Err()

var errKeyReused = bulkhead.CodeIdempotencyKeyReused.Err()

// Digest is the first half of a SHA-256 hash.
type Digest [16]byte

// Key identifies a request that a client may send several times.
type Key struct {
	ID   Digest // hash of the Idempotency-Key header and of its sender
	Body Digest // hash of the endpoint and the request body
}

// NewKey returns the Key of a request with the given Idempotency-Key header. Every service account
// of an environment has its own namespace of keys, and so has every user.
func NewKey(header string, sender *control.Key, endpoint bulkhead.Endpoint, body []byte) (Key, error) {
	if len(header) > MaxKeyBytes {
		message := fmt.Sprintf("The Idempotency-Key has %d bytes. Use a key of at most %d bytes.", len(header), MaxKeyBytes)
		return Key{}, bulkhead.NewError(bulkhead.CodeInvalidValue, message)
	}
	user := ""
	if sender.Personal { // users share a service account
		user = string(sender.ID)
	}
	return Key{
		ID:   digest([]byte(header), sender.Project, sender.Env, sender.Account, user),
		Body: digest(body, string(endpoint)),
	}, nil
}

// digest hashes the prefixes, each terminated by a zero byte, followed by data.
func digest(data []byte, prefixes ...string) Digest {
	h := sha256.New()
	for _, prefix := range prefixes {
		h.Write(append([]byte(prefix), 0))
	}
	h.Write(data)
	return Digest(h.Sum(nil))
}

// Response is a successful response as the client received it.
type Response struct {
	Request     bulkhead.RequestID // the request that was charged; set when the response is read back
	ContentType string             // at most 255 bytes
	Body        []byte
}

// Cipher encrypts a stored response that contains values which a policy masks. Its key is derived
// from the request, so only a client that repeats the request can read the response.
type Cipher struct{ aead cipher.AEAD }

// NewCipher returns the Cipher for a request with the given Idempotency-Key header and body.
func NewCipher(header string, body []byte) (Cipher, error) {
	h := sha256.New()
	h.Write([]byte("stored response\x00" + header + "\x00"))
	h.Write(body)
	block, err := aes.NewCipher(h.Sum(nil))
	if err != nil {
		return Cipher{}, fmt.Errorf("create cipher for a stored response: %w", err)
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return Cipher{}, fmt.Errorf("create cipher for a stored response: %w", err)
	}
	return Cipher{aead}, nil
}

// Encrypt returns the encrypted form of a response body.
func (c Cipher) Encrypt(body []byte) []byte { return c.aead.Seal(nil, nil, body, nil) }

// Decrypt reverses Encrypt. It returns a body that was stored without encryption unchanged.
func (c Cipher) Decrypt(stored []byte) []byte {
	body, err := c.aead.Open(nil, nil, stored, nil)
	if err != nil {
		return stored
	}
	return body
}
