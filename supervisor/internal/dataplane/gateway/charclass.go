package gateway

// charClass is a bit set of character classes; a byte may be in several classes.
type charClass uint8

const (
	classToken  charClass = 1 << iota // RFC 9110 tchar: methods and header names
	classValue                        // header values: visible ASCII, space, tab, 0x80-0xff; no other control byte
	classTarget                       // request target except '%': RFC 3986 without '#', plus [ ] which SDKs send in queries
	classHost                         // Host: names, addresses and ports
	classHex                          // hexadecimal digits
	classID                           // characters allowed in a resource ID within a URL path
	classTag                          // printable ASCII: tag values and forwarded header values
	classBase64                       // base64url without padding
)

// classesByByte maps each byte to its classes. It is read-only.
var classesByByte = makeClasses()

func makeClasses() (t [256]charClass) {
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
		set(alnum || contains("!#$%&'*+-.^_`|~", b), classToken)
		set(b == '\t' || printable || b >= 0x80, classValue)
		set(alnum || contains("-._~!$&'()*+,;=:@/?[]", b), classTarget)
		set(alnum || contains("-._:[]", b), classHost)
		set(digit || contains("abcdefABCDEF", b), classHex)
		set(alnum || contains("-._:/", b), classID)
		set(printable, classTag)
		set(alnum || contains("-_", b), classBase64)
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
