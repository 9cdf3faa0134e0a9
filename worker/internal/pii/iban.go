package pii

import "strings"

// ibanLengths lists each country code with the length of its IBANs, in entries of five bytes.
const ibanLengths = "AD24 AE23 AL28 AT20 AZ28 BA20 BE16 BG22 BH22 BI27 BR29 BY28 CH21 CR22 CY28 CZ24 DE22 DJ27 DK18 DO28 EE20 " +
	"EG29 ES24 FI18 FK18 FO18 FR27 GB22 GE22 GI23 GL18 GR27 GT28 HN28 HR21 HU28 IE22 IL23 IQ23 IS26 IT27 JO30 " +
	"KW30 KZ20 LB28 LC32 LI21 LT20 LU20 LV21 LY25 MC27 MD24 ME22 MK19 MN20 MR27 MT31 MU30 NI28 NL18 NO15 OM23 " +
	"PK24 PL28 PS29 PT25 QA29 RO24 RS22 RU33 SA24 SC31 SD18 SE24 SI19 SK24 SM27 SO23 ST25 SV28 TL23 TN24 TR26 " +
	"UA29 VA22 VG24 XK20 YE30 "

// ibanLength returns the length of the IBANs of a country, or 0 if it has none.
func ibanLength(country string) int {
	at := strings.Index(ibanLengths, strings.ToUpper(country))
	if at < 0 || at%5 != 0 {
		return 0
	}
	return digitsToNumber(digitsOf(ibanLengths[at+2 : at+4]))
}

// ibanEnd returns the end of the valid IBAN that starts at s[i], or -1 if there is none. After the
// first four characters, groups may be separated by a space or hyphen.
func ibanEnd(s string, i int) int {
	if i+4 > len(s) || !isLetter(s[i]) || !isLetter(s[i+1]) || !isDigit(s[i+2]) || !isDigit(s[i+3]) {
		return -1
	}
	length := ibanLength(s[i : i+2])
	if length == 0 {
		return -1
	}

	// ISO 13616 moves the first four characters to the end and requires a remainder of 1 modulo 97.
	prefix := s[i : i+4]
	remainder := 0
	i += len(prefix)
	for range length - len(prefix) {
		// Skip one separator. A JSON escape such as \u00a0 ends in a word character, so it may be
		// followed by another.
		for isWordByte(s[i-1]) && spaceOrHyphenLen(s[i:]) > 0 {
			i += spaceOrHyphenLen(s[i:])
		}
		if i == len(s) || (!isDigit(s[i]) && !isLetter(s[i])) {
			return -1
		}
		remainder = appendMod97(remainder, s[i])
		i++
	}
	for _, c := range []byte(prefix) {
		remainder = appendMod97(remainder, c)
	}

	if remainder != 1 || (i < len(s) && isWordByte(s[i])) {
		return -1
	}
	return i
}

// appendMod97 appends a digit, or a letter as a number from 10 to 35, to a remainder modulo 97.
func appendMod97(remainder int, c byte) int {
	if isDigit(c) {
		return (remainder*10 + int(c-'0')) % 97
	}
	return (remainder*100 + int(toUpper(c)-'A') + 10) % 97
}
