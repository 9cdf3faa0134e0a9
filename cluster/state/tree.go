package state

import "github.com/bulkhead-ai/bulkhead"

// tree is an immutable ordered map with string keys. put and del return a new tree that
// shares all nodes with the old one, except the changed path (about log2(n) nodes). So
// a new version is published with one pointer, a snapshot costs nothing, and readers
// need no lock.
//
// It is a treap whose priorities are hashes of the keys. So its shape depends only on
// its keys, not on the order in which they were inserted.
type tree[V any] struct {
	root     *treeNode[V]
	keyCount int
}

type treeNode[V any] struct {
	key         string
	val         V
	prio        uint64
	left, right *treeNode[V]
}

// len returns the number of keys.
func (t tree[V]) len() int { return t.keyCount }

// get returns the value of key.
func (t tree[V]) get(key string) (val V, ok bool) {
	for n := t.root; n != nil; {
		switch {
		case key == n.key:
			return n.val, true
		case key < n.key:
			n = n.left
		default:
			n = n.right
		}
	}
	return val, false
}

// put returns a tree in which key has the value val.
func (t tree[V]) put(key string, val V) tree[V] {
	root, grown := insert(t.root, &treeNode[V]{key: key, val: val, prio: priority(key)})
	if grown {
		return tree[V]{root, t.keyCount + 1}
	}
	return tree[V]{root, t.keyCount}
}

// del returns a tree without key.
func (t tree[V]) del(key string) tree[V] {
	root, gone := remove(t.root, key)
	if gone {
		return tree[V]{root, t.keyCount - 1}
	}
	return t
}

// delPrefix returns a tree without the keys that start with p.
func (t tree[V]) delPrefix(p string) tree[V] {
	result := t
	t.scanPrefix(p, func(key string, _ V) bool {
		result = result.del(key)
		return true
	})
	return result
}

// scan calls fn for each key >= from, in order, until fn returns false.
func (t tree[V]) scan(from string, fn func(key string, val V) bool) {
	scan(t.root, from, fn)
}

// scanPrefix calls fn for each key that starts with p, in order, until fn returns false.
func (t tree[V]) scanPrefix(p string, fn func(key string, val V) bool) {
	t.scan(p, func(key string, val V) bool {
		return len(key) >= len(p) && key[:len(p)] == p && fn(key, val)
	})
}

// values returns copies of the values whose keys begin with prefix, in the order of the keys.
func values[V any](t tree[*V], prefix string) []V {
	out := []V{}
	t.scanPrefix(prefix, func(_ string, v *V) bool { out = append(out, *v); return true })
	return out
}

// tenantPrefix returns the common prefix of a tenant's keys in a tree that is sorted by tenant. If
// tenant is empty, the prefix matches all tenants.
func tenantPrefix(tenant bulkhead.TenantID) string {
	if tenant == "" {
		return ""
	}
	return string(tenant) + "\x00"
}

// firstKey returns the smallest key, or "" if the tree is empty.
func (t tree[V]) firstKey() (key string) {
	for n := t.root; n != nil; n = n.left {
		key = n.key
	}
	return key
}

// scan calls fn in key order for the keys of subtree n that are not less than from. It returns
// false if fn stopped the scan.
func scan[V any](n *treeNode[V], from string, fn func(string, V) bool) bool {
	if n == nil {
		return true
	}
	if n.key < from {
		return scan(n.right, from, fn)
	}
	return scan(n.left, from, fn) && fn(n.key, n.val) && scan(n.right, from, fn)
}

// insert returns n with the new node x and reports whether the key of x is new.
func insert[V any](n, x *treeNode[V]) (*treeNode[V], bool) {
	if n == nil {
		return x, true
	}
	if x.key == n.key {
		x.left, x.right = n.left, n.right
		return x, false
	}
	if hasHigherPriority(x, n) { // the key cannot exist below n, because equal keys have equal priorities
		x.left, x.right = split(n, x.key)
		return x, true
	}
	c := *n
	var grown bool
	if x.key < n.key {
		c.left, grown = insert(n.left, x)
	} else {
		c.right, grown = insert(n.right, x)
	}
	return &c, grown
}

// remove returns subtree n without key, and whether the key was present.
func remove[V any](n *treeNode[V], key string) (*treeNode[V], bool) {
	if n == nil {
		return nil, false
	}
	if key == n.key {
		return join(n.left, n.right), true
	}
	c := *n
	var gone bool
	if key < n.key {
		c.left, gone = remove(n.left, key)
	} else {
		c.right, gone = remove(n.right, key)
	}
	if !gone {
		return n, false
	}
	return &c, true
}

// split divides n into the keys below and above key. n must not contain key.
func split[V any](n *treeNode[V], key string) (l, r *treeNode[V]) {
	if n == nil {
		return nil, nil
	}
	c := *n
	if n.key < key {
		c.right, r = split(n.right, key)
		return &c, r
	}
	l, c.left = split(n.left, key)
	return l, &c
}

// join merges two trees. Every key of l must be below every key of r.
func join[V any](l, r *treeNode[V]) *treeNode[V] {
	switch {
	case l == nil:
		return r
	case r == nil:
		return l
	case hasHigherPriority(l, r):
		c := *l
		c.right = join(l.right, r)
		return &c
	default:
		c := *r
		c.left = join(l, r.left)
		return &c
	}
}

// hasHigherPriority reports whether a belongs above b in the tree. Keys break ties, so that the
// shape depends only on the keys.
func hasHigherPriority[V any](a, b *treeNode[V]) bool {
	if a.prio != b.prio {
		return a.prio > b.prio
	}
	return a.key < b.key
}

// priority returns the FNV-1a hash of key with a final mix, which separates keys that
// differ only in their last bytes.
func priority(key string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(key) {
		h = (h ^ uint64(key[i])) * 1099511628211
	}
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}
