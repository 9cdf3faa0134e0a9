package sso

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/go-jose/go-jose/v4"
)

const (
	maxKeysPerIssuer = 64

	// Shorter RSA keys could be factored, and longer ones would make verification expensive.
	minRSABits = 2048
	maxRSABits = 8192
)

// signingKey is a public key that an issuer publishes for verifying its tokens.
type signingKey struct {
	id         string
	algorithm  string // empty if the key may be used with any algorithm for its type
	publicKey  crypto.PublicKey
	thumbprint string // see RFC 7638
}

// parseKeySet returns the usable signing keys of a JSON Web Key Set. It skips all other entries, such as
// encryption keys, weak keys and shared secrets.
func parseKeySet(document []byte) ([]signingKey, error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(document, &set); err != nil {
		return nil, errors.New("the key set is not valid JSON")
	}

	var keys []signingKey
	for _, entry := range set.Keys {
		if key, ok := parseSigningKey(entry); ok {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 || len(keys) > maxKeysPerIssuer {
		return nil, fmt.Errorf("the key set has %d usable keys", len(keys))
	}
	return keys, nil
}

func parseSigningKey(entry json.RawMessage) (signingKey, bool) {
	var jwk jose.JSONWebKey
	if err := json.Unmarshal(entry, &jwk); err != nil {
		return signingKey{}, false
	}
	isForSigning := jwk.Use == "" || jwk.Use == "sig"
	if !isForSigning || !jwk.IsPublic() || !jwk.Valid() || !isAcceptableKey(jwk.Key) {
		return signingKey{}, false
	}

	thumbprint, err := jwk.Thumbprint(crypto.SHA256)
	if err != nil {
		return signingKey{}, false
	}
	return signingKey{id: jwk.KeyID, algorithm: jwk.Algorithm, publicKey: jwk.Key, thumbprint: string(thumbprint)}, true
}

// isAcceptableKey reports whether a public key has a supported type and size.
func isAcceptableKey(public any) bool {
	switch public := public.(type) {
	case *rsa.PublicKey:
		return public.N.BitLen() >= minRSABits && public.N.BitLen() <= maxRSABits
	case *ecdsa.PublicKey, ed25519.PublicKey:
		return true
	default:
		return false
	}
}

// supportsAlgorithm reports whether the key may verify a signature with the given JWS algorithm.
func (k *signingKey) supportsAlgorithm(algorithm string) bool {
	if k.algorithm != "" && k.algorithm != algorithm {
		return false
	}
	switch public := k.publicKey.(type) {
	case *rsa.PublicKey:
		return slices.Contains([]string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"}, algorithm)
	case *ecdsa.PublicKey:
		curves := map[string]elliptic.Curve{"ES256": elliptic.P256(), "ES384": elliptic.P384(), "ES512": elliptic.P521()}
		return public.Curve == curves[algorithm]
	case ed25519.PublicKey:
		return algorithm == "EdDSA"
	default:
		return false
	}
}

func (k *signingKey) equal(other signingKey) bool {
	return k.id == other.id && k.algorithm == other.algorithm && k.thumbprint == other.thumbprint
}

// anyKeyWithdrawn reports whether a key of previous is missing from current or has changed.
func anyKeyWithdrawn(previous, current []signingKey) bool {
	return slices.ContainsFunc(previous, func(key signingKey) bool { return !slices.ContainsFunc(current, key.equal) })
}
