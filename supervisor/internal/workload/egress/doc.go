// Package egress implements the supervisor's end of the broker socket, which is the only way out
// of a worker's sandbox. Workers have no network, so a compromised worker can reach only the
// providers that its tenant has configured.
//
// A worker names a provider, never an address. The broker takes the host and port from the tenant's
// current configuration, resolves the name, checks the IP address immediately before each connect
// call, and passes the connected socket to the worker. Data then flows directly between the worker
// and the provider, with TLS end to end.
//
// The broker never connects to a private, loopback, link-local, metadata, translated or reserved
// address, in any notation and whatever DNS returns, unless the provider's allow_private setting or
// the operator's allowlist permits it. It uses only plain TCP and follows no redirects. Open
// connections, concurrent requests and the dial rate are limited per tenant. When a provider is
// removed or the worker exits, its connections are shut down immediately, and after the worker's
// exit any unsent data is discarded.
//
// If the node is configured with a forward proxy, the proxy resolves names, and its rules replace
// the address checks.
//
// The broker does not inspect the data that a worker sends. If a provider's host also
// serves other sites, as a CDN does, the worker can reach those too. A worker that conceals that it
// has closed a connection only uses up its own tenant's limit.
package egress
