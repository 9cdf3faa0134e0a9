package sso

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

const (
	// maxClockSkew is the tolerated difference between the clocks of an issuer and this node.
	maxClockSkew = time.Minute

	maxSubjectBytes = 255 // OpenID Connect Core, section 2
	maxEmailBytes   = 254
	maxKeyIDBytes   = 512
	maxUnixSeconds  = 1e11 // about the year 5000
)

var errMalformedToken = errors.New("not a signed JWT")

// tokenHeader has the trusted subset of a JWT header. Keys and key URLs in a token (jwk, jku, x5u and x5c)
// are deliberately ignored.
type tokenHeader struct {
	Algorithm string   `json:"alg"`
	KeyID     string   `json:"kid"`
	Type      string   `json:"typ"`
	Critical  []string `json:"crit"`
}

// tokenClaims is the payload of a JWT.
type tokenClaims struct {
	raw       map[string]json.RawMessage
	issuer    string
	subject   string
	audience  []string
	expiresAt time.Time // exp plus maxClockSkew
	notBefore time.Time // nbf minus maxClockSkew; far in the past if there is no nbf
}

// parseToken decodes a JWT in compact serialization without verifying it.
func parseToken(token string) (tokenHeader, *tokenClaims, error) {
	// Base64 decoders skip line breaks and, unless they are strict, ignore the unused bits of the last
	// character. Rejecting both ensures that each token has only one valid spelling.
	parts := strings.Split(token, ".")
	if len(parts) != 3 || parts[2] == "" || strings.ContainsAny(token, "\r\n") {
		return tokenHeader{}, nil, errMalformedToken
	}
	if _, err := base64.RawURLEncoding.Strict().DecodeString(parts[2]); err != nil {
		return tokenHeader{}, nil, errMalformedToken
	}

	var header tokenHeader
	if err := decodeJWTPart(parts[0], &header); err != nil {
		return tokenHeader{}, nil, fmt.Errorf("read header: %w", err)
	}
	claims := new(tokenClaims)
	if err := decodeJWTPart(parts[1], &claims.raw); err != nil {
		return tokenHeader{}, nil, fmt.Errorf("read claims: %w", err)
	}
	if err := claims.parseRegisteredClaims(); err != nil {
		return tokenHeader{}, nil, err
	}
	return header, claims, nil
}

// decodeJWTPart decodes a JWT's header or payload. It discards the decoders' errors, which may quote the token.
func decodeJWTPart(part string, out any) error {
	raw, err := base64.RawURLEncoding.Strict().DecodeString(part)
	if err != nil {
		return errMalformedToken
	}
	if err := json.Unmarshal(raw, out); err != nil {
		return errMalformedToken
	}
	return nil
}

// parseRegisteredClaims reads the required claims iss, sub, aud and exp, and the optional claim nbf.
func (c *tokenClaims) parseRegisteredClaims() error {
	c.issuer = c.stringClaim("iss")
	c.subject = c.stringClaim("sub")
	c.audience = c.listClaim("aud")
	if c.issuer == "" || c.subject == "" || len(c.subject) > maxSubjectBytes || len(c.audience) == 0 {
		return errors.New("iss, sub or aud is missing or invalid")
	}

	expiresAt, ok := c.timeClaim("exp")
	if !ok {
		return errors.New("exp is missing or invalid")
	}
	notBefore, ok := c.timeClaim("nbf")
	if !ok && c.raw["nbf"] != nil {
		return errors.New("nbf is invalid")
	}
	c.expiresAt = expiresAt.Add(maxClockSkew)
	c.notBefore = notBefore.Add(-maxClockSkew)
	return nil
}

// lookup returns the claim with the given name or, if there is none, at a dotted path such as
// realm_access.roles. It returns nil if neither exists.
func (c *tokenClaims) lookup(name string) json.RawMessage {
	if value := c.raw[name]; value != nil {
		return value
	}
	path := strings.Split(name, ".")
	value := c.raw[path[0]]
	for _, field := range path[1:] {
		var object map[string]json.RawMessage
		if err := json.Unmarshal(value, &object); err != nil {
			return nil
		}
		value = object[field]
	}
	return value
}

// stringClaim returns a claim if it is a string, and "" otherwise.
func (c *tokenClaims) stringClaim(name string) string {
	var value string
	if err := json.Unmarshal(c.lookup(name), &value); err != nil {
		return ""
	}
	return value
}

// listClaim returns the text of a claim that is a string, number or boolean, or a list of those. It skips
// empty strings and values of other types.
func (c *tokenClaims) listClaim(name string) []string {
	claim := c.lookup(name)
	var items []json.RawMessage
	if err := json.Unmarshal(claim, &items); err != nil {
		items = []json.RawMessage{claim}
	}

	var values []string
	for _, item := range items {
		var value any
		if err := json.Unmarshal(item, &value); err != nil {
			continue
		}
		switch value := value.(type) {
		case string:
			if value != "" {
				values = append(values, value)
			}
		case float64, bool:
			values = append(values, string(item))
		}
	}
	return values
}

// timeClaim returns a claim that is a number of seconds since the Unix epoch.
func (c *tokenClaims) timeClaim(name string) (time.Time, bool) {
	var seconds *float64
	if err := json.Unmarshal(c.raw[name], &seconds); err != nil || seconds == nil || math.Abs(*seconds) > maxUnixSeconds {
		return time.Time{}, false
	}
	return time.UnixMilli(int64(*seconds * 1000)), true
}

// omitsGroups reports whether the token states that the user has groups without listing them. Microsoft Entra
// does so for more than 200 groups, with either _claim_names or hasgroups.
func (c *tokenClaims) omitsGroups(groupsClaim string) bool {
	if c.lookup(groupsClaim) != nil {
		return false
	}
	var distributed map[string]json.RawMessage
	if err := json.Unmarshal(c.raw["_claim_names"], &distributed); err == nil && distributed[groupsClaim] != nil {
		return true
	}
	return slices.Contains(c.listClaim("hasgroups"), "true")
}

// verifiedEmail returns the address in a claim in lowercase, or "" if it is malformed or marked as unverified.
// An address without email_verified is trusted, because it comes from the organization's own directory.
func (c *tokenClaims) verifiedEmail(name string) string {
	verified := string(c.raw["email_verified"])
	if verified != "" && verified != "true" && verified != `"true"` {
		return ""
	}
	email := c.stringClaim(name)
	local, domain, _ := strings.Cut(email, "@")
	if local == "" || domain == "" || strings.Contains(domain, "@") || len(email) > maxEmailBytes || !isVisibleASCII(email) {
		return ""
	}
	return strings.ToLower(email)
}

// isVisibleASCII reports whether s is free of characters that could break a log line or imitate another name.
func isVisibleASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r >= 0x7f })
}
