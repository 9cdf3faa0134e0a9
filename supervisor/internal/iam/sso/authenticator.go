package sso

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
)

// MaxTokenBytes is the maximum length of a token. Microsoft Entra includes up to 200 groups, which makes a
// token about 12,000 bytes long.
const MaxTokenBytes = 24 << 10

// These errors do not depend on the token, so that a response does not reveal which check failed.
var (
	errInvalidToken           = bulkhead.CodeInvalidToken.Err()
	errUserMayNotSendRequests = bulkhead.NewError(bulkhead.CodeMemberNotAllowed,
		"This user may not send inference requests. Ask an administrator to add a matching entry to request_scopes.")
	errGroupsOmitted = bulkhead.NewError(bulkhead.CodeMemberNotAllowed,
		"This user may not send inference requests: "+access.GroupsOmittedHint+".")

	errIssuerUnavailable = &bulkhead.Error{
		Kind:       bulkhead.Unavailable,
		Code:       bulkhead.CodeIdentityProviderUnavailable,
		Message:    "The identity provider is not available at the moment.",
		RetryAfter: 5 * time.Second,
	}
)

// Config configures an Authenticator. Its functions are called concurrently and must not block.
type Config struct {
	// Issuers must not be empty, and must have been validated by package configs.
	Issuers []configs.Issuer
	// Tenants returns the tenants that currently exist. It is required.
	Tenants func() []bulkhead.TenantID
	// Owner returns the email address of a tenant's owner, or "" if the tenant does not exist. It is required.
	Owner func(bulkhead.TenantID) string

	Metrics prometheus.Registerer
	Log     *zap.Logger

	transport http.RoundTripper // replaces the network in tests
}

// Authenticator identifies users by their tokens. It is safe for concurrent use.
type Authenticator struct {
	cfg          Config
	issuersByURL map[string]*issuer // by URL, which is the value of the iss claim
	cache        *tokenCache
}

// User is an authenticated user of the data plane, with the tenant, project, environment and account to which the
// user's requests are charged.
type User struct {
	ID     bulkhead.KeyID // derived from the issuer and the subject; see control.UserID
	Tenant bulkhead.TenantID
	control.User
}

// New returns an Authenticator. It reads the issuers' CA files but does not contact the issuers.
func New(cfg Config) (*Authenticator, error) {
	if len(cfg.Issuers) == 0 || cfg.Tenants == nil || cfg.Owner == nil {
		return nil, errors.New("sso: Issuers, Tenants and Owner are required")
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}

	a := &Authenticator{cfg: cfg, issuersByURL: map[string]*issuer{}, cache: newTokenCache(maxCachedTokens)}
	for _, issuerConfig := range cfg.Issuers {
		iss, err := newIssuer(issuerConfig, cfg.transport, cfg.Log)
		if err != nil {
			return nil, fmt.Errorf("identity provider %s: %w", issuerConfig.Issuer, err)
		}
		if err := iss.registerMetrics(cfg.Metrics); err != nil {
			return nil, err
		}
		a.issuersByURL[issuerConfig.Issuer] = iss
	}
	return a, nil
}

// Run refreshes the issuers' keys periodically until ctx is canceled. Tokens can be verified without it, but the
// removal of a signing key by its issuer may then go unnoticed.
func (a *Authenticator) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, iss := range a.issuersByURL {
		wg.Go(func() { iss.refreshKeysPeriodically(ctx) })
	}
	wg.Wait()
}

// Client returns the HTTP client for a configured issuer, or nil if there is no such issuer.
func (a *Authenticator) Client(issuerURL string) *http.Client {
	if iss := a.issuersByURL[issuerURL]; iss != nil {
		return iss.client
	}
	return nil
}

// Identify returns the principal of a token for the admin API. The principal may have no role. An error is a
// *bulkhead.Error of kind Unauthenticated or Unavailable.
func (a *Authenticator) Identify(ctx context.Context, token string) (access.Principal, error) {
	id, err := a.authenticate(ctx, token)
	if err != nil {
		return access.Principal{}, err
	}
	if !intersects(id.audience, id.issuer.cfg.Audiences.Admin) {
		return access.Principal{}, errInvalidToken
	}
	return a.principal(id), nil
}

// IdentifyUser returns the user of a token for the data plane. An error is a *bulkhead.Error of kind
// Unauthenticated, Unavailable or, if no configured rule lets the user send requests for a tenant,
// PermissionDenied.
func (a *Authenticator) IdentifyUser(ctx context.Context, token string) (User, error) {
	id, err := a.authenticate(ctx, token)
	if err != nil {
		return User{}, err
	}
	if !intersects(id.audience, id.issuer.cfg.Audiences.Data) {
		return User{}, errInvalidToken
	}

	scope, tenant := a.findScopeRuleAndTenant(id)
	if scope == nil && id.groupsOmitted {
		return User{}, errGroupsOmitted
	}
	if scope == nil {
		return User{}, errUserMayNotSendRequests
	}
	return User{ID: id.userID, Tenant: tenant, User: control.User{
		Project:   scope.Project,
		Env:       scope.Env,
		Account:   scope.ServiceAccount,
		Owner:     id.userNameForUsageRecords(),
		ExpiresAt: id.expiresAt.UnixMilli(),
	}}, nil
}

// authenticate returns the identity of a token from the cache or by verifying it. The caller must check that the
// audience is the one of the API (admin or data plane) that received the token.
func (a *Authenticator) authenticate(ctx context.Context, token string) (*identity, error) {
	if len(token) > MaxTokenBytes {
		return nil, errInvalidToken
	}
	hash, now := sha256.Sum256([]byte(token)), time.Now()
	if id := a.cache.get(hash, now); id != nil {
		return id, nil
	}

	id, err := a.verify(ctx, token, now)
	if err != nil {
		return nil, err
	}
	a.cache.put(hash, id, now)
	return id, nil
}

// verify checks a token that is not in the cache. The signature comes last, so that a token that is invalid
// for another reason cannot cause a request to the issuer.
func (a *Authenticator) verify(ctx context.Context, token string, now time.Time) (*identity, error) {
	header, claims, err := parseToken(token)
	if err != nil {
		return nil, errInvalidToken.WithCause(err)
	}
	iss := a.issuersByURL[claims.issuer]
	if iss == nil {
		return nil, errInvalidToken.WithCause(errors.New("unknown issuer"))
	}
	if err := iss.checkHeaderAndClaims(header, claims, now); err != nil {
		return nil, errInvalidToken.WithCause(err)
	}

	keySetVersion, err := iss.verifySignature(ctx, token, header)
	if err != nil {
		return nil, err
	}
	return newIdentity(iss, claims, keySetVersion), nil
}

// intersects reports whether two lists have an element in common.
func intersects(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}
