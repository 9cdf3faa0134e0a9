// Package bulkhead defines the basic types that all parts of the gateway share: identifiers
// (TenantID, KeyID, RequestID, Epoch), usage counts (Usage), money (Money, Total), errors
// (Error, Code) and the endpoints of the inference API (Endpoint).
//
// Every program of the module imports this package, including the sandboxed worker and plugins.
// It therefore depends only on the standard library and contains nothing but parsing, formatting
// and arithmetic. The zero value of every identifier is invalid, so that an identifier that was
// left unset is rejected instead of being attributed to a tenant.
//
// docs/about/architecture.md describes the system, and docs/getting-started/glossary.md defines its terms.
package bulkhead
