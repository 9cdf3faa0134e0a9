// Package admin serves the admin API under /admin/v1/, through which users and programs manage a
// cluster. The OpenAPI document at /openapi.json is generated from the types of package wire.
//
// The operations are grouped by subject. Each group, such as keyHandlers, is a struct that holds only
// the dependencies that its handlers use; API.registerHandlers builds them from the [Config]. An
// operation consists of a describe function, which returns the resource that a request acts on, and a
// handler. Package authz authorizes and audits the request between the two.
//
// The API guarantees the following:
//
//   - Every operation needs a bearer token, except those that package access marks as public.
//   - Every operation has a rule in package access. Otherwise New fails.
//   - GET requests change nothing, and there are no cookies.
//   - Writes are recorded in the audit log before they are executed, and reads before their
//     responses are sent. If that is impossible, they fail with 503. Only status reads are exempt.
//   - A write goes through the replicated state machine. Its response is sent once the data plane
//     enforces the change, so a new key works and a revoked key is rejected.
//   - Writes with the same Idempotency-Key take effect once.
//   - A write with a plan digest has the previewed effects or fails with 409; see package wire.
//   - The size of request bodies is limited.
//   - Errors are problem documents (RFC 9457) without secrets or file paths.
//   - An API key is shown only when it is created. Lists, logs and audit events identify it by its
//     ID and last characters.
package admin
