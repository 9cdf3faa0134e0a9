package sso

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// checkAllRejected checks that each token gets the same error on the admin API and the data plane, that a second
// attempt is not served from the cache, and that the attempts do not affect a valid token.
func checkAllRejected(t *testing.T, idp *fakeIssuer, tokens map[string]string) {
	t.Helper()
	valid := idp.adminToken(nil)
	for name, token := range tokens {
		auth := idp.newAuthenticator()
		for range 2 {
			principal, err := auth.Identify(t.Context(), token)
			if errorCode(err) != codeInvalid || bulkhead.AsError(err).Kind != bulkhead.Unauthenticated || principal.IsAuthenticated() {
				t.Fatalf("%s: Identify = %+v, %v", name, principal, err)
			}
			body := string(bulkhead.AsError(err).Body(bulkhead.OpenAI, ""))
			if !strings.Contains(body, `"message":"The token is not valid or has expired. Sign in again to get a new token."`) {
				t.Errorf("%s: the response reveals details: %s", name, body)
			}
			if _, err := auth.IdentifyUser(t.Context(), token); errorCode(err) != codeInvalid {
				t.Fatalf("%s: error on the data plane = %v", name, err)
			}
		}
		checkAdminTokenResult(t, auth, "valid token after "+name, valid, codeAccepted)
	}
}

func TestForgedAndMalformedTokensAreRejected(t *testing.T) {
	idp := newFakeIssuer(t)
	idp.rotateSigningKey(newKey(t, "RS256"))
	key, attackerKey := idp.signingKey, newKey(t, "RS256")
	es384Key := newKey(t, "ES384")
	idp.publishKey(es384Key)
	rs512Key := key
	rs512Key.algorithm = "RS512"

	publicDER, err := x509.MarshalPKIXPublicKey(key.privateKey.Public())
	requireNoError(t, err)
	publicPEM := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: publicDER})

	claims := idp.claims(adminAudience, jsonObject{"groups": []string{"admins"}, "tenant": "globex", "employee": true})
	valid := key.sign(t, nil, claims)
	parts := strings.Split(valid, ".")
	signed, signature := parts[0]+"."+parts[1], parts[2]
	criticalHeader := jsonObject{"alg": "RS256", "kid": key.id, "crit": []string{"b64"}, "b64": false}

	checkAllRejected(t, idp, map[string]string{
		"empty":                   "",
		"API key":                 "bh_0123",
		"two parts":               signed,
		"four parts":              valid + "." + signature,
		"empty signature":         signed + ".",
		"truncated signature":     signed + "." + signature[:40],
		"line break in signature": signed + "." + signature[:10] + "\n" + signature[10:],
		"base64 padding":          parts[0] + "=." + parts[1] + "." + signature,
		"unused bit set":          setUnusedBase64Bit(valid),
		"flipped signature bit":   flipSignatureBit(t, valid),
		"changed tenant claim":    replaceInClaims(t, valid, `"globex"`, `"acme"`),

		"alg none":                     unsignedToken(t, "none", claims),
		"alg None":                     unsignedToken(t, "None", claims),
		"empty alg":                    unsignedToken(t, "", claims),
		"alg none with a signature":    unsignedToken(t, "none", claims) + signature,
		"HS256 with the public PEM":    hmacToken(t, key.id, publicPEM, claims),
		"HS256 with the public DER":    hmacToken(t, key.id, publicDER, claims),
		"HS256 with the public JWK":    hmacToken(t, key.id, toJSON(t, key.jwk("sig")), claims),
		"disallowed RSA algorithm":     rs512Key.sign(t, nil, claims),
		"disallowed key of the issuer": es384Key.sign(t, nil, claims),

		"foreign key":                attackerKey.sign(t, nil, claims),
		"foreign key with known ID":  attackerKey.withID(key.id).sign(t, nil, claims),
		"foreign key without ID":     attackerKey.withID("").sign(t, nil, claims),
		"foreign key in jwk header":  attackerKey.withID("").sign(t, jsonObject{"jwk": attackerKey.jwk("")}, claims),
		"foreign key set in jku":     attackerKey.sign(t, jsonObject{"jku": "https://evil.example/keys"}, claims),
		"path traversal in key ID":   key.withID("../../../../dev/null").sign(t, nil, claims),
		"URL as key ID":              key.withID("https://evil.example/keys").sign(t, nil, claims),
		"SQL in key ID":              key.withID("' OR 1=1--").sign(t, nil, claims),
		"overlong key ID":            key.withID(strings.Repeat("k", 600)).sign(t, nil, claims),
		"numeric key ID":             assembleToken(t, jsonObject{"alg": "RS256", "kid": 7}, claims, signature),
		"unknown critical extension": assembleToken(t, criticalHeader, claims, signature),
		"logout token type":          key.sign(t, jsonObject{"typ": "logout+jwt"}, claims),
	})
}

