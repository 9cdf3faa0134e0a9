package gateway

// charClass is a bit set of character classes; a byte may be in several classes.
type charClass uint8

const (
	charClassHTTPToken      charClass = 1 << iota // RFC 9110 tchar: methods and header names
	charClassHeaderValue                          // header values: visible ASCII, space, tab, 0x80-0xff; no other control byte
	charClassRequestTarget                        // request target except '%': RFC 3986 without '#', plus [ ] which SDKs send in queries
	charClassHost                                 // Host: names, addresses and ports
	charClassHex                                  // hexadecimal digits
	charClassResourceID                           // characters allowed in a resource ID within a URL path
	charClassPrintableASCII                       // printable ASCII: tag values and forwarded header values
	charClassBase64URL                            // base64url without padding
)

// classesByByte maps each byte to its classes. It is read-only.
var classesByByte = buildCharClassTable()

func buildCharClassTable() (t [256]charClass) {
	for c := range 256 {
		b := byte(c)
		digit := b >= '0' && b <= '9'
		lower, upper := b >= 'a' && b <= 'z', b >= 'A' && b <= 'Z'
		alnum := digit || lower || upper
		printable := b >= ' ' && b < 0x7f
		set := func(in bool, k charClass) {
			if in {
				t[c] |= k
			}
		}
		set(alnum || contains("!#$%&'*+-.^_`|~", b), charClassHTTPToken)
		set(b == '\t' || printable || b >= 0x80, charClassHeaderValue)
		set(alnum || contains("-._~!$&'()*+,;=:@/?[]", b), charClassRequestTarget)
		set(alnum || contains("-._:[]", b), charClassHost)
		set(digit || contains("abcdefABCDEF", b), charClassHex)
		set(alnum || contains("-._:/", b), charClassResourceID)
		set(printable, charClassPrintableASCII)
		set(alnum || contains("-_", b), charClassBase64URL)
	}
	return t
}

func contains(set string, b byte) bool {
	for i := range len(set) {
		if set[i] == b {
			return true
		}
	}
	return false
}

func inClass(b byte, k charClass) bool { return classesByByte[b]&k != 0 }

func allInClass[T string | []byte](s T, k charClass) bool {
	for i := range len(s) {
		if classesByByte[s[i]]&k == 0 {
			return false
		}
	}
	return true
}
