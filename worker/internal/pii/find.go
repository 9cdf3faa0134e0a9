package pii

import (
	"net/netip"
	"strings"
	"unicode"
	"unicode/utf8"
)

// stops are the characters at which the search looks closer: those that values have and other
// text has seldom. A character above ASCII stops it if a digit of another script may begin with it.
var stops = func() (t [256]byte) {
	for _, c := range []byte("0123456789@\xd9\xdb\xdf\xe0\xe1\xea\xef\xf0") {
		t[c] = 1
	}
	for _, r := range secrets {
		t[r.prefix[r.anchor]] = 1
	}
	return t
}()

// anchors are the secrets by the character that the search stops at. It is never written.
var anchors = func() (t [utf8.RuneSelf][]secret) {
	for _, r := range secrets {
		t[r.prefix[r.anchor]] = append(t[r.prefix[r.anchor]], r)
	}
	return t
}()

func isDigit(c byte) bool  { return c-'0' <= 9 }
func isLetter(c byte) bool { return c|0x20-'a' < 26 }
func isWord(c byte) bool   { return isDigit(c) || isLetter(c) || c == '_' }

// finder looks for values in one text.
type finder struct {
	*Masker
	s    string // the text, with digits of all scripts as ASCII
	key  string // name of the JSON field that holds it
	from int    // end of the last value
	hits []hit
}

// hit is a value in a text.
type hit struct {
	*detector
	start, end int
}

// run finds the values, in order. They do not overlap. It returns false if the text has digits
// that are not ASCII.
func (f *finder) run() bool {
	s := f.s
	for i := 0; i < len(s); i++ {
		for i+4 < len(s) && stops[s[i]]|stops[s[i+1]]|stops[s[i+2]]|stops[s[i+3]] == 0 {
			i += 4
		}
		if stops[s[i]] == 0 {
			continue
		}
		switch c := s[i]; {
		case isDigit(c):
			i = max(i, f.digit(i))
		case c >= utf8.RuneSelf:
			if r, _ := utf8.DecodeRuneInString(s[i:]); narrow(r) != r {
				return false
			}
		case c == '@':
			i = max(i, f.address(i))
		case f.secret != nil:
			if start, end := credential(s, i); end > 0 {
				i = max(i, f.found(f.secret, start, end))
			}
		}
	}
	return true
}

// found reports a value, and returns the last byte that needs no other look.
func (f *finder) found(d *detector, start, end int) int {
	if start >= f.from {
		f.hits = append(f.hits, hit{d, start, end})
		f.from = end
	}
	return end - 1
}

// digit looks for values at the first digit of a group, and returns the last byte that needs no other look.
func (f *finder) digit(i int) int {
	s, word, last := f.s, i, i
	for word > f.from && i-word < 7 && isLetter(s[word-1]) {
		word--
	}
	for last+1 < len(s) && isDigit(s[last+1]) {
		last++
	}
	if word > 0 && (isWord(s[word-1]) && s[word-1] != '_') {
		return last
	}
	if last+3 < len(s) && last-i < 5 && i-word != 2 && s[last+1] < '0' && !isDigit(s[last+2]) && !isDigit(s[last+3]) && s[last+2] < utf8.RuneSelf && (word == 0 || s[word-1] != ':') {
		return last // a short number that stands alone
	}
	if f.secret != nil && last-i >= 7 && strings.HasPrefix(s[last+1:], ":AA") && len(s) > last+36 && !strings.ContainsAny(s[last:last+37], " \n") { // of a Telegram bot
		return f.found(f.secret, i, last+37)
	}
	if f.ip != nil && (word > 0 && s[word-1] == ':' || last+1 < len(s) && (s[last+1] == '.' || s[last+1] == ':' || isLetter(s[last+1]))) {
		if start, end := ip(s, i); end > i && !strings.HasSuffix(strings.TrimRight(strings.ToLower(f.key+s[max(0, start-12):start]), ` :="`), "version") {
			return f.found(f.ip, start, end)
		}
	}
	if word == i {
		if d, start, end := f.number(i, last); d != nil {
			return f.found(d, start, end)
		}
	}
	if i-word == 2 && f.iban != nil {
		if end := iban(s, word); end > 0 {
			return f.found(f.iban, word, end)
		}
	}
	letters := i - word
	if _, n := utf8.DecodeLastRuneInString(s[:i]); letters == 0 && i > f.from+n && blank(s[i-n:]) > 0 { // AB 12 34 56 C
		for word -= n; word > f.from && letters < 3 && s[word-1]-'A' < 26; letters++ {
			word--
		}
		if letters == 0 || letters == 3 || word > 0 && isWord(s[word-1]) {
			word, letters = i, 0
		}
	}
	for _, r := range f.forms[letters] {
		if last-i+1 < r.digits {
			continue
		}
		if end, v := r.match(s, word); end > 0 && (r.valid == nil || r.valid(v)) && f.near(r.near, word) {
			return f.found(r.detector, word, end)
		}
	}
	return last
}

