package scan

import (
	"bytes"
	"hash/maphash"
)

// linearKeys is the number of keys up to which an object is searched linearly. Larger objects use
// the hash index.
const linearKeys = 8

// keySet detects duplicate keys within each open object. The keys of all open objects are on one
// stack, so a closed object costs nothing. All objects share the hash index, whose entries carry
// the object's number and are never removed; MaxKeys bounds them.
type keySet struct {
	stack   [][]byte // unescaped keys of the open objects, outermost first
	total   int      // number of keys in the whole body so far
	objects uint32   // number of objects opened so far
	seed    maphash.Seed
	index   []indexSlot // open addressing; the length is a power of two, and at most half is used
	used    int         // number of occupied slots
}

// indexSlot is an entry of keySet.index.
type indexSlot struct {
	object   uint32 // number of the object; 0 marks an empty slot
	hash     uint32
	position uint32 // position of the key in keySet.stack
}

// openObject identifies an object whose keys are being read.
type openObject struct {
	base   int    // position of its first key in keySet.stack
	object uint32 // its number, starting at 1
}

func (k *keySet) open() openObject {
	k.objects++
	return openObject{len(k.stack), k.objects}
}

func (k *keySet) close(object openObject) { k.stack = k.stack[:object.base] }

// add adds a key to an object. It returns false if the object already has that key.
func (k *keySet) add(object openObject, key []byte) bool {
	n := len(k.stack) - object.base
	if n < linearKeys {
		for _, other := range k.stack[object.base:] {
			if bytes.Equal(other, key) {
				return false
			}
		}
		k.stack = append(k.stack, key)
		return true
	}
	if n == linearKeys {
		for i := object.base; i < len(k.stack); i++ {
			k.insert(object.object, i)
		}
	}
	k.stack = append(k.stack, key)
	return k.insert(object.object, len(k.stack)-1)
}

// insert adds the key at the given stack position to the index. It returns false for a duplicate.
func (k *keySet) insert(object uint32, at int) bool {
	if k.index == nil {
		// A random seed keeps clients from choosing keys that collide.
		k.seed = maphash.MakeSeed()
		k.index = make([]indexSlot, 128)
	}
	if 2*(k.used+1) > len(k.index) {
		k.grow()
	}
	e := indexSlot{object, uint32(maphash.Bytes(k.seed, k.stack[at])), uint32(at)}
	for i := k.firstProbe(e); ; i = (i + 1) % len(k.index) {
		o := k.index[i]
		if o.object == 0 {
			k.index[i] = e
			k.used++
			return true
		}
		if o.object == object && o.hash == e.hash && bytes.Equal(k.stack[o.position], k.stack[at]) {
			return false
		}
	}
}

// firstProbe returns the slot at which the search for e starts. It mixes in the object's number, so
// that many objects with the same keys spread over the index.
func (k *keySet) firstProbe(e indexSlot) int {
	return int(e.hash^e.object*0x9e3779b1) & (len(k.index) - 1)
}

func (k *keySet) grow() {
	old := k.index
	k.index = make([]indexSlot, 2*len(old))
	for _, e := range old {
		if e.object == 0 {
			continue
		}
		i := k.firstProbe(e)
		for k.index[i].object != 0 {
			i = (i + 1) % len(k.index)
		}
		k.index[i] = e
	}
}
