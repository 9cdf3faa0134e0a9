package authz

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"go.uber.org/zap"
)

// TokenSubject is the subject of callers who present the admin token.
const TokenSubject = "token"

// tokenRequiredMessage is the detail of every 401 response.
const tokenRequiredMessage = "a valid token is required: send the admin token or an SSO token as Authorization: Bearer TOKEN"

// Caller is the sender of one request. Only that request's goroutine may use it.
type Caller struct {
	Principal access.Principal
	// Reason is the caller's justification for the request, from the header wire.HeaderReason. It is recorded in the
	// audit log.
	Reason string
	// BearerToken is the credential of the request. It must never be logged or recorded.
	BearerToken string
	// HasSecureConnection is true if the request was encrypted on the network, or came from this machine.
	HasSecureConnection bool

	guard      *Guard
	accessRule access.Rule // which roles may perform the requested operation
	address    netip.Addr
	requestID  bulkhead.RequestID
	// forceAudit records even a read of the node or cluster status, which is normally not audited. The header
	// wire.HeaderRecord sets it.
	forceAudit            bool
	newValueForAuditEvent any    // newValueForAuditEvent is the "after" value of the request's audit event; see SetAuditAfter.
	onResponseDiscarded   func() // onResponseDiscarded frees a streamed response that will not be sent; see OnDiscard.
}

type callerContextKey struct{}

// CallerFrom returns the caller of the request that ctx belongs to. It panics if the request did not
// pass through Guard.Authenticate.
func CallerFrom(ctx context.Context) *Caller {
	caller, ok := ctx.Value(callerContextKey{}).(*Caller)
	if !ok {
		panic("internal error: a request without a caller")
	}
	return caller
}

// SetAuditAfter sets the "after" value of the audit event that records the outcome. Handlers use it
// for results that are unknown beforehand. The value must not contain secrets.
func (c *Caller) SetAuditAfter(after any) { c.newValueForAuditEvent = after }

// OnDiscard registers a function that frees the resources of a streamed response. It is called if the
// response is discarded because the read could not be recorded in the audit log.
func (c *Caller) OnDiscard(release func()) { c.onResponseDiscarded = release }

// CanSeeTenant reports whether the list that the caller requested may include rows of the tenant.
func (c *Caller) CanSeeTenant(tenant bulkhead.TenantID) bool {
	return c.CanSeeRow(tenant, "", "")
}

// CanSeeRow is like CanSeeTenant for a row that also has an environment class and an owner, such as a key.
func (c *Caller) CanSeeRow(tenant bulkhead.TenantID, class manifest.Class, owner string) bool {
	return c.accessRule.AllowsRow(c.Principal, tenant, class, owner)
}

// VisibleTenants returns the tenants in which the caller may perform the requested operation, or
// all = true if the caller may perform it everywhere.
func (c *Caller) VisibleTenants() (tenants []bulkhead.TenantID, all bool) {
	return c.accessRule.VisibleTenants(c.Principal)
}

// CheckRole returns an error unless the caller has a role in each of the tenants that allows the
// requested operation. A DescribeFunc calls it before checks whose errors could reveal information
// about the tenants, and must return its error unchanged.
func (c *Caller) CheckRole(tenants []bulkhead.TenantID) error {
	verdict, _ := c.accessRule.Decide(c.Principal, access.Resource{Tenants: tenants})
	switch verdict {
	case access.Allow:
		return nil
	case access.Hide:
		return errTenantHidden
	default:
		return Deny("%s", c.denialMessage())
	}
}

// denialMessage explains that the caller's roles do not allow the operation, and which roles do.
func (c *Caller) denialMessage() string {
	message := "permission denied: " + c.accessRule.Action + " requires one of the roles " + c.accessRule.AllowedRoles()
	if c.Principal.GroupsOmitted {
		message += "; " + access.GroupsOmittedHint
	}
	return message
}

// Reauthorize validates the caller's token again and returns an error unless the requested operation
// is still allowed on resource. Endless streams call it periodically, so that they do not outlive a
// token, a role or a grant.
func (c *Caller) Reauthorize(ctx context.Context, resource Resource) error {
	current := *c
	if !c.guard.cfg.Token.matches(c.BearerToken) {
		principal, err := c.guard.cfg.Users.Identify(ctx, c.BearerToken)
		if err != nil {
			return err
		}
		current.Principal = principal
	}
	req := &request{guard: c.guard, caller: &current, resource: resource}
	return req.authorize()
}

