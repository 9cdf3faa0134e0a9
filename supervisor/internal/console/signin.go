package console

import (
	"context"
	"crypto/subtle"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/signin"
	"go.uber.org/zap"
)

// Suffixes of the names of the console's cookies.
const (
	sessionCookie    = "session"
	ssoAttemptCookie = "attempt" // holds the state of an SSO sign-in while the browser is at the identity provider
)

const (
	ssoAttemptLifetime      = 10 * time.Minute
	identityProviderTimeout = 10 * time.Second
)

// isHTTPS reports whether the browser uses TLS, to the node or to a proxy. A client that forges the proxy's
// header only gets stricter cookies.
func (p *pageContext) isHTTPS() bool {
	return p.r.TLS != nil || p.r.Header.Get("X-Forwarded-Proto") == "https"
}

func (p *pageContext) peerAddress() netip.Addr {
	peer, _ := netip.ParseAddrPort(p.r.RemoteAddr)
	return peer.Addr().Unmap()
}

// browserFingerprint returns the peer's address and user agent, to which a session is bound.
func (p *pageContext) browserFingerprint() string {
	return fmt.Sprintf("%s %.512s", p.peerAddress(), p.r.UserAgent())
}

// newCookie returns a cookie with the name and attributes for the given suffix, but without a value.
func (p *pageContext) newCookie(suffix string) *http.Cookie {
	cookie := &http.Cookie{Name: "bulkhead-" + p.console.cfg.Node + "-" + suffix, HttpOnly: true, SameSite: http.SameSiteLaxMode}
	if p.isHTTPS() {
		cookie.Name = "__Host-" + cookie.Name
		cookie.Secure = true
		cookie.Path = "/"
	}
	return cookie
}

// setCookie sends a cookie. With a lifetime of 0 it lasts until the browser is closed.
func (p *pageContext) setCookie(suffix, value string, lifetime time.Duration) {
	cookie := p.newCookie(suffix)
	cookie.Value = value
	cookie.MaxAge = int(lifetime.Seconds())
	http.SetCookie(p.w, cookie)
}

func (p *pageContext) deleteCookie(suffix string) { p.setCookie(suffix, "", -time.Second) }

// cookieValue returns the value of a cookie in the request, or "".
func (p *pageContext) cookieValue(suffix string) string {
	cookie, err := p.r.Cookie(p.newCookie(suffix).Name)
	if err != nil {
		return ""
	}
	return cookie.Value
}

// findSession returns the browser's session, or nil.
func (p *pageContext) findSession(mode sessionLookupMode) *session {
	return p.console.cfg.Sessions.find(p.cookieValue(sessionCookie), p.browserFingerprint(), mode)
}

// renderSignIn renders the sign-in page with an optional error message.
func (p *pageContext) renderSignIn(status int, errorMessage string) error {
	p.Page = page{Title: "Sign in"}
	p.Error = errorMessage
	p.Result = p.console.cfg.Providers
	return p.render(status, "sign-in")
}

// redeemSignInLink exchanges a one-time link, or just its secret, for a session.
func (p *pageContext) redeemSignInLink() error {
	if err := p.readForm(maxSignInFormBytes); err != nil {
		return err
	}
	pasted := p.Param("link")
	secret := pasted[strings.LastIndex(pasted, "#")+1:]

	if link := p.console.cfg.Sessions.find(secret, "", sessionLookupAndRemove); link != nil {
		return p.startSession(&session{token: link.token}, p.Param("next"))
	}
	if p.findSession(sessionLookupResetIdleTimer) != nil {
		return p.redirect("overview") // The user is signed in and has opened the link a second time.
	}
	p.console.cfg.OnAuthFailure(p.peerAddress())
	return p.renderSignIn(http.StatusUnauthorized, "This link was already used, has expired or belongs to another node. Create a new one.")
}

// startSession replaces the browser's session with sess if the API accepts its token. It then redirects to next
// if that names a page, and to the overview otherwise.
func (p *pageContext) startSession(sess *session, next string) error {
	p.session = sess
	if err := p.identifyUser(); err != nil {
		status, message := explainError(err)
		return p.renderSignIn(status, "The node did not accept the sign-in. "+message)
	}

	p.findSession(sessionLookupAndRemove)
	sess.user = p.Me.Issuer + " " + p.Me.Subject
	sess.browserFingerprint = p.browserFingerprint()
	sess.expiresAt = time.Now().Add(maxSessionLifetime)
	p.setCookie(sessionCookie, p.console.cfg.Sessions.add(sess), 0)

	name, rawQuery, _ := strings.Cut(next, "?")
	query, _ := url.ParseQuery(rawQuery)
	query.Del("reason") // Another site may have chosen this text, which would end up in the audit log.
	return p.redirect(pageURL(pageOrDefault(name).Name, query))
}

