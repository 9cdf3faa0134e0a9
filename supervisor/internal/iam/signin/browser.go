package signin

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

const (
	callbackPath            = "/callback"
	callbackHeaderTimeout   = 5 * time.Second
	callbackShutdownTimeout = time.Second
)

// Attempt is the secret state of one authorization code flow. The caller of Begin keeps it until the browser
// returns, and must compare State with the callback's state parameter.
type Attempt struct {
	Redirect string // URL to which the provider sends the browser back
	State    string
	Nonce    string
	Verifier string // PKCE code verifier
}

// Begin starts an OAuth authorization code flow. It returns the state of this sign-in attempt and the provider's
// URL that the browser must open.
func (p Provider) Begin(ctx context.Context, redirect string) (Attempt, string, error) {
	c, err := p.discover(p.withHTTPClient(ctx))
	if err != nil {
		return Attempt{}, "", err
	}
	attempt := Attempt{Redirect: redirect, State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier()}
	c.oauth.RedirectURL = redirect
	options := append(p.authorizationRequestOptions(attempt.Verifier), oidc.Nonce(attempt.Nonce))
	return attempt, c.oauth.AuthCodeURL(attempt.State, options...), nil
}

// Finish exchanges the authorization code from the OAuth callback for a token. It fails if the code or the ID token
// belongs to another attempt.
func (p Provider) Finish(ctx context.Context, attempt Attempt, code string) (Token, error) {
	ctx = p.withHTTPClient(ctx)
	c, err := p.discover(ctx)
	if err != nil {
		return Token{}, err
	}
	c.oauth.RedirectURL = attempt.Redirect
	issued, err := c.oauth.Exchange(ctx, code, oauth2.VerifierOption(attempt.Verifier))
	if err != nil {
		return Token{}, fmt.Errorf("get token from %s: %w", p.Issuer, err)
	}
	return c.extractToken(ctx, issued, attempt.Nonce)
}

// SignInWithBrowser signs in with a browser on this machine. It calls show with the URL that the user must
// open, and waits for the callback until ctx is canceled.
func (p Provider) SignInWithBrowser(ctx context.Context, show func(url string)) (Token, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return Token{}, fmt.Errorf("listen for the browser: %w", err)
	}
	defer listener.Close()

	attempt, authURL, err := p.Begin(ctx, "http://"+listener.Addr().String()+callbackPath)
	if err != nil {
		return Token{}, err
	}
	handler := newCallbackHandler(attempt.State)
	stop := serveCallback(ctx, listener, handler)
	defer stop()

	show(authURL)
	select {
	case result := <-handler.result:
		if result.err != nil {
			return Token{}, result.err
		}
		return p.Finish(ctx, attempt, result.authorizationCode)
	case <-ctx.Done():
		return Token{}, fmt.Errorf("wait for the browser: %w", ctx.Err())
	}
}

// serveCallback serves handler in the background. The returned function stops the server, after giving the
// browser a moment to receive its page.
func serveCallback(ctx context.Context, listener net.Listener, handler http.Handler) (stop func()) {
	server := &http.Server{Handler: handler, ReadHeaderTimeout: callbackHeaderTimeout}
	var wg sync.WaitGroup
	wg.Go(func() { server.Serve(listener) })
	return func() {
		shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callbackShutdownTimeout)
		defer cancel()
		server.Shutdown(shutdownCtx)
		server.Close()
		wg.Wait()
	}
}

// callbackResult is the authorization code in a callback, or the provider's error.
type callbackResult struct {
	authorizationCode string
	err               error
}

// callbackHandler receives the browser's callback. Any web page can make a browser request a loopback address, so
// only the first request with the expected OAuth state parameter counts.
type callbackHandler struct {
	expectedOAuthState string
	result             chan callbackResult
}

func newCallbackHandler(state string) *callbackHandler {
	return &callbackHandler{expectedOAuthState: state, result: make(chan callbackResult, 1)}
}

func (h *callbackHandler) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	query := req.URL.Query()
	hasState := subtle.ConstantTimeCompare([]byte(query.Get("state")), []byte(h.expectedOAuthState)) == 1
	if req.Method != http.MethodGet || req.URL.Path != callbackPath || !hasState {
		http.Error(w, "This request does not belong to the sign-in that is in progress.", http.StatusBadRequest)
		return
	}

	result := callbackResult{authorizationCode: query.Get("code")}
	page := "You are signed in. You may close this window."
	if result.authorizationCode == "" {
		result.err = fmt.Errorf("the sign-in was refused: %.200q %.500q", query.Get("error"), query.Get("error_description"))
		page = "The sign-in was refused. See the terminal for the reason."
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Content-Security-Policy", "default-src 'none'")
	w.Header().Set("Cache-Control", "no-store")
	fmt.Fprintln(w, page)

	select {
	case h.result <- result:
	default: // An earlier callback has already delivered a result.
	}
}
