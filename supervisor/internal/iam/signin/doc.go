// Package signin obtains a user's token from an OIDC identity provider, for the CLI and the console. It
// supports the authorization code flow with PKCE (RFC 8252) and the device authorization grant (RFC 8628).
// The CLI stores the token in a session file, and renews it if the provider has issued a refresh token.
//
// The state parameter, the PKCE verifier and the ID token's nonce are checked. The listener for the
// browser's callback is bound to the loopback interface and closes when the sign-in ends. A session file
// that other users can read is rejected.
//
// The package inspects a token only to check that it belongs to the current sign-in. The node verifies the
// token and determines its roles; see package sso.
package signin
