package pii

import (
	"net/netip"
	"strings"
	"unicode"
	"unicode/utf8"
)

// firstCJKRune is the first code point of the scripts that are written without spaces (CJK).
const firstCJKRune = 0x2e80

// scanAtSign looks for a password in a URL or an email address around the "@" at offset at. It returns the offset
// of the last byte that it has consumed; the search continues after it.
func (f *sensitiveValueFinder) scanAtSign(at int) int {
	m := f.masker
	if m.secret != nil {
		if start, end := findURLPassword(f.text, at); end > 0 {
			return f.addMatch(match{m.secret, start, end})
		}
	}
	if m.email != nil {
		if start, end := f.findEmail(at); end > 0 {
			return f.addMatch(match{m.email, start, end})
		}
	}
	return at
}

// findEmail returns the email address around the "@" at offset at. end is 0 if there is none.
func (f *sensitiveValueFinder) findEmail(at int) (start, end int) {
	before, after := f.text[f.lastMatchEnd:at], f.text[at+1:]
	lastOfLocal, _ := utf8.DecodeLastRuneInString(f.text[:at])
	firstOfDomain, _ := utf8.DecodeRuneInString(after)

	local := before[len(strings.TrimRightFunc(before, emailRunePredicate("_.%+-'", lastOfLocal))):]
	domain := after[:len(after)-len(strings.TrimLeftFunc(after, emailRunePredicate("_.-", firstOfDomain)))]
	domain = strings.TrimRightFunc(domain, func(r rune) bool { return !unicode.IsLetter(r) })
	if local == "" || local == "git" || !isMailDomain(domain) {
		return 0, 0
	}
	return at - len(local), at + 1 + len(domain)
}

// emailRunePredicate returns a predicate for the characters on one side of an email address's "@". A script
// without spaces ends the address, unless the character next to the "@" belongs to such a script.
func emailRunePredicate(punctuation string, nextToAtSign rune) func(rune) bool {
	return func(r rune) bool {
		if isAlphanumeric(r) || unicode.IsMark(r) {
			return r < firstCJKRune || nextToAtSign >= firstCJKRune
		}
		return strings.ContainsRune(punctuation, r)
	}
}

// isMailDomain reports whether domain ends in a plausible top-level domain.
func isMailDomain(domain string) bool {
	dot := strings.LastIndexByte(domain, '.')
	tld := domain[dot+1:]
	if dot < 1 || len(tld) < 2 || strings.ContainsAny(tld, "0123456789_") {
		return false
	}
	switch strings.ToLower(tld) {
	case "png", "jpg", "jpeg", "gif", "svg", "webp", "js", "ts", "css", // file names such as logo@2x.png
		"service", "socket", "timer", // systemd units
		"rc", "alpha", "beta": // package versions
		return false
	}
	return true
}

// matchIP looks for an IP address that contains the sequence of digits run. It ignores version numbers with four
// parts.
func (f *sensitiveValueFinder) matchIP(run digitRun) (found match, ok bool) {
	s, next := f.text, run.lastOffset+1
	continues := next < len(s) && (s[next] == '.' || s[next] == ':' || isLetter(s[next]))
	if !continues && !f.followsColon(run) {
		return match{}, false
	}
	start, end := findIP(s, run.firstOffset)
	if end <= run.firstOffset {
		return match{}, false
	}

	label := strings.TrimRight(strings.ToLower(f.jsonFieldName+s[max(0, start-12):start]), ` :="`)
	return match{f.masker.ip, start, end}, !strings.HasSuffix(label, "version")
}

// findIP returns the IPv4 or IPv6 address around the digit at i. end is 0 if there is none, or if it
// is a loopback or unspecified address.
func findIP(s string, i int) (start, end int) {
	const maxLookBehind, maxLength = 40, 46
	isAddressByte := func(c byte) bool { return isWordByte(c) || c == ':' || c == '.' }

	start = i
	for start > 0 && i-start < maxLookBehind && isAddressByte(s[start-1]) {
		start--
	}
	if label, _, ok := strings.Cut(s[start:i], ":"); ok && !isIPv6Group(label) { // as in client:203.0.113.7
		start += len(label) + 1
	}
	end = start
	for end < len(s) && end-start < maxLength && isAddressByte(s[end]) {
		end++
	}

	text := strings.TrimRight(s[start:end], ".:")
	if strings.Count(text, ":") == 1 { // an IPv4 address with a port
		text, _, _ = strings.Cut(text, ":")
	}
	addr, err := netip.ParseAddr(text)
	if err != nil || addr.IsLoopback() || addr.IsUnspecified() || (addr.Is6() && len(text) < 6) {
		return 0, 0
	}
	return start, start + len(text)
}

func isIPv6Group(text string) bool {
	return len(text) <= 4 && strings.Trim(text, "0123456789abcdefABCDEF") == ""
}
