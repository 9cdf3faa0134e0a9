package upstream

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
	"golang.org/x/oauth2/jwt"
	"golang.org/x/sync/singleflight"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

const (
	// tokenExchangeTimeout limits a request to a token endpoint.
	tokenExchangeTimeout = 10 * time.Second
	// renewalRetryDelay is the pause after a failed renewal, during which the old token is used.
	renewalRetryDelay = 30 * time.Second
	// defaultTokenLifetime applies if the token endpoint reports no expiry.
	defaultTokenLifetime = time.Hour
)

// tokenSource exchanges a credential for OAuth access tokens and caches the latest token. It is safe
// for concurrent use.
type tokenSource struct {
	credential      control.Credential
	transport       *http.Transport // connects to the token endpoint
	tokenFetchGroup singleflight.Group
	current         atomic.Pointer[cachedToken]
}

// cachedToken is an access token and the time at which its successor should be requested.
type cachedToken struct {
	token   *oauth2.Token
	renewAt time.Time
}

// accessToken returns a valid access token. It blocks only if there is none; otherwise the token is
// renewed in the background once three quarters of its lifetime have passed.
func (s *tokenSource) accessToken(ctx context.Context) (string, error) {
	cached := s.current.Load()
	if cached != nil && time.Now().Before(cached.renewAt) {
		return cached.token.AccessToken, nil
	}

	renewed := s.tokenFetchGroup.DoChan("", s.fetchToken)
	if cached != nil && cached.token.Valid() {
		return cached.token.AccessToken, nil
	}
	select {
	case result := <-renewed:
		token, _ := result.Val.(string)
		return token, result.Err
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// fetchToken requests and caches a new access token. It returns the token as a string, in the form
// that singleflight requires.
func (s *tokenSource) fetchToken() (any, error) {
	now := time.Now()
	token, err := s.newOAuthSource().Token()
	if rejection, ok := errors.AsType[*oauth2.RetrieveError](err); ok { // its text would quote the response
		err = fmt.Errorf("token endpoint responded with status %d", rejection.Response.StatusCode)
	}
	if err != nil {
		if cached := s.current.Load(); cached != nil {
			s.current.Store(&cachedToken{token: cached.token, renewAt: now.Add(renewalRetryDelay)})
		}
		return nil, err
	}

	if token.Expiry.IsZero() {
		token.Expiry = now.Add(defaultTokenLifetime)
	}
	s.current.Store(&cachedToken{token: token, renewAt: now.Add(token.Expiry.Sub(now) / 4 * 3)})
	return token.AccessToken, nil
}

// newOAuthSource returns a source that uses the JWT bearer grant if the credential has a private
// key, and the client credentials grant otherwise. It follows no redirects.
func (s *tokenSource) newOAuthSource() oauth2.TokenSource {
	ctx := context.WithValue(context.Background(), oauth2.HTTPClient, &http.Client{
		Transport:     s.transport,
		Timeout:       tokenExchangeTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	})

	c := &s.credential
	if c.PrivateKey != "" {
		config := jwt.Config{
			Email:        c.ClientEmail,
			PrivateKeyID: c.PrivateKeyID,
			PrivateKey:   []byte(c.PrivateKey),
			TokenURL:     c.TokenURL,
			Scopes:       []string{c.Scope},
		}
		return config.TokenSource(ctx)
	}
	config := clientcredentials.Config{
		ClientID:     c.ClientID,
		ClientSecret: c.ClientSecret,
		TokenURL:     c.TokenURL,
		Scopes:       []string{c.Scope},
		AuthStyle:    oauth2.AuthStyleInParams,
	}
	return config.TokenSource(ctx)
}
