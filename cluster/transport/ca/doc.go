// Package ca implements the cluster's built-in certificate authority and its join tokens, so that
// nodes can use mutual TLS without an external PKI.
//
// A node's certificate contains a single name, the URI spiffe://CLUSTER/node/NODE, whatever the
// signing request asked for. Verify accepts nothing else, so a certificate for a worker, an
// administrator, a host name or another cluster cannot pass as a node's. Keys are ECDSA P-256.
//
// A join token's secret is never sent. The joining node uses it to compute a MAC over keying
// material of the TLS connection, so an intercepted proof is useless on any other connection.
//
// The package has no revocation: certificates are valid for days, and the transport checks the
// membership at every handshake. The cluster state enforces the expiry and single use of tokens.
package ca
