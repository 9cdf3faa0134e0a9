// Package call makes metered calls to providers. It is the worker's request path, and it is
// independent of the client's HTTP connection, which package serve handles.
//
// # Structure
//
// A request passes through a pipeline of stages, which newPipeline lists in order. A stage may
// reject the request, rewrite it, respond to it, or register an observer of its response. The last
// stage admits the request to the limits and hands it to a dispatcher, which tries one target after
// another. Each upstream HTTP request is an exchange, whose response goes to a unaryHandler or a
// streamHandler. The handler translates and meters the response, and has the dispatcher settle the
// request before the client receives the last bytes.
//
// # Guarantees
//
//   - Nothing is sent to a provider before an intent for it is durable, and the bytes that complete
//     a response are not sent before its receipt is durable. The external check of a policy is a
//     metered call of its own, with its own intent and receipt.
//   - Every request that reaches the worker ends in exactly one receipt with Final set, however the
//     client, the provider or the adapter behaves.
//   - The provider gets the body as the client sent it, except for the changes that the adapter,
//     the route, the policies and the limits require.
//   - When a key is revoked or expires, its running requests end with an error, and their usage is
//     recorded.
//   - An error has the format of the client's API, and contains a provider's message only if the request
//     was at fault. That message is redacted, and apart from the client only the tenant's request log gets it.
//
// The gateway has already authenticated the sender. This package only checks that the key is still
// valid.
package call