// group is a sequence of digits in groups.
type group struct {
	d      [20]byte // from 0 to 9
	n      int
	end    [21]int // end[n] is where the text goes on if a group ends with the nth digit, else 0
	groups int
}

// read takes the digits at i, with at most gap separators between groups.
func (g *group) read(s string, i, gap int) {
	for {
		before := g.n
		for i < len(s) && isDigit(s[i]) {
			if g.n == len(g.d) {
				g.n = before // what follows a value, such as the end of a card, is not of it
				return
			}
			g.d[g.n] = s[i] - '0'
			g.n++
			i++
		}
		g.groups++
		if i == len(s) || !isWord(s[i]) || s[i] == '_' {
			g.end[g.n] = i
		}
		next := i
		for k := 0; k < gap && next < len(s); k++ {
			next += separator(s[next:], gap > 1)
		}
		if next == i || next == len(s) || !isDigit(s[next]) {
			return
		}
		i = next
	}
}

// separator returns the length of the separator of groups that s begins with, 0 = none.
func separator(s string, brackets bool) int {
	switch c := s[0]; {
	case c == ' ', c == '-', c == '.', c == '/', brackets && (c == '(' || c == ')'):
		return 1
	case strings.HasPrefix(s, `\u00a0`), strings.HasPrefix(s, `\u20`) && len(s) > 6: // JSON amid other text
		return len(`\u00a0`)
	case c < utf8.RuneSelf:
		return 0
	}
	switch r, n := utf8.DecodeRuneInString(s); {
	case r == '\u00a0', r == '\u00ad', r >= '\u2000' && r <= '\u2015', r == '\u202f', r == '\u2060', r == '\u2212', r == '\ufeff':
		return n
	}
	return 0
}

// blank is separator for spaces and hyphens only; s may be empty.
func blank(s string) int {
	if s == "" || s[0] == '.' || s[0] == '/' {
		return 0
	}
	return separator(s, false)
}

// number looks for a value of digits only that begins at i, where the first group ends at last.
func (f *finder) number(i, last int) (d *detector, start, end int) {
	s := f.s
	if i > 1 && (s[i-1] == '.' && isDigit(s[i-2]) || i >= 24 && s[i-1] == '-' && s[i-6] == '-' && s[i-11] == '-' && s[i-16] == '-') {
		return nil, 0, 0 // a fraction, or a UUID
	}
	if last-i < 6 { // another group must follow
		if last+2 >= len(s) || !isDigit(s[last+2]) && s[last+2] != '(' && s[last+1] != ')' && s[last+1] != '\\' && s[last+1] < utf8.RuneSelf || separator(s[last+1:], true) == 0 {
			return nil, 0, 0
		}
	}
	if i > 0 && s[i-1] == '+' { // also where telephones may stay, they are no other number
		if start, end := f.phone(i); end > 0 && f.tel != nil {
			return f.tel, start, end
		} else if end > 0 {
			return nil, 0, 0
		}
	}
	var g group
	g.read(s, i, 1)
	for n := g.n; n >= 7; n-- {
		if end := g.end[n]; end == i+n+1 && strings.IndexByte(s[i:end], '.') > 0 || n == 8 && end == i+10 && (s[i+2] == s[i+5] && s[i+2] != ' ' && !isDigit(s[i+2]) || s[i+4] == '-' && s[i+7] == '-') {
			continue // a fraction, or a date
		}
		for _, r := range f.numbers[n] {
			if g.end[n] > 0 && (r.number.name == "card" || varied(g.d[:n])) && r.valid(g.d[:n]) && f.near(r.near, i) {
				return r.detector, i, g.end[n]
			}
		}
	}
	if f.tel != nil {
		if start, end := f.phone(i); end > 0 {
			return f.tel, start, end
		}
	}
	return nil, 0, 0
}

