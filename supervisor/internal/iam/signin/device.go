package signin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"golang.org/x/oauth2"
)

// SignInWithDeviceCode signs in with a code that the user enters in a browser on any machine. It calls show
// with the URL and the code, and waits until ctx is canceled or the code expires.
func (p Provider) SignInWithDeviceCode(ctx context.Context, show func(url, code string)) (Token, error) {
	ctx = p.withHTTPClient(ctx)
	c, err := p.discover(ctx)
	if err != nil {
		return Token{}, err
	}
	if c.oauth.Endpoint.DeviceAuthURL == "" {
		return Token{}, fmt.Errorf("%s does not support the device grant; sign in with a browser on this machine", p.Issuer)
	}

	verifier := oauth2.GenerateVerifier()
	device, err := c.oauth.DeviceAuth(ctx, p.authorizationRequestOptions(verifier)...)
	if err != nil {
		return Token{}, fmt.Errorf("request a device code from %s: %w", p.Issuer, err)
	}
	show(cmp.Or(device.VerificationURIComplete, device.VerificationURI), device.UserCode)

	issued, err := c.oauth.DeviceAccessToken(ctx, device, oauth2.VerifierOption(verifier))
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok && refusal.ErrorCode != "" {
		return Token{}, fmt.Errorf("the sign-in was refused: %s", refusal.ErrorCode)
	}
	if err != nil {
		return Token{}, fmt.Errorf("wait for the sign-in at %s: %w", p.Issuer, err)
	}
	return c.extractToken(ctx, issued, "")
}