func TestSignedTokensWithInvalidClaimsAreRejected(t *testing.T) {
	idp := newFakeIssuer(t)
	tokens := map[string]string{}
	for name, overrides := range map[string]jsonObject{
		"security event":          {"events": jsonObject{"http://schemas.openid.net/event/backchannel-logout": jsonObject{}}},
		"unknown issuer":          {"iss": "https://evil.example"},
		"issuer with a slash":     {"iss": issuerURL + "/"},
		"issuer in uppercase":     {"iss": strings.ToUpper(issuerURL)},
		"issuer in a list":        {"iss": []string{issuerURL}},
		"no issuer":               {"iss": nil},
		"another audience":        {"aud": "wiki"},
		"no audience":             {"aud": nil},
		"empty audience":          {"aud": ""},
		"only azp matches":        {"aud": "wiki", "azp": adminAudience},
		"only client_id matches":  {"aud": "wiki", "client_id": adminAudience},
		"expired":                 {"exp": time.Now().Add(-maxClockSkew - time.Second).Unix()},
		"no expiry":               {"exp": nil},
		"null expiry":             {"exp": (*int)(nil)},
		"expiry as a string":      {"exp": "9999999999"},
		"expiry out of range":     {"exp": 1e300},
		"not valid yet":           {"nbf": time.Now().Add(10 * time.Minute).Unix()},
		"nbf as a string":         {"nbf": "soon"},
		"no subject":              {"sub": nil},
		"overlong subject":        {"sub": strings.Repeat("s", maxSubjectBytes+1)},
		"token exceeds its limit": {"pad": strings.Repeat("p", MaxTokenBytes)},
	} {
		tokens[name] = idp.adminToken(overrides)
	}
	checkAllRejected(t, idp, tokens)
}

func TestValidTokensAreAcceptedAndCached(t *testing.T) {
	idp := newFakeIssuer(t)
	rsaKey, edKey := newKey(t, "RS256"), newKey(t, "EdDSA")
	idp.publishKey(rsaKey)
	idp.publishKey(edKey)
	claims := idp.claims(adminAudience, groupClaims("x", "admins"))

	for name, token := range map[string]string{
		"RS256":                 rsaKey.sign(t, nil, claims),
		"ES256":                 idp.signingKey.sign(t, nil, claims),
		"EdDSA":                 edKey.sign(t, nil, claims),
		"no key ID":             idp.signingKey.withID("").sign(t, nil, claims),
		"type at+jwt":           idp.signingKey.sign(t, jsonObject{"typ": "at+jwt"}, claims),
		"type JWT":              idp.signingKey.sign(t, jsonObject{"typ": "JWT"}, claims),
		"exp within clock skew": idp.adminToken(jsonObject{"groups": "admins", "exp": time.Now().Add(-maxClockSkew / 2).Unix()}),
		"nbf within clock skew": idp.adminToken(jsonObject{"groups": "admins", "nbf": time.Now().Add(maxClockSkew / 2).Unix()}),
		"several audiences":     idp.adminToken(jsonObject{"groups": "admins", "aud": []string{"wiki", "console"}}),
	} {
		auth := idp.newAuthenticator()
		for range 2 {
			p, err := auth.Identify(t.Context(), token)
			if err != nil || p.Subject != "u-1" || p.Email != "ann@bank.example" || p.Issuer != issuerURL || p.Method != access.MethodOIDC {
				t.Errorf("%s: Identify = %+v, %v", name, p, err)
			}
			if !slices.Equal(p.Platform, []access.Role{access.PlatformAdmin}) || p.ReadsContent {
				t.Errorf("%s: principal = %+v, want an administrator without access to content", name, p)
			}
		}
		if n := len(auth.cache.entries); n != 1 {
			t.Errorf("%s: the cache has %d entries, want 1", name, n)
		}
	}
}