// Authenticate identifies the sender of r from its headers and returns r with the Caller in its
// context. pattern is the ServeMux pattern that r matches; public operations need no credential. If
// Authenticate returns false, it has already written an error response.
func (g *Guard) Authenticate(w http.ResponseWriter, r *http.Request, pattern string) (*http.Request, bool) {
	caller := &Caller{
		Principal:   access.Principal{Method: access.Anonymous},
		Reason:      strings.TrimSpace(strings.Join(r.Header.Values(wire.HeaderReason), "; ")),
		BearerToken: bearerToken(r),
		guard:       g,
		address:     peerAddress(r),
		requestID:   bulkhead.NewRequestID(time.Now()),
		forceAudit:  r.Header.Get(wire.HeaderRecord) == "true",

		HasSecureConnection: g.isSecureConnection(r),
	}

	if !g.publicPatterns[pattern] {
		principal, err := g.identify(r.Context(), caller.BearerToken)
		if err != nil {
			g.node.Log.Warn("identify the caller", zap.Error(err))
			w.Header().Set("Retry-After", "5")
			problem.Write(w, http.StatusServiceUnavailable,
				"the token cannot be verified because the identity provider is unavailable; try again")
			return nil, false
		}
		if !principal.IsAuthenticated() {
			g.cfg.OnAuthFailure(caller.address)
			w.Header().Set("WWW-Authenticate", `Bearer realm="bulkhead admin"`)
			problem.Write(w, http.StatusUnauthorized, tokenRequiredMessage)
			return nil, false
		}
		caller.Principal = principal
	}

	if !isValidAuditReason(caller.Reason) {
		problem.Write(w, http.StatusUnprocessableEntity, "the reason must be one line of at most 512 bytes of UTF-8")
		return nil, false
	}
	w.Header().Set("X-Request-Id", string(caller.requestID))
	return r.WithContext(context.WithValue(r.Context(), callerContextKey{}, caller)), true
}

// identify returns the principal to whom token belongs, or the zero Principal if the token is invalid.
// It returns an error only if the token cannot be checked now.
func (g *Guard) identify(ctx context.Context, token string) (access.Principal, error) {
	if g.cfg.Token.matches(token) {
		return access.Principal{
			Subject:      TokenSubject,
			Method:       access.MethodToken,
			Platform:     []access.Role{access.PlatformAdmin},
			ReadsContent: g.cfg.TokenReadsContent,
		}, nil
	}
	if token == "" || g.cfg.Users == nil {
		return access.Principal{}, nil
	}

	principal, err := g.cfg.Users.Identify(ctx, token)
	if err != nil {
		if bulkhead.AsError(err).Kind == bulkhead.Unauthenticated {
			return access.Principal{}, nil
		}
		return access.Principal{}, err
	}
	if !principal.IsAuthenticated() {
		g.node.Log.DPanic("internal error: the authenticator accepted a token without identifying a user")
	}
	return principal, nil
}

// bearerToken returns the bearer token of r, or "" if there is none. It requires exactly one
// Authorization header, because proxies and servers disagree on which of several counts.
func bearerToken(r *http.Request) string {
	values := r.Header.Values("Authorization")
	if len(values) != 1 {
		return ""
	}
	scheme, token, _ := strings.Cut(values[0], " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return ""
	}
	return token
}

// peerAddress returns the address of the connection's peer. It ignores headers such as
// X-Forwarded-For, which clients can forge.
func peerAddress(r *http.Request) netip.Addr {
	addrPort, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return netip.Addr{}
	}
	return addrPort.Addr().Unmap()
}

// isSecureConnection reports whether r used TLS or the loopback interface, to this node or to a trusted proxy that
// terminates TLS. Any peer is believed if it reports that the client's own connection was not encrypted.
func (g *Guard) isSecureConnection(r *http.Request) bool {
	isForwardedHTTPS := false
	for protocol := range strings.FieldsFuncSeq(r.Header.Get("X-Forwarded-Proto"), func(c rune) bool { return c == ',' || c == ' ' }) {
		if !strings.EqualFold(protocol, "https") {
			return false
		}
		isForwardedHTTPS = true
	}

	peer := peerAddress(r)
	isTrustedProxy := slices.ContainsFunc(g.cfg.TrustedProxies, func(network netip.Prefix) bool { return network.Contains(peer) })
	isEncryptedByProxy := isTrustedProxy && isForwardedHTTPS
	return r.TLS != nil || peer.IsLoopback() || isEncryptedByProxy
}

// isValidAuditReason reports whether reason is a single line that fits into an audit event.
func isValidAuditReason(reason string) bool {
	return len(reason) <= audit.MaxText && utf8.ValidString(reason) && !strings.ContainsFunc(reason, unicode.IsControl)
}
