package state

import "fmt"

// treeBuilder builds a tree from keys in strictly ascending order, in amortized constant time per
// key. It keeps the tree's right spine. A new node takes the spine's nodes of lower priority as its
// left subtree.
type treeBuilder[V any] struct {
	spine []*node[V]
	last  string
	n     int
}

// add appends a key and its value. It returns an error if the key is not above the last
// one.
func (b *treeBuilder[V]) add(key string, val V) error {
	if b.n > 0 && key <= b.last {
		return fmt.Errorf("key %.80q after %.80q", key, b.last)
	}
	x := &node[V]{key: key, val: val, prio: priority(key)}
	for len(b.spine) > 0 && hasHigherPriority(x, b.spine[len(b.spine)-1]) {
		x.left = b.spine[len(b.spine)-1]
		b.spine = b.spine[:len(b.spine)-1]
	}
	if len(b.spine) > 0 {
		b.spine[len(b.spine)-1].right = x
	}
	b.spine = append(b.spine, x)
	b.last = key
	b.n++
	return nil
}

// tree returns the finished tree. The builder must not be used afterwards.
func (b *treeBuilder[V]) tree() tree[V] {
	if len(b.spine) == 0 {
		return tree[V]{}
	}
	return tree[V]{b.spine[0], b.n}
}
