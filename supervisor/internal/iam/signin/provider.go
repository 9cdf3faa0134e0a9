package signin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

// Provider describes how to sign in at an identity provider.
type Provider struct {
	Issuer     string
	ClientID   string   // a public client, which has no secret
	Scopes     []string // OAuth scopes that are requested in addition to "openid"
	Audience   string   // audience to request for the token; optional
	UseIDToken bool     // whether the bearer token is the ID token instead of the access token
	HTTP       *http.Client
}

// Token is a bearer token for the admin API, with the refresh token that renews it.
type Token struct {
	Bearer  string    `json:"bearer"`
	Refresh string    `json:"refresh,omitempty"`
	Expiry  time.Time `json:"expiry,omitzero"`
}

// Renew exchanges the refresh token of old for a new token.
func (p Provider) Renew(ctx context.Context, old Token) (Token, error) {
	if old.Refresh == "" {
		return Token{}, errors.New("the session has expired; sign in again")
	}
	ctx = p.withHTTPClient(ctx)
	c, err := p.discover(ctx)
	if err != nil {
		return Token{}, err
	}
	issued, err := c.oauth.TokenSource(ctx, &oauth2.Token{RefreshToken: old.Refresh}).Token()
	if err != nil {
		return Token{}, fmt.Errorf("renew the sign-in at %s: %w", p.Issuer, err)
	}

	token, err := c.extractToken(ctx, issued, "")
	if err != nil {
		return Token{}, err
	}
	token.Refresh = cmp.Or(token.Refresh, old.Refresh) // Not every provider rotates refresh tokens.
	return token, nil
}

// withHTTPClient returns a context that makes the packages oidc and oauth2 use p.HTTP.
func (p Provider) withHTTPClient(ctx context.Context) context.Context {
	return oidc.ClientContext(ctx, p.HTTP)
}

// authorizationRequestOptions returns the parameters that both the browser flow and the device code flow add to an
// authorization request.
func (p Provider) authorizationRequestOptions(pkceVerifier string) []oauth2.AuthCodeOption {
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(pkceVerifier)}
	if p.Audience != "" {
		options = append(options, oauth2.SetAuthURLParam("audience", p.Audience))
	}
	return options
}

// oidcClient holds the endpoints and keys from a provider's discovery document.
type oidcClient struct {
	provider Provider
	oauth    oauth2.Config
	verifier *oidc.IDTokenVerifier
}

// discover fetches the provider's discovery document. ctx must come from withHTTPClient.
func (p Provider) discover(ctx context.Context) (*oidcClient, error) {
	discovered, err := oidc.NewProvider(ctx, p.Issuer)
	if err != nil {
		return nil, fmt.Errorf("fetch the OIDC configuration of %s: %w", p.Issuer, err)
	}

	scopes := []string{oidc.ScopeOpenID}
	for _, scope := range p.Scopes {
		if !slices.Contains(scopes, scope) {
			scopes = append(scopes, scope)
		}
	}
	return &oidcClient{
		provider: p,
		oauth:    oauth2.Config{ClientID: p.ClientID, Endpoint: discovered.Endpoint(), Scopes: scopes},
		verifier: discovered.VerifierContext(ctx, &oidc.Config{ClientID: p.ClientID}),
	}, nil
}

// extractToken selects the bearer token from the provider's response, and verifies the ID token if there is one.
// nonce is empty for OAuth grant types that have no nonce.
func (c *oidcClient) extractToken(ctx context.Context, issued *oauth2.Token, nonce string) (Token, error) {
	token := Token{Bearer: issued.AccessToken, Refresh: issued.RefreshToken, Expiry: issued.Expiry}
	rawIDToken, _ := issued.Extra("id_token").(string)
	if rawIDToken == "" && c.provider.UseIDToken {
		return Token{}, fmt.Errorf("%s did not return an ID token", c.provider.Issuer)
	}

	if rawIDToken != "" {
		idToken, err := c.verifier.Verify(ctx, rawIDToken)
		if err != nil {
			return Token{}, fmt.Errorf("verify the ID token from %s: %w", c.provider.Issuer, err)
		}
		if nonce != "" && idToken.Nonce != nonce {
			return Token{}, errors.New("the ID token belongs to another sign-in")
		}
		if c.provider.UseIDToken {
			token.Bearer = rawIDToken
			token.Expiry = idToken.Expiry
		}
	}

	if token.Bearer == "" {
		return Token{}, fmt.Errorf("%s did not return a token", c.provider.Issuer)
	}
	return token, nil
}
