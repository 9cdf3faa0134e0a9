package call

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// responseIDPrefix is the prefix of response IDs in OpenAI's API.
const responseIDPrefix = "resp_"

// ResponseIDCodec creates and decodes the IDs by which clients refer to responses that a provider
// stores. An ID contains everything that the worker needs to know about its response, encrypted
// and bound to the project and environment that created it. The worker therefore stores nothing,
// an ID works on every node, and other projects cannot use it.
type ResponseIDCodec struct{ aead cipher.AEAD }

// NewResponseIDCodec returns the codec of a tenant. dataKey is the tenant's 32-byte data key.
func NewResponseIDCodec(dataKey []byte, tenant bulkhead.TenantID) (*ResponseIDCodec, error) {
	key, err := hkdf.Key(sha256.New, dataKey, nil, "bulkhead response ids v1\x00"+string(tenant), 32)
	if err != nil {
		return nil, fmt.Errorf("derive key for response IDs: %w", err)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("create cipher for response IDs: %w", err)
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return nil, fmt.Errorf("create cipher for response IDs: %w", err)
	}
	return &ResponseIDCodec{aead}, nil
}

// storedResponse describes a response that a provider stores.
type storedResponse struct {
	provider   string
	model      string // the model that the client requested
	upstreamID string // the provider's ID of the response
	// conversationTokens is the size of the conversation up to this response, which a continuation adds to its
	// prompt. It is an upper bound if the ID was created at the start of a stream.
	conversationTokens int64
}

// responseIDAssociatedData returns the AEAD associated data that binds an encrypted response ID to the project and
// environment of the API key.
func responseIDAssociatedData(key *control.Key) []byte { return []byte(key.Project + "\x00" + key.Env) }

// encode encrypts r into the response ID that clients see, which is valid only in key's environment.
func (c *ResponseIDCodec) encode(r storedResponse, key *control.Key) string {
	plaintext := binary.AppendUvarint(nil, uint64(r.conversationTokens))
	plaintext = append(plaintext, r.provider+"\x00"+r.model+"\x00"+r.upstreamID...)
	return responseIDPrefix + base64.RawURLEncoding.EncodeToString(c.aead.Seal(nil, nil, plaintext, responseIDAssociatedData(key)))
}

// decode reverses encode. It returns nil unless id was created for the project and environment of key.
func (c *ResponseIDCodec) decode(id string, key *control.Key) *storedResponse {
	ciphertext, err := base64.RawURLEncoding.Strict().DecodeString(strings.TrimPrefix(id, responseIDPrefix))
	if err != nil {
		return nil
	}
	plaintext, err := c.aead.Open(nil, nil, ciphertext, responseIDAssociatedData(key))
	if err != nil {
		return nil
	}

	// The plaintext is authenticated, so it has the format that encode wrote.
	tokens, n := binary.Uvarint(plaintext)
	parts := strings.Split(string(plaintext[n:]), "\x00")
	return &storedResponse{provider: parts[0], model: parts[1], upstreamID: parts[2], conversationTokens: int64(tokens)}
}

// responseIDMapping pairs the provider's ID of a response with the client's. Both are quoted JSON strings.
type responseIDMapping struct{ upstream, client string }

// responseIDMappings translates the response IDs in a provider's response for the client.
type responseIDMappings []responseIDMapping

func (m responseIDMappings) contains(upstream string) bool {
	return slices.ContainsFunc(m, func(id responseIDMapping) bool { return id.upstream == upstream })
}

// apply returns data with the client's IDs in place of the provider's.
func (m responseIDMappings) apply(data []byte) []byte {
	for _, id := range m {
		if upstream := []byte(id.upstream); bytes.Contains(data, upstream) { // ReplaceAll would copy data anyway
			data = bytes.ReplaceAll(data, upstream, []byte(id.client))
		}
	}
	return data
}
