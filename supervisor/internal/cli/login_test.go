package cli_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/signin"
)

// Like many identity providers, the fake issuer ends the session if a refresh token is used twice.
func TestConcurrentCommandsRefreshTokenOnce(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	var mu sync.Mutex
	next, sessionEnded := 1, false
	issuer := httptest.NewUnstartedServer(nil)
	issuer.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path != "/token" {
			fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%[1]q,"authorization_endpoint":%[1]q,"token_endpoint":%q}`,
				issuer.URL, issuer.URL+"/token")
			return
		}
		mu.Lock()
		defer mu.Unlock()
		if sessionEnded = sessionEnded || r.FormValue("refresh_token") != fmt.Sprint(next); sessionEnded {
			http.Error(w, `{"error":"invalid_grant"}`, http.StatusBadRequest)
			return
		}
		next++
		fmt.Fprintf(w, `{"access_token":%q,"token_type":"Bearer","expires_in":300,"refresh_token":"%d"}`, admintest.Token, next)
	})
	issuer.Start()
	defer issuer.Close()
	delete(s.env, "BULKHEAD_TOKEN")
	path := filepath.Join(t.TempDir(), "session.json")
	s.env["BULKHEAD_SESSION_FILE"] = path
	if err := signin.Save(path, signin.Session{
		Addrs: []string{f.URL}, Issuer: issuer.URL, ClientID: "cli",
		Token: signin.Token{Bearer: "old", Refresh: "1", Expiry: time.Now().Add(-time.Second)},
	}); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			if status, _, errs := s.run("whoami"); status != cli.ExitOK {
				t.Errorf("exit %d: %s", status, errs)
			}
		})
	}
	wg.Wait()
	if next != 2 {
		t.Errorf("renewed %d times", next-1)
	}
}
