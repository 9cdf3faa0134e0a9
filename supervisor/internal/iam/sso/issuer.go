package sso

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

// issuer verifies the tokens of one identity provider. It is safe for concurrent use.
type issuer struct {
	cfg    configs.Issuer
	client *http.Client
	log    *zap.Logger

	// keySetVersion increases when a key is withdrawn or replaced, which invalidates all cached tokens.
	keySetVersion atomic.Uint64

	mu                     sync.Mutex
	keys                   []signingKey
	keysFetchedAt          time.Time // zero until a fetch has succeeded
	currentKeysFetchNumber uint64    // sequence number of the fetch from which the field keys was filled
	// Number of key set downloads started, and thus the latest one's sequence number.
	fetchesStarted uint64
	activeFetch    *keyFetch            // nil if no fetch is in progress
	lastFetchErr   error                // result of the last completed fetch
	unknownKeyIDs  map[string]time.Time // when a fetch last failed to provide a valid key with each ID
	fetchLimiter   *rate.Limiter        // limits the fetches that tokens can trigger
}

func newIssuer(cfg configs.Issuer, transport http.RoundTripper, log *zap.Logger) (*issuer, error) {
	client, err := newHTTPClient(cfg.CAFile, transport)
	if err != nil {
		return nil, err
	}
	return &issuer{
		cfg:           cfg,
		client:        client,
		log:           log.Named("sso").With(zap.String("issuer", cfg.Issuer)),
		unknownKeyIDs: map[string]time.Time{},
		fetchLimiter:  rate.NewLimiter(rate.Every(onDemandFetchInterval), onDemandFetchBurst),
	}, nil
}

// registerMetrics exports the time since the issuer's signing keys were last fetched, which keeps growing while the
// issuer is down. registry may be nil.
func (iss *issuer) registerMetrics(registry prometheus.Registerer) error {
	if registry == nil {
		return nil
	}
	gauge := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace:   "bulkhead",
		Subsystem:   "sso",
		Name:        "keys_age_seconds",
		Help:        "Time since an identity provider's keys were fetched, or -1 before the first successful fetch.",
		ConstLabels: prometheus.Labels{"issuer": iss.cfg.Issuer},
	}, iss.keysAgeSeconds)
	if err := registry.Register(gauge); err != nil {
		return fmt.Errorf("register metrics: %w", err)
	}
	return nil
}

func (iss *issuer) keysAgeSeconds() float64 {
	iss.mu.Lock()
	defer iss.mu.Unlock()
	if iss.keysFetchedAt.IsZero() {
		return -1
	}
	return time.Since(iss.keysFetchedAt).Seconds()
}

// checkHeaderAndClaims rejects a token that would be invalid even with a correct signature.
func (iss *issuer) checkHeaderAndClaims(header tokenHeader, claims *tokenClaims, now time.Time) error {
	switch {
	case !slices.Contains(iss.cfg.Algorithms, header.Algorithm):
		return errors.New("the algorithm is not allowed")
	case len(header.Critical) > 0 || len(header.KeyID) > maxKeyIDBytes:
		return errors.New("the header has critical extensions or an overlong key ID")
	case !isIDOrAccessTokenType(header.Type):
		return errors.New("the token is neither an ID token nor an access token")
	case claims.raw["events"] != nil:
		// Security event tokens (RFC 8417), such as logout tokens, are signed with the same keys.
		return errors.New("the token is a security event token")
	case !now.Before(claims.expiresAt):
		return errors.New("the token has expired")
	case claims.notBefore.After(now):
		return errors.New("the token is not valid yet")
	case !intersects(claims.audience, iss.cfg.Audiences.Admin) && !intersects(claims.audience, iss.cfg.Audiences.Data):
		return errors.New("the token is for another audience")
	}
	return nil
}

// isIDOrAccessTokenType reports whether a typ header is absent or denotes an ID token or an access token.
func isIDOrAccessTokenType(typ string) bool {
	typ = strings.TrimPrefix(strings.ToLower(typ), "application/")
	return typ == "" || typ == "jwt" || typ == "at+jwt" || typ == "id+jwt"
}

// verifySignature checks a token's signature and returns the value of iss.keySetVersion for the keys that it used,
// by which the cache later detects withdrawn keys. If no key verifies the token, it fetches the keys again. It does
// so even for a known key ID, because some issuers replace a key without changing its ID.
func (iss *issuer) verifySignature(ctx context.Context, token string, header tokenHeader) (keySetVersion uint64, err error) {
	fetchesBeforeToken := iss.startedKeyFetchCount()
	for {
		candidates := iss.candidateKeys(header)
		if iss.isSignedByAny(ctx, token, candidates.keys) {
			return candidates.keySetVersion, nil
		}

		// Only a fetch that started after the token arrived is certain to include the token's key.
		if candidates.fetchSeq > fetchesBeforeToken {
			iss.rememberUnknownKeyID(header.KeyID)
			return 0, errInvalidToken.WithCause(errors.New("no current key of the issuer verifies the token"))
		}
		if iss.isRecentlyUnknownKeyID(header.KeyID) {
			return 0, errInvalidToken.WithCause(errors.New("a recent fetch found no valid key with this ID"))
		}

		err := iss.refreshKeysOnDemand(ctx)
		if err == nil {
			continue
		}
		if header.KeyID != "" && len(candidates.keys) > 0 {
			return 0, errInvalidToken.WithCause(fmt.Errorf("the signature does not match the known key: %w", err))
		}
		return 0, errIssuerUnavailable.WithCause(fmt.Errorf("keys of %s: %w", iss.cfg.Issuer, err))
	}
}

// isSignedByAny reports whether one of keys has signed the token.
func (iss *issuer) isSignedByAny(ctx context.Context, token string, keys []crypto.PublicKey) bool {
	if len(keys) == 0 {
		return false
	}
	// checkHeaderAndClaims has checked the audience and the expiry. The verifier supports neither several
	// audiences nor clock skew.
	config := &oidc.Config{SupportedSigningAlgs: iss.cfg.Algorithms, SkipClientIDCheck: true, SkipExpiryCheck: true}
	_, err := oidc.NewVerifier(iss.cfg.Issuer, &oidc.StaticKeySet{PublicKeys: keys}, config).Verify(ctx, token)
	return err == nil
}
