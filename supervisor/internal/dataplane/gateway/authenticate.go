package gateway

import (
	"context"
	"net/netip"
	"time"

	"go.uber.org/zap"

	"github.com/bulkhead-ai/bulkhead"
)

// authenticate determines the request's tenant from its credentials alone. Clients often send a
// placeholder next to their real key, so invalid credentials are ignored if exactly one is
// valid. Two valid credentials are an error. Every credential is looked up, and every invalid
// one costs the same work and gets the same response, so a client cannot learn why a key was
// rejected, nor test guesses by sending them next to a valid key.
func (x *exchange) authenticate() *bulkhead.Error {
	var buf [4]string
	creds, err := findCredentials(buf[:0], x.r.Header)
	if err != nil {
		return err
	}
	var identity Identity
	valid, rejection := 0, errInvalidKey
	for _, cred := range creds {
		candidate, err := x.lookupCredential(cred)
		if err == nil {
			valid++
			identity = candidate
		} else if rejection == errInvalidKey || err.Kind == bulkhead.Unavailable {
			rejection = err
		}
	}
	switch {
	case valid == 1:
		return x.setIdentity(&identity)
	case valid > 1:
		return errAmbiguousCredentials
	case rejection.Kind == bulkhead.Unauthenticated:
		return x.recordAuthFailure(rejection)
	case rejection.Kind == bulkhead.PermissionDenied:
		x.g.cfg.OnAuthFailure(x.clientAddr)
	}
	return rejection
}

// lookupCredential returns the identity behind an API key or a user's token. It also succeeds
// for a suspended key or tenant; setIdentity rejects these.
func (x *exchange) lookupCredential(cred string) (identity Identity, err *bulkhead.Error) {
	ready := x.g.cfg.Keys.Ready()
	var found bool
	rejection := errInvalidKey
	if x.g.cfg.Tokens != nil && isToken(cred) {
		if identity, err = x.authenticateToken(x.r.Context(), cred); err != nil {
			return Identity{}, err
		}
		found, rejection = identity.User != nil, errInvalidToken
	} else {
		sum, ok := hashKey(cred)
		identity, found = x.g.cfg.Keys.Lookup(&sum)
		if !ok {
			return Identity{}, errInvalidKey
		}
	}

	// An outdated key table may lack a new key, or still show a suspension that has been lifted.
	mayBeStale := !found || identity.TenantSuspended || identity.KeySuspended
	switch {
	case !ready && !identity.Revoked && mayBeStale:
		return Identity{}, errClusterUnavailable
	case !found || identity.Revoked || x.identityExpired(&identity) || identity.Tenant == "":
		return Identity{}, rejection
	}
	return identity, nil
}

// authenticateToken returns the identity of the user to whom token was issued. Errors of
// unexpected kinds become errIdentityProviderUnavailable (503), so that a failing identity provider never
// looks like an invalid token.
func (x *exchange) authenticateToken(ctx context.Context, token string) (Identity, *bulkhead.Error) {
	identity, err := x.g.cfg.Tokens.Authenticate(ctx, token)
	if err == nil {
		return identity, nil
	}
	e := bulkhead.AsError(err)
	if e.Kind != bulkhead.Unauthenticated && e.Kind != bulkhead.PermissionDenied && e.Kind != bulkhead.Unavailable {
		e = errIdentityProviderUnavailable.WithCause(err)
	}
	if e.Kind == bulkhead.Unavailable {
		x.g.cfg.Log.Warn("identity provider is unavailable", zap.String("request", string(x.id)), zap.Error(err))
	}
	return Identity{}, e
}

func (x *exchange) identityExpired(identity *Identity) bool {
	return identity.ExpiresAt != 0 && x.startedAt.UnixMilli() >= identity.ExpiresAt
}

// recordAuthFailure counts a wrong credential for the client's address. It returns err, or
// errAuthRateLimited if the address has sent too many wrong credentials.
func (x *exchange) recordAuthFailure(err *bulkhead.Error) *bulkhead.Error {
	x.g.cfg.OnAuthFailure(x.clientAddr)
	if x.g.ipLimiter.recordFailure(x.clientAddr, time.Now()) {
		x.g.metrics.authRateLimited.Inc()
		return errAuthRateLimited
	}
	return err
}

// setIdentity assigns the request to the tenant of identity. It fails if the tenant or the key
// is suspended, or if the key may not be used from the client's address.
func (x *exchange) setIdentity(identity *Identity) *bulkhead.Error {
	x.identity = *identity
	x.tenant = x.g.tenantOf(identity.Tenant)
	if identity.TenantSuspended {
		return bulkhead.CodeTenantSuspended.Errorf("Tenant %q is suspended.", identity.Tenant)
	}
	if identity.KeySuspended {
		return bulkhead.CodeKeySuspended.Errorf("API key %q is suspended.", identity.Key)
	}
	if len(identity.Sources) > 0 && !containsAddr(identity.Sources, x.clientAddr) {
		x.g.cfg.OnAuthFailure(x.clientAddr)
		return bulkhead.CodeSourceNotAllowed.Errorf("The API key may not be used from the IP address %s.", x.clientAddr)
	}
	return nil
}

// containsAddr reports whether addr is in one of the prefixes.
func containsAddr(prefixes []netip.Prefix, addr netip.Addr) bool {
	for _, s := range prefixes {
		if s.Contains(addr) {
			return true
		}
	}
	return false
}