// The test presents each token twice, so that it also covers results that come from the token cache.
func TestTokenIsValidOnlyForTheAPIOfItsAudience(t *testing.T) {
	idp := newFakeIssuer(t)
	auth := idp.newAuthenticator()
	adminToken, dataToken := idp.adminToken(groupClaims("acme-dev")), idp.dataPlaneToken(groupClaims("acme-dev"))
	for range 2 {
		checkAdminTokenResult(t, auth, "data token on the admin API", dataToken, codeInvalid)
		checkAdminTokenResult(t, auth, "admin token on the admin API", adminToken, codeAccepted)
		if _, err := auth.IdentifyUser(t.Context(), adminToken); errorCode(err) != codeInvalid {
			t.Errorf("admin token on the data plane: error = %v", err)
		}

		user, err := auth.IdentifyUser(t.Context(), dataToken)
		requireNoError(t, err)
		if user.Owner != "ann@bank.example" || !control.IsUserID(user.ID) || user.ExpiresAt <= time.Now().UnixMilli() {
			t.Errorf("user = %+v", user)
		}
	}
}

func TestTokenCacheDoesNotConfuseTokensWithACommonPrefix(t *testing.T) {
	idp := newFakeIssuer(t)
	auth := idp.newAuthenticator()
	token := idp.adminToken(groupClaims("admins"))
	checkAdminTokenResult(t, auth, "original token", token, codeAccepted)
	if auth.cache.entries[sha256.Sum256([]byte(token))] == nil {
		t.Fatal("the cache key is not the SHA-256 of the whole token")
	}
	idp.takeFetchCount()

	variants := []string{token + "A"}
	for _, n := range []int{20, 40, len(token) / 2, len(token) - 1} {
		variants = append(variants, token[:n], token[:n]+strings.Repeat("A", len(token)-n), token[:n]+"_"+token[n+1:])
	}
	for _, variant := range variants {
		if variant != token {
			checkAdminTokenResult(t, auth, variant, variant, codeInvalid)
		}
	}
	if entries, fetches := len(auth.cache.entries), idp.takeFetchCount(); entries != 1 || fetches > onDemandFetchBurst {
		t.Errorf("the variants caused %d cache entries and %d fetches", entries-1, fetches)
	}
}

func TestTokenCacheSizeIsBounded(t *testing.T) {
	const capacity = 4
	idp := newFakeIssuer(t)
	auth := idp.newAuthenticator()
	auth.cache = newTokenCache(capacity)
	for i := range 20 {
		checkAdminTokenResult(t, auth, "new token", idp.adminToken(jsonObject{"jti": i}), codeAccepted)
		if n := len(auth.cache.entries); n > capacity {
			t.Fatalf("the cache has %d entries", n)
		}
	}
}

func FuzzToken(f *testing.F) {
	idp := newFakeIssuer(f)
	idp.rotateSigningKey(newKey(f, "EdDSA")) // Unlike ECDSA, Ed25519 has only one valid signature per message.
	auth := idp.newAuthenticator()
	valid := idp.adminToken(jsonObject{"groups": []string{"admins"}, "exp": 99999999999})
	f.Add(valid)
	f.Add(unsignedToken(f, "none", idp.claims(adminAudience, nil)))
	f.Add(hmacToken(f, "x", []byte("k"), idp.claims(adminAudience, nil)))
	f.Add("..")
	f.Add(`{"payload":"e30","signatures":[]}`)

	f.Fuzz(func(t *testing.T, token string) {
		principal, err := auth.Identify(t.Context(), token)
		if isValid := token == valid; (err == nil) != isValid || principal.IsAuthenticated() != isValid {
			t.Fatalf("Identify(%q) = %+v, %v", token, principal, err)
		}
		if !slices.Contains([]bulkhead.Code{codeAccepted, codeInvalid, codeUnavailable}, errorCode(err)) {
			t.Fatalf("unexpected error: %v", err)
		}
	})
}
