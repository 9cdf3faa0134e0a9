package sso

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/prometheus/client_golang/prometheus"
)

// startAuthenticator runs an Authenticator for idp until the test ends, and waits for its first fetch. It
// must be called in a synctest bubble.
func startAuthenticator(t *testing.T, idp *fakeIssuer) *Authenticator {
	t.Helper()
	auth := idp.newAuthenticator()
	var wg sync.WaitGroup
	wg.Go(func() { auth.Run(t.Context()) })
	t.Cleanup(wg.Wait)
	synctest.Wait()
	return auth
}

// checkKeySetFetchesAtMost checks that the key set was requested at most limit times since the last call of
// idp.takeFetchCount.
func checkKeySetFetchesAtMost(t *testing.T, idp *fakeIssuer, cause string, limit int) {
	t.Helper()
	if n := idp.takeFetchCount(); n > limit {
		t.Errorf("%s caused %d fetches, want at most %d", cause, n, limit)
	}
}

// blockedTransport returns a transport that holds requests to idp until release is closed.
func blockedTransport(idp *fakeIssuer, release <-chan struct{}) roundTripFunc {
	return func(req *http.Request) (*http.Response, error) {
		select {
		case <-release:
			return idp.RoundTrip(req)
		case <-req.Context().Done():
			return nil, req.Context().Err()
		}
	}
}

func TestFirstTokenSignedWithARotatedIssuerKeyIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idp := newFakeIssuer(t)
		auth := startAuthenticator(t, idp)
		oldToken := idp.adminToken(nil)
		checkAdminTokenResult(t, auth, "old key", oldToken, codeAccepted)

		idp.rotateSigningKey(newKey(t, "EdDSA"))
		checkAdminTokenResult(t, auth, "new key", idp.adminToken(nil), codeAccepted)
		checkAdminTokenResult(t, auth, "cached token of the withdrawn key", oldToken, codeInvalid)
	})
}

func TestIssuerCanReplaceItsSigningKeyWithoutChangingTheKeyID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idp := newFakeIssuer(t)
		auth := startAuthenticator(t, idp)
		oldToken := idp.adminToken(nil)
		checkAdminTokenResult(t, auth, "old key", oldToken, codeAccepted)

		idp.rotateSigningKey(newKey(t, "ES256").withID(idp.signingKey.id))
		checkAdminTokenResult(t, auth, "new key", idp.adminToken(nil), codeAccepted)
		checkAdminTokenResult(t, auth, "cached token of the replaced key", oldToken, codeInvalid)

		idp.takeFetchCount()
		for i := range 100 {
			checkAdminTokenResult(t, auth, "forged token", flipSignatureBit(t, idp.adminToken(jsonObject{"jti": i})), codeInvalid)
		}
		checkKeySetFetchesAtMost(t, idp, "forged tokens with a known key ID", 1)
	})
}

func TestBackgroundRefreshNoticesThatTheIssuerRemovedASigningKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idp := newFakeIssuer(t)
		auth := startAuthenticator(t, idp)
		token := idp.adminToken(nil)
		idp.publishKey(newKey(t, "ES256"))
		time.Sleep(2 * keyRefreshInterval)
		checkAdminTokenResult(t, auth, "after another key was added", token, codeAccepted)

		idp.rotateSigningKey(newKey(t, "ES256"))
		time.Sleep(keyRefreshInterval + time.Second)
		checkAdminTokenResult(t, auth, "after the key was withdrawn", token, codeInvalid)
	})
}

func TestIssuerThatIsDownAtStartCauses503UntilItRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idp := newFakeIssuer(t)
		idp.setDown(true)
		auth := startAuthenticator(t, idp)
		for range 20 { // more attempts than the rate limit on key fetches allows
			_, err := auth.Identify(t.Context(), idp.adminToken(nil))
			if coded := bulkhead.AsError(err); errorCode(err) != codeUnavailable || coded.Status() != 503 || coded.RetryAfter <= 0 {
				t.Fatalf("error on the admin API = %v, want a retryable 503", err)
			}
			if _, err := auth.IdentifyUser(t.Context(), idp.dataPlaneToken(nil)); errorCode(err) != codeUnavailable {
				t.Fatalf("error on the data plane = %v, want code %s", err, codeUnavailable)
			}
		}
		checkAdminTokenResult(t, auth, "unsigned token", unsignedToken(t, "none", idp.claims(adminAudience, nil)), codeInvalid)

		idp.setDown(false)
		time.Sleep(maxRetryDelay)
		checkAdminTokenResult(t, auth, "after the recovery", idp.adminToken(nil), codeAccepted)
	})
}

