package console

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/signin"
)

func TestCrossSiteForms(t *testing.T) {
	x := newBank(t).signIn("admin")
	for _, c := range []struct {
		site, origin string
		status       int
	}{
		{"same-origin", "", 303}, {"", "http://example.com", 303}, {"cross-site", "", 403}, {"same-site", "", 403},
		{"", "", 403}, {"", "null", 403}, {"", "http://example.com:8080", 403}, {"", "https://evil.example", 403},
	} {
		r := x.form("resume-tenant?tenant=fraud")
		r.Header.Set("Sec-Fetch-Site", c.site)
		r.Header.Set("Origin", c.origin)
		if got := x.send(r).Code; got != c.status {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestLinkWorksOnce(t *testing.T) {
	x := &tab{bank: newBank(t)}
	var l wire.ConsoleLink
	x.post("user", "/console/links", nil, &l)
	_, secret, _ := strings.Cut(l.Link, "#")
	x.cookie = "bulkhead-n1-session=" + secret
	x.want(303, x.page("overview")) // a link is no session
	r := x.form("sign-in", "link", l.Link, "next", "//evil.example/")
	r.TLS = &tls.ConnectionState{}
	h := x.want(303, r).Header()
	if !regexp.MustCompile(`^__Host-.*; Path=/; HttpOnly; Secure; SameSite=Lax$`).MatchString(h.Get("Set-Cookie")) || h.Get("Location") != "overview" {
		t.Errorf("headers: %v", h)
	}
	x.want(401, x.form("sign-in", "link", l.Link))
	x.cookie, _, _ = strings.Cut(strings.TrimPrefix(h.Get("Set-Cookie"), "__Host-"), ";")
	x.want(200, x.page("overview"), "user@bank.example")
	x.want(400, x.page("callback?code=c&state="))
}

func TestSessionIsBound(t *testing.T) {
	b := newBank(t)
	for name, change := range map[string]func(*tab, *http.Request){
		"another address": func(_ *tab, r *http.Request) { r.RemoteAddr = "192.0.2.9:1" },
		"another browser": func(_ *tab, r *http.Request) { r.Header.Set("User-Agent", "curl") },
		"a bearer token":  func(_ *tab, r *http.Request) { r.Header = http.Header{"Authorization": {"Bearer owner"}} },
		"signed out":      func(x *tab, _ *http.Request) { x.send(x.form("sign-out")) },
		"signed in anew": func(x *tab, _ *http.Request) {
			x.send(x.form("sign-in", "link", b.sessions.NewLink("user", "user").Link))
		},
		"token has ended": func(*tab, *http.Request) { b.left = "owner" },
	} {
		b.left = ""
		x := b.signIn("owner")
		x.want(200, x.page("keys"))
		r := x.page("keys?all=true")
		change(x, r)
		if to := x.send(r).Header().Get("Location"); to != "sign-in?next=keys%3Fall%3Dtrue" {
			t.Errorf("%s: sent to %q", name, to)
		}
	}
	r, w := b.signIn("admin").page(""), httptest.NewRecorder()
	r.URL.Path = "/admin/v1/whoami"
	if b.API.ServeHTTP(w, r); w.Code != 401 {
		t.Errorf("the API answers %d to a cookie", w.Code)
	}
}

func TestSessionsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Sessions
		start := func(who string) string { return s.add(&session{who: who, ends: time.Now().Add(sessionLife)}) }
		lasts := func(secret string, u use) (minutes int) {
			for time.Sleep(time.Second); minutes < 1000 && s.find(secret, "", u) != nil; time.Sleep(time.Minute) {
				minutes++
			}
			return minutes
		}
		_, link, _ := strings.Cut(s.NewLink("a", "a").Link, "#")
		if got := []int{lasts(link, peek), lasts(start("a"), peek), lasts(start("a"), touch)}; !slices.Equal(got, []int{15, 30, 600}) {
			t.Errorf("minutes of a link, an idle and a busy session: %v", got)
		}
		other, first := start("a"), start("b")
		for range 100 {
			time.Sleep(time.Second)
			start("b")
		}
		if len(s.all) != maxEach+1 || s.find(other, "", peek) == nil || s.find(first, "", peek) != nil {
			t.Errorf("one person's flood left %d sessions, or ended the wrong ones", len(s.all))
		}
	})
}

// TestProviderSignIn has a provider whose first token is about to end, and is not one that the API accepts.
func TestProviderSignIn(t *testing.T) {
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
	x := &tab{bank: newBank(t)}
	x.console.cfg.Providers = []signin.Provider{{Issuer: issuer.URL, ClientID: "cli", HTTP: issuer.Client()}}
	x.want(404, x.page("sso?issuer=http://evil.example"))
	begun := x.want(303, x.page("sso?next=keys&issuer="+issuer.URL)).Result()
	to, err := begun.Location()
	x.must(err)
	back := "callback?code=good&state=" + to.Query().Get("state")
	x.want(400, x.page(back)) // another browser
	x.cookie = begun.Cookies()[0].String()
	x.want(400, x.page(back+"x"))
	x.want(400, x.page(back+"&iss=http://evil.example"))
	done := x.want(303, x.page(back)).Result()
	x.cookie = done.Cookies()[1].String()
	x.want(200, x.page(done.Header.Get("Location")), "owner@bank.example", "Create a key")
	if renewals.Load() != 1 {
		t.Errorf("%d renewals", renewals.Load())
	}
}
