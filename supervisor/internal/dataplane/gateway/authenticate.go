package gateway

import (
	"context"
	"net/netip"
	"time"

	"go.uber.org/zap"

	"github.com/bulkhead-ai/bulkhead"
)

// authenticate finds the request's tenant from the credentials alone. Clients often send
// a placeholder beside their key, so a credential that grants nothing does not count; two
// that do are an error. All are looked up in any case, and every invalid one costs the
// same work and gets the same response: clients cannot learn why a key is refused, and a
// guess tells no more beside a valid key than alone.
func (x *exchange) authenticate() *bulkhead.Error {
	var room [4]string
	creds, err := findCredentials(room[:0], x.r.Header)
	if err != nil {
		return err
	}
	var grant Identity
	granted, refusal := 0, errKey
	for _, cred := range creds {
		g, err := x.lookup(cred)
		if err == nil {
			granted++
			grant = g
		} else if refusal == errKey || err.Kind == bulkhead.Unavailable {
			refusal = err
		}
	}
	switch {
	case granted == 1:
		return x.enter(&grant)
	case granted > 1:
		return errCredentials
	case refusal.Kind == bulkhead.Unauthenticated:
		return x.refused(refusal)
	case refusal.Kind == bulkhead.PermissionDenied:
		x.g.cfg.OnAuthFailure(x.client)
	}
	return refusal
}

// lookup returns what a credential grants: a key, or the token of a person from the
// identity provider. A suspended tenant's credential grants something, too.
func (x *exchange) lookup(cred string) (grant Identity, err *bulkhead.Error) {
	ready, found, refusal := x.g.cfg.Keys.Ready(), true, errKey
	if x.g.cfg.Tokens != nil && isToken(cred) {
		if grant, err = x.person(x.r.Context(), cred); err != nil {
			return Identity{}, err
		}
		found, refusal = grant.User != nil, errToken
	} else {
		sum, ok := hashKey(cred)
		grant, found = x.g.cfg.Keys.Lookup(&sum)
		if !ok {
			return Identity{}, errKey
		}
	}
	switch {
	case !ready && !grant.Revoked && (!found || grant.TenantSuspended || grant.KeySuspended):
		return Identity{}, errCluster // this node's table may be outdated
	case !found || grant.Revoked || x.expired(&grant) || grant.Tenant == "":
		return Identity{}, refusal
	}
	return grant, nil
}

// person returns the grant of the person whom token names. Errors of unexpected kinds
// become errIdentity (503), so that a failing identity provider never looks like an
// invalid token.
func (x *exchange) person(ctx context.Context, token string) (Identity, *bulkhead.Error) {
	grant, err := x.g.cfg.Tokens.Authenticate(ctx, token)
	if err == nil {
		return grant, nil
	}
	e := bulkhead.AsError(err)
	if e.Kind != bulkhead.Unauthenticated && e.Kind != bulkhead.PermissionDenied && e.Kind != bulkhead.Unavailable {
		e = errIdentity.WithCause(err)
	}
	if e.Kind == bulkhead.Unavailable {
		x.g.cfg.Log.Warn("identity provider", zap.String("request", string(x.id)), zap.Error(err))
	}
	return Identity{}, e
}

func (x *exchange) expired(g *Identity) bool {
	return g.ExpiresAt != 0 && x.started.UnixMilli() >= g.ExpiresAt
}

// refused counts a wrong credential for the client's address. It returns err, or
// errAuthRate if the address has sent too many wrong credentials.
func (x *exchange) refused(err *bulkhead.Error) *bulkhead.Error {
	x.g.cfg.OnAuthFailure(x.client)
	if x.g.guard.failed(x.client, time.Now()) {
		x.g.metrics.authLimited.Inc()
		return errAuthRate
	}
	return err
}

// enter assigns the request to the tenant of g. It fails if the tenant or the key is suspended, or
// the key does not allow the client's address.
func (x *exchange) enter(g *Identity) *bulkhead.Error {
	x.grant = *g
	x.tenant = x.g.tenantOf(g.Tenant)
	if g.TenantSuspended {
		return errSuspended
	}
	if g.KeySuspended {
		return errPaused
	}
	if len(g.Sources) > 0 && !from(g.Sources, x.client) {
		x.g.cfg.OnAuthFailure(x.client)
		return errSource
	}
	return nil
}

// from reports whether addr is in one of the sources. addr must be that of
// exchange.client, because clients can forge the addresses in headers.
func from(sources []netip.Prefix, addr netip.Addr) bool {
	for _, s := range sources {
		if s.Contains(addr) {
			return true
		}
	}
	return false
}