func (p *pageContext) signOut() error {
	p.findSession(sessionLookupAndRemove)
	p.deleteCookie(sessionCookie)
	return p.redirect("sign-in")
}

// findProvider returns the configured identity provider with the given issuer URL, or nil.
func (c *Console) findProvider(issuer string) *signin.Provider {
	i := slices.IndexFunc(c.cfg.Providers, func(provider signin.Provider) bool { return provider.Issuer == issuer })
	if i < 0 {
		return nil
	}
	return &c.cfg.Providers[i]
}

// callbackURL returns the URL to which identity providers redirect this browser. They accept only registered
// URLs, so a forged Host header has no effect.
func (p *pageContext) callbackURL() string {
	if p.isHTTPS() {
		return "https://" + p.r.Host + "/console/callback"
	}
	return "http://" + p.r.Host + "/console/callback"
}

// beginSSO redirects the browser to an identity provider. The attempt's state is kept in a cookie, so that
// unauthenticated clients cannot use up the node's memory.
func (p *pageContext) beginSSO() error {
	provider := p.console.findProvider(p.Param("issuer"))
	if provider == nil {
		return p.renderSignIn(http.StatusNotFound, "The identity provider is not configured on this node.")
	}

	ctx, cancel := context.WithTimeout(p.ctx(), identityProviderTimeout)
	defer cancel()
	attempt, authURL, err := provider.Begin(ctx, p.callbackURL())
	if err != nil {
		return p.renderProviderError(err)
	}

	saved := buildQuery(
		"issuer", provider.Issuer,
		"state", attempt.State,
		"nonce", attempt.Nonce,
		"verifier", attempt.Verifier,
		"next", p.Param("next"),
	)
	p.setCookie(ssoAttemptCookie, saved.Encode(), ssoAttemptLifetime)
	return p.redirect(authURL)
}

// finishSSO starts a session for a browser that returns from the identity provider.
func (p *pageContext) finishSSO() error {
	saved, _ := url.ParseQuery(p.cookieValue(ssoAttemptCookie))
	provider := p.console.findProvider(saved.Get("issuer"))
	if provider == nil || !p.isCallbackFor(provider.Issuer, saved.Get("state")) {
		return p.renderSignIn(http.StatusBadRequest, "This sign-in was not started in this browser, or has timed out. Try again.")
	}
	p.deleteCookie(ssoAttemptCookie)
	if p.Param("code") == "" {
		return p.renderSignIn(http.StatusForbidden, fmt.Sprintf("The identity provider refused the sign-in: %.100s", p.Param("error")))
	}

	ctx, cancel := context.WithTimeout(p.ctx(), identityProviderTimeout)
	defer cancel()
	attempt := signin.Attempt{Redirect: p.callbackURL(), Nonce: saved.Get("nonce"), Verifier: saved.Get("verifier")}
	token, err := provider.Finish(ctx, attempt, p.Param("code"))
	if err != nil {
		return p.renderProviderError(err)
	}
	return p.startSession(&session{token: token, provider: provider}, saved.Get("next"))
}

// isCallbackFor reports whether the request's state, and its issuer if it names one (RFC 9207), are those of the
// attempt that this browser started.
func (p *pageContext) isCallbackFor(issuer, state string) bool {
	stateMatches := state != "" && subtle.ConstantTimeCompare([]byte(state), []byte(p.Param("state"))) == 1
	issuerMatches := p.Param("iss") == "" || p.Param("iss") == issuer
	return stateMatches && issuerMatches
}

// renderProviderError logs a failure of the identity provider and renders the sign-in page without its details.
func (p *pageContext) renderProviderError(err error) error {
	p.console.cfg.Log.Warn("sign in", zap.Error(err))
	return p.renderSignIn(http.StatusBadGateway,
		"The identity provider did not complete the sign-in. See the node's log for details. Try again, or use a link.")
}
