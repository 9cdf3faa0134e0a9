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

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// MaxTokenBytes bounds the bytes of a token. One with 200 groups, the most that Entra writes
// into a token, has 12,000.
const MaxTokenBytes = 24 << 10

// The errors a caller of Identify and Person gets. They are values that nobody
// changes: every wrong token gets the same bytes.
var (
	errToken = bulkhead.NewError(bulkhead.CodeInvalidToken, "The token is not valid.")

	errNoPlace  = bulkhead.NewError(bulkhead.CodeMemberNotAllowed, "The holder of this token may not send requests.")
	errNoGroups = bulkhead.NewError(bulkhead.CodeMemberNotAllowed, "The holder of this token may not send requests: "+access.GroupsOmittedHint+".")

	errUnavailable = &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeIdentityProviderUnavailable, RetryAfter: 5 * time.Second,
		Message: "The identity provider is not available at the moment."}
)

// Config of People.
type Config struct {
	Issuers []configs.Issuer // as validated and completed by configs; at least one
	// Tenants returns the tenants that there are now, and Owner the e-mail address of who
	// owns one, "" if there is none of that name. Both are called concurrently and must not block.
	Tenants func() []bulkhead.TenantID
	Owner   func(bulkhead.TenantID) string
	Metrics prometheus.Registerer // nil = none
	Log     *zap.Logger           // nil = none; never sees a token

	transport http.RoundTripper // tests; nil = the network
}

// Authenticator identifies people by their tokens. It is safe for concurrent use.
type Authenticator struct {
	cfg     Config
	issuers map[string]*issuer // by iss
	cache   *cache
}

// User is a person on the data plane.
type User struct {
	ID     bulkhead.KeyID // control.UserID: the same person's for ever
	Tenant bulkhead.TenantID
	control.User
}

// New reads the issuers' root certificates. It asks nobody anything yet.
func New(cfg Config) (*Authenticator, error) {
	if len(cfg.Issuers) == 0 || cfg.Tenants == nil || cfg.Owner == nil {
		return nil, errors.New("sso: issuers and tenants are required")
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	p := &Authenticator{cfg: cfg, issuers: map[string]*issuer{}, cache: newCache(maxCached)}
	for _, c := range cfg.Issuers {
		i, err := newIssuer(c, cfg.transport, cfg.Log)
		if err != nil {
			return nil, fmt.Errorf("identity provider %s: %w", c.Issuer, err)
		}
		p.issuers[c.Issuer] = i
		if err := i.export(cfg.Metrics); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// Run keeps the issuers' keys fresh until ctx is done. Without it tokens work as
// well, but a withdrawn key is not noticed.
func (p *Authenticator) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, i := range p.issuers {
		wg.Go(func() { i.keepFresh(ctx) })
	}
	wg.Wait()
}

// Identify returns who asks the admin API, perhaps without any role. Its error is
// a *bulkhead.Error of kind Unauthenticated or Unavailable.
func (p *Authenticator) Identify(ctx context.Context, token string) (access.Principal, error) {
	v, err := p.verified(ctx, token, func(i *issuer) []string { return i.conf.Audiences.Admin })
	if err != nil {
		return access.Principal{}, err
	}
	return p.principal(v), nil
}

// IdentifyUser returns who asks the data plane, and where the requests are booked. Its
// error is a *bulkhead.Error of kind Unauthenticated, Unavailable or, for a known
// person without a place, PermissionDenied.
func (p *Authenticator) IdentifyUser(ctx context.Context, token string) (User, error) {
	v, err := p.verified(ctx, token, func(i *issuer) []string { return i.conf.Audiences.Data })
	if err != nil {
		return User{}, err
	}
	rule, tenant := p.place(v)
	switch {
	case rule == nil && v.leftOut:
		return User{}, errNoGroups
	case rule == nil:
		return User{}, errNoPlace
	}
	return User{ID: v.person, Tenant: tenant, User: control.User{
		Project: rule.Project, Env: rule.Env, Account: rule.ServiceAccount, Owner: v.owner, ExpiresAt: v.expires.UnixMilli(),
	}}, nil
}

// verified checks a token for the surface whose audiences are asked for.
func (p *Authenticator) verified(ctx context.Context, token string, audiences func(*issuer) []string) (*identity, error) {
	if len(token) > MaxTokenBytes {
		return nil, errToken
	}
	sum := sha256.Sum256([]byte(token))
	now := time.Now()
	v := p.cache.get(sum, now)
	if v == nil {
		var err error
		if v, err = p.check(ctx, token, now); err != nil {
			return nil, err
		}
		p.cache.put(sum, v, now)
	}
	if !overlap(v.audience, audiences(v.issuer)) {
		return nil, errToken
	}
	return v, nil
}

// check is verified for a token that was not seen before. What can be refused by
// what the token says itself is refused first, and asks nobody.
func (p *Authenticator) check(ctx context.Context, token string, now time.Time) (*identity, error) {
	head, claims, err := parse(token)
	if err != nil {
		return nil, errToken.WithCause(err)
	}
	i := p.issuers[claims.issuer]
	if i == nil {
		return nil, errToken.WithCause(errors.New("no such issuer"))
	}
	if err := i.plausible(head, claims, now); err != nil {
		return nil, errToken.WithCause(err)
	}
	generation, err := i.verify(ctx, token, head)
	if err != nil {
		return nil, err
	}
	return i.identity(claims, generation), nil
}

// overlap reports whether two lists have a member in common.
func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}