// near reports whether one of the words stands before i, or in the name of the field.
func (f *finder) near(words string, i int) bool {
	if words == "" {
		return true
	}
	before := strings.ToLower(f.key + " " + f.s[max(f.from, i-48):i])
	for w := range strings.FieldsSeq(words) {
		if at := strings.LastIndex(before, w); at >= 0 && (at == 0 || !isLetter(before[at-1])) {
			return true
		}
	}
	return false
}

// address looks for an e-mail address or a password around the @ at i.
func (f *finder) address(i int) int {
	s := f.s
	if f.secret != nil {
		if start, end := password(s, i); end > 0 {
			return f.found(f.secret, start, end)
		}
	}
	if f.email == nil {
		return i
	}
	before, _ := utf8.DecodeLastRuneInString(s[:i])
	after, _ := utf8.DecodeRuneInString(s[i+1:])
	const spaceless = 0x2e80 // from here on scripts have no spaces: they end an address, unless it is written in one
	part := func(marks string, next rune) func(rune) bool {
		return func(r rune) bool {
			return (wordRune(r) || unicode.IsMark(r)) && (r < spaceless || next >= spaceless) || strings.ContainsRune(marks, r)
		}
	}
	start := f.from + len(strings.TrimRightFunc(s[f.from:i], part("_.%+-'", before)))
	end := len(s) - len(strings.TrimLeftFunc(s[i+1:], part("_.-", after)))
	domain := strings.TrimRightFunc(s[i+1:end], func(r rune) bool { return !unicode.IsLetter(r) })
	dot := strings.LastIndexByte(domain, '.')
	if start == i || dot < 1 || len(domain)-dot < 3 || strings.ContainsAny(domain[dot:], "0123456789_") || s[start:i] == "git" {
		return i
	}
	switch strings.ToLower(domain[dot+1:]) {
	case "png", "jpg", "jpeg", "gif", "svg", "webp", "js", "ts", "css", "service", "socket", "timer", "rc", "alpha", "beta": // files, units of systemd, versions of packages
		return i
	}
	return f.found(f.email, start, i+1+len(domain))
}

// ip looks for an address of the internet around the digit at i.
func ip(s string, i int) (start, end int) {
	for start = i; start > 0 && i-start < 40 && (isWord(s[start-1]) || s[start-1] == ':' || s[start-1] == '.'); {
		start--
	}
	if label, _, ok := strings.Cut(s[start:i], ":"); ok && (len(label) > 4 || strings.Trim(label, "0123456789abcdefABCDEF") != "") { // client:203.0.113.7
		start += len(label) + 1
	}
	for end = start; end < len(s) && end-start < 46 && (isWord(s[end]) || s[end] == ':' || s[end] == '.'); {
		end++
	}
	text := strings.TrimRight(s[start:end], ".:")
	if strings.Count(text, ":") == 1 { // with a port
		text, _, _ = strings.Cut(text, ":")
	}
	a, err := netip.ParseAddr(text)
	if err != nil || a.IsLoopback() || a.IsUnspecified() || a.Is6() && len(text) < 6 {
		return 0, 0
	}
	return start, start + len(text)
}
