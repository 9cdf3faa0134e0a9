package console

import (
	"cmp"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"

	"go.uber.org/zap"
)

var (
	htmlAlertMessagePattern = regexp.MustCompile(`role="alert">[^<]*`)
	hiddenFieldPattern      = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)">`)
	formActionPattern       = regexp.MustCompile(`<form class="card fields" method="post" action="([^"]*)"`)
)

// fakeBrowser sends requests to the fixture's console with one cookie.
type fakeBrowser struct {
	*fixture
	remoteAddr string
	cookie     string
}

// signIn returns a browser that is signed in as one of testUsers.
func (f *fixture) signIn(user string) *fakeBrowser {
	f.t.Helper()
	return f.signInFrom("192.0.2.1:1234", user)
}

// signInFrom is like signIn for a browser with the given address and port.
func (f *fixture) signInFrom(remoteAddr, user string) *fakeBrowser {
	f.t.Helper()
	b := &fakeBrowser{fixture: f, remoteAddr: remoteAddr}
	resp := b.expect(http.StatusSeeOther, b.newPostRequest("sign-in", "link", f.sessions.NewLink(user, user).Link))
	b.cookie, _, _ = strings.Cut(resp.Header().Get("Set-Cookie"), ";")
	return b
}

// newGetRequest returns a request for a URL relative to /console/.
func (b *fakeBrowser) newGetRequest(page string) *http.Request {
	r := httptest.NewRequest(http.MethodGet, "/console/"+page, nil)
	r.RemoteAddr = cmp.Or(b.remoteAddr, r.RemoteAddr)
	r.Header = http.Header{"Cookie": {b.cookie}, "Sec-Fetch-Site": {"same-origin"}}
	return r
}

// newPostRequest returns a request that submits a form with the given names and values.
func (b *fakeBrowser) newPostRequest(page string, fields ...any) *http.Request {
	return b.postValues(page, buildQuery(fields...))
}

func (b *fakeBrowser) postValues(page string, fields url.Values) *http.Request {
	r := b.newGetRequest(page)
	r.Method = http.MethodPost
	r.Body = io.NopCloser(strings.NewReader(fields.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return r
}

// newConfirmRequest returns the request that submits the form on a page that previews changes, with typed as the
// text that the user enters to confirm them.
func (b *fakeBrowser) newConfirmRequest(planPage *httptest.ResponseRecorder, typed string) *http.Request {
	b.t.Helper()
	body := planPage.Body.String()
	action := formActionPattern.FindStringSubmatch(body)
	if action == nil {
		b.t.Fatalf("the page has no form: %s", body)
	}

	fields := url.Values{"confirm": {typed}}
	for _, field := range hiddenFieldPattern.FindAllStringSubmatch(body, -1) {
		fields.Set(field[1], html.UnescapeString(field[2]))
	}
	return b.postValues(html.UnescapeString(action[1]), fields)
}

// submitAndConfirmPreview submits a form that first shows a preview of its changes, and confirms them by typing name.
func (b *fakeBrowser) submitAndConfirmPreview(form *http.Request, name string) {
	b.t.Helper()
	b.expect(http.StatusSeeOther, b.newConfirmRequest(b.expect(http.StatusOK, form), name))
}

func (b *fakeBrowser) send(r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	b.console.ServeHTTP(w, r)
	return w
}

// expect sends r and checks the status and that the body contains each of texts. A text that starts with "!" must
// be absent instead.
func (b *fakeBrowser) expect(status int, r *http.Request, texts ...string) *httptest.ResponseRecorder {
	b.t.Helper()
	w := b.send(r)
	if w.Code != status {
		b.t.Errorf("%s %s: status %d, want %d %s", r.Method, r.URL, w.Code, status, htmlAlertMessagePattern.Find(w.Body.Bytes()))
	}
	for _, text := range texts {
		text, wantAbsent := strings.CutPrefix(text, "!")
		if found := strings.Contains(w.Body.String(), text); found == wantAbsent {
			b.t.Errorf("%s %s: contains %q: %t", r.Method, r.URL, text, found)
		}
	}
	return w
}

// openStream returns the response of handler to r while the handler is still writing it. The stream is closed when
// the test ends.
func (f *fixture) openStream(handler http.Handler, r *http.Request) *http.Response {
	f.t.Helper()
	resp, err := (&handlerTransport{handler: handler, remoteAddr: r.RemoteAddr, log: zap.NewNop()}).RoundTrip(r)
	f.requireNoError(err)
	f.t.Cleanup(func() { resp.Body.Close() })
	return resp
}
