// Package gateway is the HTTP server for clients. It terminates TLS, checks every
// HTTP/1.x request head before net/http sees the head, and finds the tenant of a
// request from the credential alone. Then it applies the tenant's caps and sends the
// head and the unparsed body to the tenant's worker over a unix socket.
//
// It guarantees that
//   - a request that two HTTP parsers could read differently is never forwarded: it is
//     answered 400 and its connection is closed (inspector);
//   - HTTP/2 requests follow the same rules as HTTP/1.x requests (scanRequest);
//   - a request is authenticated before its body is read and before its path is looked
//     up; every invalid key gets the same response for the same work;
//   - where persons can sign in (Config.Tokens), a credential in the form of a token is
//     never looked up as a key;
//   - a key that is restricted to source addresses is checked against the address of
//     the connection, never against an address in a header;
//   - a tenant that reaches its caps (Caps) uses no resources of another tenant:
//     counts, buffer budgets, delayed refusals and worker connections are kept per
//     tenant;
//   - a request is carried out at most once. If its worker dies before it responds, the
//     request is sent again, marked as such, and the next worker finds in the journal
//     whether a provider may have got it;
//   - every response carries x-request-id and request-id, and every refusal is JSON in
//     the error format of the client's SDK;
//   - a failure of the infrastructure is never reported as an invalid key or an
//     exceeded limit.
//
// The package does not parse bodies and does not know models, prices or limits. It does
// not start workers either; the implementation of Workers does. A request passes
// ServeHTTP and admit (handler.go), then forward (forward.go).
package gateway