func TestKnownKeysKeepWorkingWhileTheIssuerIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idp := newFakeIssuer(t)
		auth := startAuthenticator(t, idp)
		cached := idp.adminToken(nil)
		checkAdminTokenResult(t, auth, "before the outage", cached, codeAccepted)

		idp.setDown(true)
		time.Sleep(3 * keyRefreshInterval)
		checkAdminTokenResult(t, auth, "cached token", cached, codeAccepted)
		checkAdminTokenResult(t, auth, "new token of a known key", idp.adminToken(nil), codeAccepted)
		checkAdminTokenResult(t, auth, "unknown key", newKey(t, "ES256").sign(t, nil, idp.claims(adminAudience, nil)), codeUnavailable)
		checkAdminTokenResult(t, auth, "wrong signature of a known key", flipSignatureBit(t, idp.adminToken(nil)), codeInvalid)

		time.Sleep(time.Hour)
		checkAdminTokenResult(t, auth, "expired token", cached, codeInvalid)
	})
}

func TestKeySetFetchesCausedByTokensWithUnknownKeysAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idp := newFakeIssuer(t)
		auth := startAuthenticator(t, idp)
		attackerKey := newKey(t, "ES256")
		sendForged := func(keyNumber int) bulkhead.Code {
			token := attackerKey.withID(fmt.Sprint("k", keyNumber)).sign(t, nil, idp.claims(adminAudience, nil))
			_, err := auth.Identify(t.Context(), token)
			return errorCode(err)
		}

		idp.takeFetchCount()
		for range 100 {
			if got := sendForged(-1); got != codeInvalid {
				t.Fatalf("repeated unknown key: code %q", got)
			}
		}
		checkKeySetFetchesAtMost(t, idp, "one repeated unknown key", 1)

		results := map[bulkhead.Code]int{}
		for i := range 100 {
			results[sendForged(i)]++
			checkAdminTokenResult(t, auth, "known key during the flood", idp.adminToken(jsonObject{"jti": i}), codeAccepted)
		}
		checkKeySetFetchesAtMost(t, idp, "100 unknown keys", onDemandFetchBurst)
		if results[codeInvalid] == 0 || results[codeInvalid]+results[codeUnavailable] != 100 {
			t.Errorf("results of the forged tokens = %v", results)
		}

		// A token signed with a genuine new key must not be reported as invalid merely because the rate limit on
		// key fetches is exhausted.
		idp.rotateSigningKey(newKey(t, "ES256"))
		checkAdminTokenResult(t, auth, "new key while fetches are limited", idp.adminToken(nil), codeUnavailable)
		time.Sleep(onDemandFetchInterval)
		checkAdminTokenResult(t, auth, "new key after the interval", idp.adminToken(nil), codeAccepted)

		idp.takeFetchCount()
		for i := range 600 {
			sendForged(1000 + i)
			time.Sleep(100 * time.Millisecond)
		}
		checkKeySetFetchesAtMost(t, idp, "a minute of unknown keys", 7)
	})
}

func TestConcurrentRequestsShareOneKeySetFetchEvenIfSomeAreCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idp := newFakeIssuer(t)
		release := make(chan struct{})
		auth := mustNewAuthenticator(t, newConfig(issuerURL, blockedTransport(idp, release)))
		cancelable, cancel := context.WithCancel(t.Context())

		var wg sync.WaitGroup
		for i := range 50 {
			token := idp.adminToken(jsonObject{"jti": i})
			ctx := t.Context()
			if i%2 == 0 {
				ctx = cancelable
			}
			wg.Go(func() {
				_, err := auth.Identify(ctx, token)
				wasCanceled := ctx.Err() != nil && errors.Is(err, context.Canceled)
				if err != nil && !wasCanceled {
					t.Errorf("request %d: %v", i, err)
				}
			})
			// Waiting here ensures that the key fetch is started by the first request, which is canceled later.
			synctest.Wait()
		}

		cancel()
		synctest.Wait()
		close(release)
		wg.Wait()
		checkKeySetFetchesAtMost(t, idp, "50 concurrent requests", 1)
	})
}

func TestKeySetFetchFromAHangingIssuerTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idp := newFakeIssuer(t)
		auth := mustNewAuthenticator(t, newConfig(issuerURL, blockedTransport(idp, nil)))
		start := time.Now()
		checkAdminTokenResult(t, auth, "hanging issuer", idp.adminToken(nil), codeUnavailable)
		if elapsed := time.Since(start); elapsed != keyFetchTimeout {
			t.Errorf("the request took %s, want %s", elapsed, keyFetchTimeout)
		}
	})
}

func TestCachedTokenExpiresOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idp := newFakeIssuer(t)
		auth := startAuthenticator(t, idp)
		token := idp.adminToken(jsonObject{"exp": time.Now().Unix()})
		checkAdminTokenResult(t, auth, "at exp", token, codeAccepted)
		time.Sleep(maxClockSkew - time.Second)
		checkAdminTokenResult(t, auth, "just within the clock skew", token, codeAccepted)
		time.Sleep(time.Second)
		checkAdminTokenResult(t, auth, "after the clock skew", token, codeInvalid)
	})
}

func TestTokenIssuersHaveSeparateKeysUserIDsAndOutages(t *testing.T) {
	a, b := newFakeIssuer(t), newFakeIssuer(t)
	a.url = "https://a.example"
	b.url = "https://b.example"
	byHost := map[string]*fakeIssuer{"a.example": a, "b.example": b}
	cfg := newConfig(a.url, roundTripFunc(func(req *http.Request) (*http.Response, error) { return byHost[req.URL.Host].RoundTrip(req) }))
	cfg.Issuers = append(cfg.Issuers, issuerConfig(b.url))
	auth := mustNewAuthenticator(t, cfg)

	if principal, err := auth.Identify(t.Context(), a.adminToken(nil)); err != nil || principal.Issuer != a.url {
		t.Fatalf("Identify = %+v, %v; want a principal of %s", principal, err, a.url)
	}
	userOfA, err := auth.IdentifyUser(t.Context(), a.dataPlaneToken(groupClaims("acme-dev")))
	requireNoError(t, err)
	userOfB, err := auth.IdentifyUser(t.Context(), b.dataPlaneToken(groupClaims("acme-dev")))
	requireNoError(t, err)
	if userOfA.ID == userOfB.ID {
		t.Errorf("the same subject has the ID %s at both issuers", userOfA.ID)
	}

	checkAdminTokenResult(t, auth, "claims of a with the key of b", b.signingKey.sign(t, nil, a.claims(adminAudience, nil)), codeInvalid)
	a.setDown(true)
	checkAdminTokenResult(t, auth, "token of b while a is down", b.adminToken(nil), codeAccepted)
}

func TestAgeOfIssuerKeysIsExportedAsAMetric(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idp := newFakeIssuer(t)
		registry := prometheus.NewRegistry()
		cfg := newConfig(issuerURL, idp)
		cfg.Metrics = registry
		auth := mustNewAuthenticator(t, cfg)
		checkAge := func(want float64) {
			t.Helper()
			families, err := registry.Gather()
			if err != nil || len(families) != 1 || families[0].GetName() != "bulkhead_sso_keys_age_seconds" {
				t.Fatalf("Gather = %v, %v", families, err)
			}
			if got := families[0].GetMetric()[0].GetGauge().GetValue(); got != want {
				t.Errorf("age = %v, want %v", got, want)
			}
		}

		checkAge(-1)
		checkAdminTokenResult(t, auth, "first token", idp.adminToken(nil), codeAccepted)
		time.Sleep(time.Minute)
		checkAge(60)
	})
}
