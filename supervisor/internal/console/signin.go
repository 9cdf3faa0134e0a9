package console

import (
	"cmp"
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

// Kinds of cookies.
const (
	sessionCookie = "session"
	attemptCookie = "attempt" // a sign-in that is under way at an identity provider
)

const (
	attemptLife     = 10 * time.Minute
	providerTimeout = 10 * time.Second
)

// secure reports whether the browser speaks TLS, to the node or to a proxy. A client that forges
// the proxy's header only gets stricter cookies.
func (v *visit) secure() bool {
	return v.r.TLS != nil || v.r.Header.Get("X-Forwarded-Proto") == "https"
}

func (v *visit) address() netip.Addr {
	peer, _ := netip.ParseAddrPort(v.r.RemoteAddr)
	return peer.Addr().Unmap()
}

// browser returns what a session is bound to: the peer's address and its user agent.
func (v *visit) browser() string { return fmt.Sprintf("%s %.512s", v.address(), v.r.UserAgent()) }

// newCookie returns a cookie of that kind without a value.
func (v *visit) newCookie(kind string) *http.Cookie {
	c := &http.Cookie{Name: "bulkhead-" + v.console.cfg.Node + "-" + kind, HttpOnly: true, SameSite: http.SameSiteLaxMode}
	if v.secure() {
		c.Name, c.Secure, c.Path = "__Host-"+c.Name, true, "/"
	}
	return c
}

// setCookie sends a cookie. A life of 0 ends with the browser, and a negative one deletes it.
func (v *visit) setCookie(kind, value string, life time.Duration) {
	c := v.newCookie(kind)
	c.Value, c.MaxAge = value, int(life.Seconds())
	http.SetCookie(v.w, c)
}

func (v *visit) cookie(kind string) string {
	if c, err := v.r.Cookie(v.newCookie(kind).Name); err == nil {
		return c.Value
	}
	return ""
}

func (v *visit) findSession(u use) *session {
	return v.console.cfg.Sessions.find(v.cookie(sessionCookie), v.browser(), u)
}

func (v *visit) signInPage(status int, trouble string) error {
	v.Screen, v.Trouble, v.Result = screen{Title: "Sign in"}, trouble, v.console.cfg.Providers
	return v.render(status, "sign-in")
}

// redeemLink exchanges the secret of a link for a session.
func (v *visit) redeemLink() error {
	if err := v.readForm(maxSignIn); err != nil {
		return err
	}
	pasted := v.Q("link")
	link := v.console.cfg.Sessions.find(pasted[strings.LastIndex(pasted, "#")+1:], "", spend)
	switch {
	case link != nil:
		return v.startSession(&session{token: link.token}, v.Q("next"))
	case v.findSession(touch) != nil: // the link was opened a second time
		return v.redirect("overview")
	}
	v.console.cfg.OnAuthFailure(v.address())
	return v.signInPage(http.StatusUnauthorized, "This link has been used, has expired, or is another node's. Ask for a new one.")
}

// startSession replaces the browser's session with s if the API accepts its token, and redirects
// to next if that is a screen.
func (v *visit) startSession(s *session, next string) error {
	v.session = s
	if err := v.identify(); err != nil {
		status, text := describe(err)
		return v.signInPage(status, "The node did not accept the sign-in. "+text)
	}
	v.findSession(spend)
	s.who, s.browser, s.ends = v.Me.Issuer+" "+v.Me.Subject, v.browser(), time.Now().Add(sessionLife)
	v.setCookie(sessionCookie, v.console.cfg.Sessions.add(s), 0)
	name, rest, _ := strings.Cut(next, "?")
	q, _ := url.ParseQuery(rest)
	q.Del("reason") // another site may have written it
	return v.redirect(address(screenNamed(name).Name, q))
}

func (v *visit) signOut() error {
	v.findSession(spend)
	v.setCookie(sessionCookie, "", -time.Second)
	return v.redirect("sign-in")
}

// provider returns the configured identity provider with that issuer, or nil.
func (c *Console) provider(issuer string) *signin.Provider {
	if i := slices.IndexFunc(c.cfg.Providers, func(p signin.Provider) bool { return p.Issuer == issuer }); i >= 0 {
		return &c.cfg.Providers[i]
	}
	return nil
}

// callbackURL returns where identity providers send this browser back to. They accept only URLs
// that are registered with them, so a forged Host leads nowhere.
func (v *visit) callbackURL() string {
	if v.secure() {
		return "https://" + v.r.Host + "/console/callback"
	}
	return "http://" + v.r.Host + "/console/callback"
}

// beginSSO sends the browser to an identity provider. The attempt is kept in a cookie, so that
// strangers take up no memory.
func (v *visit) beginSSO() error {
	p := v.console.provider(v.Q("issuer"))
	if p == nil {
		return v.signInPage(http.StatusNotFound, "There is no such identity provider.")
	}
	ctx, cancel := context.WithTimeout(v.r.Context(), providerTimeout)
	defer cancel()
	a, to, err := p.Begin(ctx, v.callbackURL())
	if err != nil {
		return v.providerFailed(err)
	}
	v.setCookie(attemptCookie, query("issuer", p.Issuer, "state", a.State, "nonce", a.Nonce, "verifier", a.Verifier, "next", v.Q("next")).Encode(), attemptLife)
	return v.redirect(to)
}

// finishSSO starts a session for a browser that returns from the sign-in that it began.
func (v *visit) finishSSO() error {
	kept, _ := url.ParseQuery(v.cookie(attemptCookie))
	p := v.console.provider(kept.Get("issuer"))
	if p == nil || v.Q("state") == "" || subtle.ConstantTimeCompare([]byte(kept.Get("state")), []byte(v.Q("state"))) != 1 || cmp.Or(v.Q("iss"), p.Issuer) != p.Issuer {
		return v.signInPage(http.StatusBadRequest, "This sign-in was not begun in this browser, or took too long. Try again.")
	}
	v.setCookie(attemptCookie, "", -time.Second)
	if v.Q("code") == "" {
		return v.signInPage(http.StatusForbidden, fmt.Sprintf("The identity provider refused the sign-in: %.100s", v.Q("error")))
	}
	ctx, cancel := context.WithTimeout(v.r.Context(), providerTimeout)
	defer cancel()
	token, err := p.Finish(ctx, signin.Attempt{Redirect: v.callbackURL(), Nonce: kept.Get("nonce"), Verifier: kept.Get("verifier")}, v.Q("code"))
	if err != nil {
		return v.providerFailed(err)
	}
	return v.startSession(&session{token: token, provider: p}, kept.Get("next"))
}

func (v *visit) providerFailed(err error) error {
	v.console.cfg.Log.Warn("sign in", zap.Error(err))
	return v.signInPage(http.StatusBadGateway, "The identity provider did not complete the sign-in; the node's log says why. Try again, or use a link.")
}
