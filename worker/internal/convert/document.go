package convert

import "bytes"

const (
	// maxAbridgedStringBytes is the number of bytes of each string that are kept in the abridged copy of a JSON
	// document (see Document.Outline).
	maxAbridgedStringBytes = 4 << 10
	// abridgeArraysAboveBytes is the size in bytes of the abridged copy of a JSON document (see Document.Outline)
	// above which further array elements are omitted.
	abridgeArraysAboveBytes = 64 << 10
)

// Document finds the end of a JSON object or array that arrives in chunks. It does not validate the
// syntax. The zero value is ready for use.
type Document struct {
	// KeepOutline enables Outline. It must be set before the first call of Feed.
	KeepOutline bool

	depth    int  // number of open objects and arrays
	inArray  bool // the value being read directly below the top level is an array
	inString bool
	escaped  bool // the previous byte was an unescaped backslash

	abridgedCopy       []byte
	currentStringBytes int  // length of the current string so far
	skippingArray      bool // the rest of the current array is left out of the abridged copy (see Outline)
}

// Outline returns an abridged copy of the document. It has all members, but long strings are
// truncated, and arrays directly below the top level may lack their last elements. Its size depends
// on the number of members, not on their length.
func (d *Document) Outline() []byte { return d.abridgedCopy }

// Feed consumes the next chunk. It returns how many of its bytes belong to the document, and
// whether they complete it.
func (d *Document) Feed(chunk []byte) (n int, complete bool) {
	for n < len(chunk) {
		if d.inString {
			n += d.feedString(chunk[n:])
			continue
		}

		c := chunk[n]
		n++
		closes := false
		switch c {
		case '"':
			d.inString, d.currentStringBytes = true, 0
		case '{', '[':
			d.depth++
			if d.depth == 2 {
				d.inArray = c == '['
			}
		case '}', ']':
			closes = true
			d.depth--
			if d.depth == 1 {
				d.skippingArray = false
			}
		case ',':
			if d.depth == 2 && d.inArray && len(d.abridgedCopy) > abridgeArraysAboveBytes {
				d.skippingArray = true
			}
		}

		d.appendToAbridgedCopy(chunk[n-1 : n])
		if closes && d.depth == 0 {
			return n, true
		}
	}
	return n, false
}

// feedString consumes chunk up to and including the next quote, and returns the number of bytes.
func (d *Document) feedString(chunk []byte) int {
	n := bytes.IndexByte(chunk, '"')
	ends := n >= 0
	if !ends {
		n = len(chunk)
	}

	// A quote is escaped by an odd number of backslashes, which may start in the previous chunk.
	backslashes := n - len(bytes.TrimRight(chunk[:n], `\`))
	if backslashes == n && d.escaped {
		backslashes++
	}
	d.escaped = backslashes%2 == 1
	if ends && d.escaped {
		n++
		ends, d.escaped = false, false
	}

	d.appendToAbridgedCopy(chunk[:min(n, max(maxAbridgedStringBytes-d.currentStringBytes, 0))])
	d.currentStringBytes += n
	if !ends {
		return n
	}

	if d.currentStringBytes > maxAbridgedStringBytes && d.KeepOutline && !d.skippingArray {
		d.abridgedCopy = bytes.TrimRight(d.abridgedCopy, `\`) // the truncation may have split an escape sequence
	}
	d.inString = false
	d.appendToAbridgedCopy(chunk[n : n+1])
	return n + 1
}

func (d *Document) appendToAbridgedCopy(b []byte) {
	if d.KeepOutline && !d.skippingArray {
		d.abridgedCopy = append(d.abridgedCopy, b...)
	}
}
