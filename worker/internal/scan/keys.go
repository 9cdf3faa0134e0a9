package scan

import (
	"bytes"
	"hash/maphash"
)

// maxLinearSearchKeys is the number of keys up to which an object is searched linearly. Larger objects use
// the hash index.
const maxLinearSearchKeys = 8

// keySet detects duplicate keys within each open object. The keys of all open objects are on one
// stack, so a closed object costs nothing. All objects share the hash index, whose entries carry
// the object's number and are never removed; MaxKeys bounds them.
type keySet struct {
	keyStack      [][]byte // unescaped keys of the open objects, outermost first
	totalKeys     int      // number of keys in the whole body so far
	objectsOpened uint32   // number of objects opened so far
	seed          maphash.Seed
	hashTable     []hashTableEntry // open addressing; the length is a power of two, and at most half is used
	usedSlots     int              // number of occupied slots
}

// hashTableEntry is an entry of keySet.hashTable.
type hashTableEntry struct {
	objectNumber uint32 // identifies the JSON object that has the key (openObject.number); 0 if unused
	hash         uint32
	stackIndex   uint32 // position of the key in keySet.keyStack
}

// openObject identifies an object whose keys are being read.
type openObject struct {
	firstKeyIndex int    // position of its first key in keySet.keyStack
	number        uint32 // position among all JSON objects of the body, in order of opening, from 1
}

func (k *keySet) open() openObject {
	k.objectsOpened++
	return openObject{len(k.keyStack), k.objectsOpened}
}

func (k *keySet) close(object openObject) { k.keyStack = k.keyStack[:object.firstKeyIndex] }

// add adds a key to an object. It returns false if the object already has that key.
func (k *keySet) add(object openObject, key []byte) bool {
	n := len(k.keyStack) - object.firstKeyIndex
	if n < maxLinearSearchKeys {
		for _, other := range k.keyStack[object.firstKeyIndex:] {
			if bytes.Equal(other, key) {
				return false
			}
		}
		k.keyStack = append(k.keyStack, key)
		return true
	}
	if n == maxLinearSearchKeys {
		for i := object.firstKeyIndex; i < len(k.keyStack); i++ {
			k.insert(object.number, i)
		}
	}
	k.keyStack = append(k.keyStack, key)
	return k.insert(object.number, len(k.keyStack)-1)
}

// insert adds the key at the given stack position to the index. It returns false for a duplicate.
func (k *keySet) insert(object uint32, at int) bool {
	if k.hashTable == nil {
		// A random seed keeps clients from choosing keys that collide.
		k.seed = maphash.MakeSeed()
		k.hashTable = make([]hashTableEntry, 128)
	}
	if 2*(k.usedSlots+1) > len(k.hashTable) {
		k.grow()
	}
	e := hashTableEntry{object, uint32(maphash.Bytes(k.seed, k.keyStack[at])), uint32(at)}
	for i := k.firstHashTableIndex(e); ; i = (i + 1) % len(k.hashTable) {
		o := k.hashTable[i]
		if o.objectNumber == 0 {
			k.hashTable[i] = e
			k.usedSlots++
			return true
		}
		if o.objectNumber == object && o.hash == e.hash && bytes.Equal(k.keyStack[o.stackIndex], k.keyStack[at]) {
			return false
		}
	}
}

// firstHashTableIndex returns the position in the hash table at which the search for e starts. It mixes in the number
// of the key's JSON object, so that many objects with the same keys spread over the index.
func (k *keySet) firstHashTableIndex(e hashTableEntry) int {
	return int(e.hash^e.objectNumber*0x9e3779b1) & (len(k.hashTable) - 1)
}

func (k *keySet) grow() {
	old := k.hashTable
	k.hashTable = make([]hashTableEntry, 2*len(old))
	for _, e := range old {
		if e.objectNumber == 0 {
			continue
		}
		i := k.firstHashTableIndex(e)
		for k.hashTable[i].objectNumber != 0 {
			i = (i + 1) % len(k.hashTable)
		}
		k.hashTable[i] = e
	}
}
