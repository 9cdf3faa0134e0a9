package signin

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
)

func sendCallback(handler *callbackHandler, method, target string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequest(method, target, nil))
	return w
}

func TestOAuthCallbackHandlerIgnoresUnrelatedRequests(t *testing.T) {
	handler := newCallbackHandler("right")
	for _, request := range []string{
		"GET /callback?state=wrong&code=x",
		"GET /callback?state=&code=x",
		"GET /callback?code=x",
		"GET /?state=right&code=x",
		"GET /other?state=right&code=x",
		"POST /callback?state=right&code=x",
	} {
		method, target, _ := strings.Cut(request, " ")
		if w := sendCallback(handler, method, target); w.Code != http.StatusBadRequest || len(handler.result) != 0 {
			t.Fatalf("%s: got status %d and %d results, want 400 and none", request, w.Code, len(handler.result))
		}
	}
}

func TestOnlyTheFirstOAuthCallbackIsAccepted(t *testing.T) {
	handler := newCallbackHandler("right")
	w := sendCallback(handler, "GET", "/callback?state=right&code=first")
	if w.Code != http.StatusOK || strings.Contains(w.Body.String(), "first") {
		t.Errorf("got %d %s, want a page without the code", w.Code, w.Body)
	}
	sendCallback(handler, "GET", "/callback?state=right&code=second")
	if result := <-handler.result; result.authorizationCode != "first" || result.err != nil {
		t.Errorf("result = %+v, want the first code", result)
	}
}

func TestOAuthErrorIsReturnedToCallerButNotEchoedToTheBrowser(t *testing.T) {
	handler := newCallbackHandler("s")
	w := sendCallback(handler, "GET", "/callback?state=s&error=access_denied&error_description=<script>no</script>")
	if result := <-handler.result; result.err == nil || !strings.Contains(result.err.Error(), "access_denied") {
		t.Errorf("result = %+v, want the provider's error", result)
	}
	if strings.Contains(w.Body.String(), "script") {
		t.Errorf("the page echoes the request: %s", w.Body)
	}
}

func TestSessionFileIsReadableOnlyByItsOwner(t *testing.T) {
	path := filepath.Join(t.TempDir(), "bulkhead", "session.json")
	if _, err := Load(path); !errors.Is(err, ErrNoSession) {
		t.Errorf("error before Save = %v, want %v", err, ErrNoSession)
	}

	token := Token{Bearer: "b", Refresh: "r", Expiry: time.Unix(5, 0).UTC()}
	session := Session{Addrs: []string{"https://node"}, Issuer: "https://idp", ClientID: "c", Token: token}
	if err := Save(path, session); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]os.FileMode{path: 0o600, filepath.Dir(path): 0o700} {
		info, err := os.Stat(name)
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode().Perm() != want {
			t.Errorf("%s has mode %v, want %v", name, info.Mode(), want)
		}
	}
	if loaded, err := Load(path); err != nil || !reflect.DeepEqual(loaded, session) {
		t.Errorf("Load = %+v, %v; want %+v", loaded, err, session)
	}

	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(path); err == nil || !strings.Contains(err.Error(), "0600") {
		t.Errorf("error for a group-readable file = %v, want the required mode", err)
	}

	for range 2 {
		if err := Remove(path); err != nil {
			t.Error(err)
		}
	}
}
