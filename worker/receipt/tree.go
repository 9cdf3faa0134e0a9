package receipt

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"golang.org/x/mod/sumdb/tlog"
)

// Hash is the SHA-256 hash of a node of the Merkle tree.
type Hash = tlog.Hash

// LeafHash returns the RFC 6962 leaf hash of a canonical receipt.
func LeafHash(canonical []byte) Hash { return tlog.RecordHash(canonical) }

// maxLeaves is the maximum size of a tree. It ensures that sizes fit into tlog's int64.
const maxLeaves = 1 << 62

// ErrFrontier is returned by Frontier.UnmarshalBinary for malformed input.
var ErrFrontier = errors.New("malformed tree frontier")

// Frontier is the right edge of an RFC 6962 Merkle tree. It suffices to append leaves and compute
// the root, and holds at most 62 hashes. The zero value is the empty tree. A Frontier is not safe for
// concurrent use, and must be copied with Clone.
type Frontier struct {
	size         uint64
	subtreeRoots []Hash // roots of the complete subtrees, largest first, one per set bit of size
}

// Size returns the number of leaves.
func (f *Frontier) Size() uint64 { return f.size }

// Clone returns an independent copy.
func (f *Frontier) Clone() Frontier { return Frontier{f.size, slices.Clone(f.subtreeRoots)} }

// Append adds a leaf, given its LeafHash.
func (f *Frontier) Append(leaf Hash) { f.AppendSubtree(leaf, 1) }

// AppendSubtree adds a complete subtree, given its root and its number of leaves. leaves must be a
// power of two that divides f.Size().
func (f *Frontier) AppendSubtree(root Hash, leaves uint64) {
	if f.size > maxLeaves-leaves {
		panic("internal error: receipt tree is full")
	}
	for s := f.size / leaves; s&1 == 1; s >>= 1 {
		root = tlog.NodeHash(f.subtreeRoots[len(f.subtreeRoots)-1], root)
		f.subtreeRoots = f.subtreeRoots[:len(f.subtreeRoots)-1]
	}
	f.subtreeRoots = append(f.subtreeRoots, root)
	f.size += leaves
}

// Subtrees returns the roots of the complete subtrees that make up the tree, largest first. There is
// one for each set bit of Size.
func (f *Frontier) Subtrees() []Hash { return slices.Clone(f.subtreeRoots) }

// Root returns the root hash of the tree. The root of the empty tree is the hash of no bytes.
func (f *Frontier) Root() Hash {
	if len(f.subtreeRoots) == 0 {
		return sha256.Sum256(nil)
	}
	root := f.subtreeRoots[len(f.subtreeRoots)-1]
	for i := len(f.subtreeRoots) - 2; i >= 0; i-- {
		root = tlog.NodeHash(f.subtreeRoots[i], root)
	}
	return root
}

// An encoded Frontier has this layout, with a big-endian size:
//
//	 0       1                 9
//	+-------+-----------------+----------------------------------+
//	| 1     | size (8)        | one hash (32) per bit of size    |
//	+-------+-----------------+----------------------------------+
const (
	frontierVersion    = 1
	frontierHeaderSize = 9
)

// MarshalBinary encodes f; it never fails.
func (f *Frontier) MarshalBinary() ([]byte, error) {
	b := make([]byte, 0, frontierHeaderSize+len(f.subtreeRoots)*tlog.HashSize)
	b = binary.BigEndian.AppendUint64(append(b, frontierVersion), f.size)
	for _, h := range f.subtreeRoots {
		b = append(b, h[:]...)
	}
	return b, nil
}

// UnmarshalBinary decodes the output of MarshalBinary into f. If it fails, f is unchanged.
func (f *Frontier) UnmarshalBinary(b []byte) error {
	if len(b) < frontierHeaderSize || b[0] != frontierVersion {
		return fmt.Errorf("%w: no header", ErrFrontier)
	}
	size := binary.BigEndian.Uint64(b[1:])
	b = b[frontierHeaderSize:]
	if n := bits.OnesCount64(size); size > maxLeaves || len(b) != n*tlog.HashSize {
		return fmt.Errorf("%w: %d bytes of hashes for %d leaves", ErrFrontier, len(b), size)
	}
	edge := make([]Hash, 0, bits.OnesCount64(size)+1)
	for ; len(b) > 0; b = b[tlog.HashSize:] {
		edge = append(edge, Hash(b[:tlog.HashSize]))
	}
	f.size, f.subtreeRoots = size, edge
	return nil
}
