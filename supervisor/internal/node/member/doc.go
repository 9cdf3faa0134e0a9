// Package member stores a node's cluster membership on disk: its certificate and private key, the
// root certificates that it trusts and the addresses of its peers. It also checks the format of the
// data directory and implements the operations that run while the node is not serving: Bootstrap,
// Init, Join and Recover.
//
// The file that is written last makes a membership valid, so a crash leaves either a complete
// membership or none. An existing cluster key or membership is never replaced.
//
// These files only hold the node's credentials. The replicated state determines which nodes are
// members, and the transport checks it on every handshake.
//
// Files in the data directory:
//
//	format              version of the directory's layout and file formats
//	member/node.pem     private key, certificate and root; replaced on every renewal
//	member/roots.pem    root certificates that the node trusts
//	member/boots        random IDs of the node's starts, oldest first
//	member/member.json  cluster ID, node ID and peer addresses; written last
package member
