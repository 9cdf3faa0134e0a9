package convert

import "bytes"

// Document finds the end of a JSON object or array that comes piece by piece. The zero
// value is ready.
type Document struct {
	// KeepOutline makes Outline collect. It is set before the first Feed.
	KeepOutline bool

	depth   int  // objects and arrays that are open
	list    bool // the innermost of two is an array
	text    bool // inside a string
	escaped bool // behind a backslash
	outline []byte
	kept    int  // bytes of the string that are in outline
	skip    bool // the rest of the list is left out
}

// What Outline keeps, in bytes.
const (
	keptString = 4 << 10  // of a string
	keptList   = 64 << 10 // of the document, when another element of a list begins
)

// Outline returns a JSON value with all members of the document, in which long strings
// are cut and the lists of the top level may lack elements at their end. Its size
// depends on the number of members and not on their length.
func (d *Document) Outline() []byte { return d.outline }

// Feed takes the next bytes. It returns how many of them belong to the document, and
// whether it is whole with them.
func (d *Document) Feed(p []byte) (n int, whole bool) {
	for n < len(p) {
		if d.text {
			n += d.string(p[n:])
			continue
		}
		c := p[n]
		n++
		switch c {
		case '"':
			d.text, d.kept = true, 0
		case '{', '[':
			if d.depth++; d.depth == 2 {
				d.list = c == '['
			}
		case '}', ']':
			if d.depth--; d.depth == 1 {
				d.skip = false
			}
		case ',':
			d.skip = d.skip || d.depth == 2 && d.list && len(d.outline) > keptList
		}
		d.keep(p[n-1 : n])
		if d.depth == 0 && (c == '}' || c == ']') {
			return n, true
		}
	}
	return n, false
}

// string reads the string at the start of p, up to its closing quote.
func (d *Document) string(p []byte) int {
	n := bytes.IndexByte(p, '"')
	end := n >= 0
	if !end {
		n = len(p)
	}
	slashes := n - len(bytes.TrimRight(p[:n], `\`))
	if slashes == n && d.escaped {
		slashes++
	}
	d.escaped = slashes%2 == 1
	if end && d.escaped { // the quote is part of the string
		n++
		end, d.escaped = false, false
	}
	d.keep(p[:min(n, max(keptString-d.kept, 0))])
	d.kept += n
	if !end {
		return n
	}
	if d.kept > keptString && d.KeepOutline && !d.skip {
		d.outline = bytes.TrimRight(d.outline, `\`) // half an escape
	}
	d.text = false
	d.keep(p[n : n+1])
	return n + 1
}

func (d *Document) keep(b []byte) {
	if d.KeepOutline && !d.skip {
		d.outline = append(d.outline, b...)
	}
}
