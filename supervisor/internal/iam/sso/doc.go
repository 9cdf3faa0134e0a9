// Package sso verifies the tokens of OIDC identity providers. It maps their claims to an access.Principal
// for the admin API or to a [User] for the data plane. Package signin obtains the tokens.
//
// The package guarantees the following:
//
//   - No claim is trusted before the signature is verified with a public key that the issuer publishes and
//     an algorithm that the configuration allows. The token's header can only select one of those keys.
//   - The audience and the expiry are checked on every use. Verified tokens are cached by the SHA-256 of the
//     whole token, until they expire or the issuer withdraws or replaces a key.
//   - A tenant in a claim counts only if the tenant exists and a configured rule refers to the claim.
//   - Every invalid token gets the same error, of kind Unauthenticated. If a token's key is unknown and the
//     issuer is unreachable, the error is of kind Unavailable instead.
//   - Tokens with unknown keys cause only a limited rate of requests to the issuer.
//
// A token stays valid until it expires, even if its user has left the organization, so tokens should be
// short-lived. A withdrawn key is noticed within five minutes. The claims azp, nonce and acr are ignored. A
// user whose email address is missing or unverified is identified without one.
package sso
