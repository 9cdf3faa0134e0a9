package state

import "fmt"

// treeBuilder builds a tree from keys in strictly ascending order, in amortized constant time per
// key. It keeps the tree's right spine. A new node takes the spine's nodes of lower priority as its
// left subtree.
type treeBuilder[V any] struct {
	rightSpine []*treeNode[V]
	lastKey    string
	keyCount   int
}

// add appends a key and its value. It returns an error if the key is not above the last
// one.
func (b *treeBuilder[V]) add(key string, val V) error {
	if b.keyCount > 0 && key <= b.lastKey {
		return fmt.Errorf("key %.80q after %.80q", key, b.lastKey)
	}
	x := &treeNode[V]{key: key, val: val, prio: priority(key)}
	for len(b.rightSpine) > 0 && hasHigherPriority(x, b.rightSpine[len(b.rightSpine)-1]) {
		x.left = b.rightSpine[len(b.rightSpine)-1]
		b.rightSpine = b.rightSpine[:len(b.rightSpine)-1]
	}
	if len(b.rightSpine) > 0 {
		b.rightSpine[len(b.rightSpine)-1].right = x
	}
	b.rightSpine = append(b.rightSpine, x)
	b.lastKey = key
	b.keyCount++
	return nil
}

// tree returns the finished tree. The builder must not be used afterwards.
func (b *treeBuilder[V]) tree() tree[V] {
	if len(b.rightSpine) == 0 {
		return tree[V]{}
	}
	return tree[V]{b.rightSpine[0], b.keyCount}
}
