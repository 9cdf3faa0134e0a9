package console

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/signin"
)

func TestFormsFromOtherOriginsAreRejected(t *testing.T) {
	b := newFixture(t).signIn("admin")
	for _, tt := range []struct {
		fetchSite, origin string
		wantStatus        int
	}{
		{"same-origin", "", 303},
		{"", "http://example.com", 303},
		{"cross-site", "", 403},
		{"same-site", "", 403},
		{"", "", 403},
		{"", "null", 403},
		{"", "http://example.com:8080", 403},
		{"", "https://evil.example", 403},
	} {
		r := b.newPostRequest("resume-tenant?tenant=fraud")
		r.Header.Set("Sec-Fetch-Site", tt.fetchSite)
		r.Header.Set("Origin", tt.origin)
		if got := b.send(r).Code; got != tt.wantStatus {
			t.Errorf("%+v: status %d", tt, got)
		}
	}
}

func TestSignInLinkWorksOnlyOnce(t *testing.T) {
	b := &fakeBrowser{fixture: newFixture(t)}
	link, err := b.clientOf("user").CreateConsoleLink(t.Context())
	b.requireNoError(err)

	// The link's secret does not work as a session cookie.
	_, secret, _ := strings.Cut(link.Link, "#")
	b.cookie = "bulkhead-n1-session=" + secret
	b.expect(303, b.newGetRequest("overview"))

	r := b.newPostRequest("sign-in", "link", link.Link, "next", "//evil.example/")
	r.TLS = &tls.ConnectionState{}
	header := b.expect(303, r).Header()
	secureCookie := regexp.MustCompile(`^__Host-.*; Path=/; HttpOnly; Secure; SameSite=Lax$`)
	if !secureCookie.MatchString(header.Get("Set-Cookie")) || header.Get("Location") != "overview" {
		t.Errorf("headers: %v", header)
	}
	b.expect(401, b.newPostRequest("sign-in", "link", link.Link))

	b.cookie, _, _ = strings.Cut(strings.TrimPrefix(header.Get("Set-Cookie"), "__Host-"), ";")
	b.expect(200, b.newGetRequest("overview"), "user@bank.example")
	b.expect(400, b.newGetRequest("callback?code=c&state="))
}

func TestSessionIsBoundToItsBrowserAndToken(t *testing.T) {
	f := newFixture(t)
	for name, invalidate := range map[string]func(*fakeBrowser, *http.Request){
		"another address":     func(_ *fakeBrowser, r *http.Request) { r.RemoteAddr = "192.0.2.9:1" },
		"another user agent":  func(_ *fakeBrowser, r *http.Request) { r.Header.Set("User-Agent", "curl") },
		"only a bearer token": func(_ *fakeBrowser, r *http.Request) { r.Header = http.Header{"Authorization": {"Bearer owner"}} },
		"signed out":          func(b *fakeBrowser, _ *http.Request) { b.send(b.newPostRequest("sign-out")) },
		"token expired":       func(*fakeBrowser, *http.Request) { f.disableUser("owner") },
		"signed in again": func(b *fakeBrowser, _ *http.Request) {
			b.send(b.newPostRequest("sign-in", "link", f.sessions.NewLink("user", "user").Link))
		},
	} {
		f.disableUser("")
		b := f.signIn("owner")
		b.expect(200, b.newGetRequest("keys"))

		r := b.newGetRequest("keys?all=true")
		invalidate(b, r)
		if location := b.send(r).Header().Get("Location"); location != "sign-in?next=keys%3Fall%3Dtrue" {
			t.Errorf("%s: redirected to %q, want the sign-in page", name, location)
		}
	}
}

func TestAPIDoesNotAcceptTheSessionCookie(t *testing.T) {
	f := newFixture(t)
	r := f.signIn("admin").newGetRequest("")
	r.URL.Path = "/admin/v1/whoami"
	w := httptest.NewRecorder()
	f.API.ServeHTTP(w, r)
	if w.Code != http.StatusUnauthorized {
		t.Errorf("status %d, want 401", w.Code)
	}
}

func addSession(s *Sessions, user string) (secret string) {
	return s.add(&session{user: user, expiresAt: time.Now().Add(maxSessionLifetime)})
}

func TestSignInLinksAndSessionsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Sessions
		checkLifetime := func(name, secret string, mode sessionLookupMode, wantMinutes int) {
			minutes := 0
			time.Sleep(time.Second) // Avoid looking at the exact instant of the expiry.
			for minutes < 1000 && s.find(secret, "", mode) != nil {
				minutes++
				time.Sleep(time.Minute)
			}
			if minutes != wantMinutes {
				t.Errorf("%s lasted %d minutes, want %d", name, minutes, wantMinutes)
			}
		}

		_, link, _ := strings.Cut(s.NewLink("a", "a").Link, "#")
		checkLifetime("a link", link, sessionLookupReadOnly, 15)
		checkLifetime("an idle session", addSession(&s, "a"), sessionLookupReadOnly, 30)
		checkLifetime("an active session", addSession(&s, "a"), sessionLookupResetIdleTimer, 600)
	})
}

func TestUserWithTooManySessionsLosesTheOldest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Sessions
		bystander, oldest := addSession(&s, "a"), addSession(&s, "b")
		for range 100 {
			time.Sleep(time.Second)
			addSession(&s, "b")
		}

		if len(s.byID) != maxSessionsPerUser+1 {
			t.Errorf("%d sessions, want %d", len(s.byID), maxSessionsPerUser+1)
		}
		if s.find(bystander, "", sessionLookupReadOnly) == nil || s.find(oldest, "", sessionLookupReadOnly) != nil {
			t.Error("the wrong session was evicted")
		}
	})
}

// The provider's first token expires at once and is not accepted by the API, so the sign-in must renew it.
func TestSSOSignInChecksOAuthStateAndRefreshesExpiredToken(t *testing.T) {
	var renewals atomic.Int32
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.FormValue("code") == "good" && r.FormValue("code_verifier") != "":
			io.WriteString(w, `{"access_token":"old","refresh_token":"r1","expires_in":1}`)
		case r.FormValue("refresh_token") == "r1":
			renewals.Add(1)
			io.WriteString(w, `{"access_token":"owner","expires_in":3600}`)
		default:
			fmt.Fprintf(w, `{"issuer":%q,"authorization_endpoint":%[1]q,"token_endpoint":%[1]q}`, "http://"+r.Host)
		}
	}))
	defer issuer.Close()
	b := &fakeBrowser{fixture: newFixture(t)}
	b.console.cfg.Providers = []signin.Provider{{Issuer: issuer.URL, ClientID: "cli", HTTP: issuer.Client()}}

	b.expect(404, b.newGetRequest("sso?issuer=http://evil.example"))
	started := b.expect(303, b.newGetRequest("sso?next=keys&issuer="+issuer.URL)).Result()
	authURL, err := started.Location()
	b.requireNoError(err)

	callback := "callback?code=good&state=" + authURL.Query().Get("state")
	b.expect(400, b.newGetRequest(callback)) // The cookie that was set at the start of the sign-in is missing.
	b.cookie = started.Cookies()[0].String()
	b.expect(400, b.newGetRequest(callback+"x"))
	b.expect(400, b.newGetRequest(callback+"&iss=http://evil.example"))

	finished := b.expect(303, b.newGetRequest(callback)).Result()
	b.cookie = finished.Cookies()[1].String()
	b.expect(200, b.newGetRequest(finished.Header.Get("Location")), "owner@bank.example", "Create a key")
	if n := renewals.Load(); n != 1 {
		t.Errorf("%d renewals, want 1", n)
	}
}
