package sso

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"strings"
	"testing"
)

// This file has helpers that build forged and malformed tokens.

// assembleToken joins a header and claims with an arbitrary encoded signature.
func assembleToken(tb testing.TB, header, claims jsonObject, signature string) string {
	tb.Helper()
	encode := base64.RawURLEncoding.EncodeToString
	return encode(toJSON(tb, header)) + "." + encode(toJSON(tb, claims)) + "." + signature
}

func unsignedToken(tb testing.TB, algorithm string, claims jsonObject) string {
	tb.Helper()
	return assembleToken(tb, jsonObject{"alg": algorithm, "typ": "JWT"}, claims, "")
}

// hmacToken signs with HS256. An algorithm confusion attack uses the issuer's public key as the secret.
func hmacToken(tb testing.TB, keyID string, secret []byte, claims jsonObject) string {
	tb.Helper()
	prefix := assembleToken(tb, jsonObject{"alg": "HS256", "typ": "JWT", "kid": keyID}, claims, "")
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(strings.TrimSuffix(prefix, ".")))
	return prefix + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// editJWTPart decodes the part of a token with the given index, applies edit and encodes the part again.
func editJWTPart(tb testing.TB, token string, index int, edit func([]byte) []byte) string {
	tb.Helper()
	parts := strings.Split(token, ".")
	decoded, err := base64.RawURLEncoding.DecodeString(parts[index])
	requireNoError(tb, err)
	parts[index] = base64.RawURLEncoding.EncodeToString(edit(decoded))
	return strings.Join(parts, ".")
}

// replaceInClaims changes the claims of a token and keeps its signature.
func replaceInClaims(tb testing.TB, token, old, replacement string) string {
	tb.Helper()
	return editJWTPart(tb, token, 1, func(claims []byte) []byte { return []byte(strings.ReplaceAll(string(claims), old, replacement)) })
}

func flipSignatureBit(tb testing.TB, token string) string {
	tb.Helper()
	return editJWTPart(tb, token, 2, func(signature []byte) []byte {
		signature[len(signature)/2] ^= 1
		return signature
	})
}

// setUnusedBase64Bit changes the last character of a token without changing the decoded signature. The last
// character of a 256-byte signature has four unused bits.
func setUnusedBase64Bit(token string) string {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	last := strings.IndexByte(alphabet, token[len(token)-1])
	return token[:len(token)-1] + string(alphabet[last|1])
}
