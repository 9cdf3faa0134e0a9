// Package proof shows that a single receipt is on a tenant's bill, with public formats: a C2SP
// tlog-proof whose checkpoint the cluster has signed. Whoever has the cluster's key checks it
// without a node, and so do public tools.
//
// Only the tenant's worker can read its receipts. What it answers is held against the tree that the
// cluster has booked, so a worker cannot make a proof of anything else.
package proof
