package admin

import (
	"context"
	"net/http"
	"net/netip"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/danielgtaylor/huma/v2"
	"go.uber.org/zap"
)

const (
	reasonHeader = wire.HeaderReason
	tokenSubject = "token" // subject of callers with the admin token
)

// Authenticator identifies people by their bearer tokens. Methods may be called concurrently.
type Authenticator interface {
	// Identify returns the person to whom token belongs. It returns a *bulkhead.Error of
	// kind Unauthenticated if the token is not valid, and of kind Unavailable if that
	// cannot be checked now.
	Identify(ctx context.Context, token string) (access.Principal, error)
}

// caller is the sender of a request, with the properties that every event records.
type caller struct {
	principal access.Principal
	address   netip.Addr
	request   bulkhead.RequestID
	reason    string
	token     string // the bearer token
	record    bool   // see wire.HeaderRecord
	// Only the request's own goroutine may use after and drop.
	after any    // see noteAfter
	drop  func() // see onDrop
}

type callerKey struct{}

func callerOf(ctx context.Context) *caller {
	c, ok := ctx.Value(callerKey{}).(*caller)
	if !ok {
		panic("internal error: a request without a caller")
	}
	return c
}

// principalOf returns the sender of the request. It is never the zero Principal.
func principalOf(ctx context.Context) access.Principal { return callerOf(ctx).principal }

// noteAfter sets the 'after' value of the event that records the outcome, for values
// that only the handler knows. It must not contain secrets.
func noteAfter(ctx context.Context, after any) { callerOf(ctx).after = after }

// onDrop registers release, which frees the resources of a streamed response. It is
// called if the response is dropped because it cannot be recorded.
func onDrop(ctx context.Context, release func()) { callerOf(ctx).drop = release }

// identify returns the sender of the request, using only its headers. If ok is false,
// it has already answered the request with an error.
func (a *API) identify(w http.ResponseWriter, r *http.Request) (p access.Principal, ok bool) {
	secret, ok := bearer(r)
	switch {
	case !ok:
	case a.cfg.Token.is(secret):
		return access.Principal{
			Subject: tokenSubject, Method: access.MethodToken,
			Platform: []access.Role{access.PlatformAdmin}, ReadsContent: a.cfg.TokenReadsContent,
		}, true
	case a.cfg.People != nil:
		p, err := a.cfg.People.Identify(r.Context(), secret)
		if err == nil && p.IsAuthenticated() {
			return p, true
		}
		if err == nil {
			a.cfg.Log.DPanic("internal error: an identified person is nobody")
			break
		}
		if e := bulkhead.AsError(err); e.Kind != bulkhead.Unauthenticated {
			a.cfg.Log.Warn("identify the caller", zap.Error(err))
			w.Header().Set("Retry-After", "5")
			writeProblem(w, http.StatusServiceUnavailable, "it cannot be found out now who you are; try again")
			return access.Principal{}, false
		}
	}
	if a.cfg.Refused != nil {
		a.cfg.Refused(addressOf(r))
	}
	w.Header().Set("WWW-Authenticate", `Bearer realm="bulkhead admin"`)
	writeProblem(w, http.StatusUnauthorized, "want a valid token as Authorization: Bearer TOKEN")
	return access.Principal{}, false
}

// reauthorize identifies the caller anew, and returns an error unless the action on m is still
// allowed. A stream without an end calls it in every round, so that it outlives no token, role or grant.
func (a *API) reauthorize(ctx context.Context, action string, m subject) (err error) {
	by := *callerOf(ctx)
	if !a.cfg.Token.is(by.token) {
		if by.principal, err = a.cfg.People.Identify(ctx, by.token); err != nil {
			return err
		}
	}
	return (&decision{api: a, rule: a.rules[action], by: &by, subject: m}).decide()
}

// bearer returns the bearer token of the request. It accepts exactly one Authorization
// header, since proxies and servers disagree on which of two counts.
func bearer(r *http.Request) (secret string, ok bool) {
	values := r.Header.Values("Authorization")
	if len(values) != 1 {
		return "", false
	}
	scheme, secret, _ := strings.Cut(values[0], " ")
	return secret, strings.EqualFold(scheme, "Bearer") && secret != ""
}

// addressOf returns the address of the connection's peer. It ignores headers such as
// X-Forwarded-For, which clients can forge.
func addressOf(r *http.Request) netip.Addr {
	ap, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return netip.Addr{}
	}
	return ap.Addr().Unmap()
}

// enter returns the request with its caller in the context: principal, address, new
// request id and reason. If the reason is malformed, it answers 422 and returns false.
func (a *API) enter(w http.ResponseWriter, r *http.Request, p access.Principal) (*http.Request, bool) {
	reason := strings.TrimSpace(strings.Join(r.Header.Values(wire.HeaderReason), "; "))
	if len(reason) > audit.MaxText || !utf8.ValidString(reason) || strings.ContainsFunc(reason, unicode.IsControl) {
		writeProblem(w, http.StatusUnprocessableEntity, "the reason is not a line of at most 512 bytes of UTF-8")
		return nil, false
	}
	c := &caller{principal: p, address: addressOf(r), request: bulkhead.NewRequestID(time.Now()), reason: reason}
	c.token, _ = bearer(r)
	c.record = r.Header.Get(wire.HeaderRecord) == "true"
	w.Header().Set("X-Request-Id", string(c.request))
	return r.WithContext(context.WithValue(r.Context(), callerKey{}, c)), true
}

func reasonParameter(required bool) *huma.Param {
	maxLength := audit.MaxText
	return &huma.Param{
		Name: wire.HeaderReason, In: "header", Description: "why, for the audit trail; wanted where content is read by a grant", Required: required,
		Schema: &huma.Schema{Type: huma.TypeString, MaxLength: &maxLength},
	}
}
