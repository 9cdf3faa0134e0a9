// Package authz authenticates, authorizes and audits the requests of the admin API.
//
// Every operation is registered through [Register], which wraps its handler, so no handler has to
// remember to check a role or to write an audit record. A request takes these steps:
//
//  1. [Guard.Authenticate] identifies the [Caller] by the admin token or an SSO token.
//  2. The operation's describe function returns the [Resource] that the request acts on.
//  3. The operation's rule in package access, or a tenant's grant, must allow the caller to do that.
//  4. For a write, an intent is committed to the audit log.
//  5. The handler runs.
//  6. The outcome is committed to the audit log. For a read this is the only record, and the
//     response is withheld if it cannot be written.
//
// A tenant that the caller may not see gets the same response as a tenant that does not exist.
//
// If the outcome of a write cannot be recorded, the client still gets the response, because it may
// contain an API key that is shown only once. The failure is logged and counted, and the audit log
// shows an intent without an outcome. Requests that cannot be decoded are not recorded.
package authz
