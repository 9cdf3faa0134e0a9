// Package gateway is the HTTP server of the inference API. It terminates TLS, validates the
// headers of every HTTP/1.x request before net/http parses them, and determines the tenant from
// the credential alone. It then applies the tenant's limits and forwards the headers and the
// unparsed body to the tenant's worker.
//
// The gateway is shared by all tenants, so it does as little as possible: it does not parse
// bodies and knows nothing about models, prices or budgets. It does not start workers either;
// the implementation of [Workers] does. A request passes through ServeHTTP and admit
// (handler.go), then forward (forward.go).
//
// The package guarantees the following:
//   - A request that two HTTP parsers could read differently is never forwarded. It gets status
//     400 and its connection is closed (strictConn).
//   - HTTP/2 requests follow the same rules as HTTP/1.x requests (validateHTTP2Request).
//   - A request is authenticated before its body is read and before its path is routed. Every
//     invalid key gets the same response after the same amount of work.
//   - If users can sign in (Config.Tokens), a credential that has the form of a token is never
//     looked up as a key.
//   - A key that is restricted to source addresses is checked against the connection's remote
//     address. Only a connection from Config.TrustedProxies can name another client address,
//     with X-Forwarded-For or the PROXY protocol.
//   - A tenant that reaches its [TenantLimits] uses no resources of another tenant. Counters,
//     buffer budgets, delayed rejections and worker connections are all per tenant.
//   - A request is executed at most once. If its worker dies before responding, the request is
//     marked as resent and sent to the next worker, which checks in the journal whether a
//     provider may already have received it.
//   - Every API response has the headers x-request-id and request-id, and every rejection is JSON
//     in the error format of the client's SDK.
//   - An infrastructure failure is never reported as an invalid key or an exceeded limit.
package gateway
