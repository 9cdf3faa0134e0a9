package pii

import (
	"slices"
	"strings"
)

// idFormat describes an identifier that mixes letters and digits, or has fixed punctuation.
type idFormat struct {
	detector    string // one of manifest.Detectors
	description string
	// template has one character per position: d is a digit, L a letter, A either, and ? an optional
	// space or hyphen. Any other character stands for itself. It starts with a letter or a digit.
	template string
	// isValid checks the letters, in uppercase, and digits of a value. If nil, the template suffices.
	isValid  func(value string) bool
	keywords string // space-separated words, one of which must precede the value; may be empty
}

// passportKeywords lists words that introduce a passport number in several languages.
const passportKeywords = "passport паспорт төлқұжат reisepass pasaporte passeport удостоверени " +
	"passnummer pass-nr passaporto passaporte paszport pasaport 护照 護照 旅券 パスポート 여권"

// idFormats is the read-only table of identifier formats.
var idFormats = [...]idFormat{
	{"national_id", "social security number, USA", "ddd-dd-dddd", validateDigitsWith(isSocialSecurityNumber), ""},
	{"national_id", "DNI, Spain", "dddddddd?L", isSpanishDNI, ""},
	{"national_id", "NIE, Spain", "L?ddddddd?L", isSpanishNIE, ""},
	{"national_id", "codice fiscale, Italy", "LLLLLLddLddLdddL", isItalianFiscalCode, ""},
	{"national_id", "national insurance number, United Kingdom", "LL?dd?dd?dd?L", isUKInsuranceNumber, ""},
	{"national_id", "personnummer, Sweden", "dddddd-dddd", validateDigitsWith(isSwedishPersonalNumber), ""},
	{"national_id", "resident number, South Korea", "dddddd-ddddddd", hasKoreanResidentFormat, ""},
	{"national_id", "henkilötunnus, Finland", "dddddd-dddA", isFinnishIdentityCode, ""},
	{"national_id", "henkilötunnus, Finland, born after 1999", "ddddddAdddA", isFinnishIdentityCode, ""},
	{"national_id", "PAN, India", "LLLLLddddL", func(v string) bool { return isOneOf(v[3], "ABCFGHLJPT") }, ""},
	{"national_id", "NRIC, Singapore", "LdddddddL", isSingaporeNRIC, ""},
	{"national_id", "CURP, Mexico", "LLLLddddddLLLLLLAd", isMexicanCURP, ""},
	{"national_id", "identity number with X, China", "dddddddddddddddddL", isChineseResidentIDWithX, ""},
	{"passport", "passport, any country", "L?ddddddd", nil, passportKeywords},
	{"passport", "passport, any country", "L?dddddddd", nil, passportKeywords},
	{"passport", "passport, any country", "LL?ddddddd", nil, passportKeywords},
	{"passport", "passport, Spain", "LLL?dddddd", nil, passportKeywords},
	{"passport", "passport, France", "ddLLddddd", nil, passportKeywords},
	{"passport", "passport, Germany", "LAAAAAAAA", isGermanPassportNumber, passportKeywords},
}

// leadingLetterAndDigitCounts returns how many letters can precede the first digit of a value, and the minimum
// length of its first run of digits.
func (f *idFormat) leadingLetterAndDigitCounts() (minLetters, maxLetters, firstDigits int) {
	rest := strings.TrimLeft(f.template, "L?")
	minLetters = strings.Count(strings.TrimSuffix(f.template, rest), "L")
	maxLetters = minLetters + len(rest) - len(strings.TrimLeft(rest, "A"))
	firstDigits = len(rest) - len(strings.TrimLeft(rest, "d"))
	return minLetters, maxLetters, firstDigits
}

// match compares the text at s[i] with the format's template. It returns the end offset of the identifier, and the
// identifier without punctuation and in uppercase. end is -1 if the text does not match.
func (f *idFormat) match(s string, i int) (end int, value string) {
	var buf [24]byte
	kept := buf[:0]
	for _, want := range []byte(f.template) {
		if want == '?' {
			i += spaceOrHyphenLen(s[i:])
			continue
		}
		if i == len(s) || !fitsTemplate(s[i], want) {
			return -1, ""
		}
		if c := s[i]; isLetter(c) {
			kept = append(kept, toUpper(c))
		} else if isDigit(c) {
			kept = append(kept, c)
		}
		i++
	}
	if i < len(s) && isWordByte(s[i]) {
		return -1, ""
	}
	return i, string(kept)
}

// fitsTemplate reports whether c is allowed at a position whose template character is want.
func fitsTemplate(c, want byte) bool {
	switch want {
	case 'd':
		return isDigit(c)
	case 'L':
		return isLetter(c)
	case 'A':
		return isDigit(c) || isLetter(c)
	}
	return c == want
}

// toUpper returns the uppercase form of an ASCII letter.
func toUpper(letter byte) byte { return letter &^ ('a' - 'A') }

func isOneOf(c byte, set string) bool { return strings.IndexByte(set, c) >= 0 }

// digitsOf returns the digits in text as values from 0 to 9.
func digitsOf(text string) []byte {
	digits := make([]byte, 0, maxIdentifierDigits)
	for i := range len(text) {
		if isDigit(text[i]) {
			digits = append(digits, text[i]-'0')
		}
	}
	return digits
}

func isSpanishDNI(v string) bool {
	return "TRWAGMYFPDXBNJZSQVHLCKE"[digitsToNumber(digitsOf(v[:8]))%23] == v[8]
}

// isSpanishNIE reports whether v is a valid Spanish identity number for foreigners (NIE). It has the format of a
// citizen's number (DNI) with X, Y or Z for a leading 0, 1 or 2.
func isSpanishNIE(v string) bool {
	first := strings.IndexByte("XYZ", v[0])
	return first >= 0 && isSpanishDNI("012"[first:first+1]+v[1:])
}

// unassignedUKPrefixes lists letter pairs that no national insurance number starts with.
var unassignedUKPrefixes = []string{"BG", "GB", "KN", "NK", "NT", "TN", "ZZ"}

func isUKInsuranceNumber(v string) bool {
	prefix := v[:2]
	unassigned := strings.ContainsAny(prefix, "DFIQUV") || v[1] == 'O' || slices.Contains(unassignedUKPrefixes, prefix)
	return !unassigned && v[8] <= 'D'
}

// hasKoreanResidentFormat checks the date of birth and the digit for sex and century. It ignores the
// check digit, which numbers issued since 2020 do not have.
func hasKoreanResidentFormat(v string) bool {
	d := digitsOf(v)
	return startsWithDate(d) && d[6] > 0 && d[6] < 9
}

// isFinnishIdentityCode checks DDMMYY, an optional letter for the century, three digits and a check
// character.
func isFinnishIdentityCode(v string) bool {
	birth, rest := digitsOf(v[:6]), v[6:]
	if len(v) == 11 {
		if !isOneOf(rest[0], "ABCDEFYXWVU") {
			return false
		}
		rest = rest[1:]
	}
	if !isMonthAndDay(digitsToNumber(birth[2:4]), digitsToNumber(birth[:2])) {
		return false
	}
	return "0123456789ABCDEFHJKLMNPRSTUVWXY"[digitsToNumber(append(birth, digitsOf(rest[:3])...))%31] == rest[3]
}

func isSingaporeNRIC(v string) bool {
	sum := weightedSum(digitsOf(v), 2, 7, 6, 5, 4, 3, 2)
	if v[0] == 'T' || v[0] == 'G' { // issued since 2000
		sum += 4
	}
	switch v[0] {
	case 'S', 'T':
		return "JZIHGFEDCBA"[sum%11] == v[8]
	case 'F', 'G':
		return "XWUTRQPNMLK"[sum%11] == v[8]
	}
	return false
}

func isMexicanCURP(v string) bool { return startsWithDate(digitsOf(v[4:10])) && isOneOf(v[10], "HMX") }

func isChineseResidentIDWithX(v string) bool {
	return v[17] == 'X' && isChineseResidentID(digitsOf(v[:17]), 10)
}

func isGermanPassportNumber(v string) bool {
	return isOneOf(v[0], "CFGHJK") && !strings.ContainsAny(v, "ABDEIOQSU")
}

// isItalianFiscalCode checks the last letter of a codice fiscale.
func isItalianFiscalCode(v string) bool {
	// oddValues gives the values of A to Z at odd positions, with A for 0. The digits count as A to J.
	const oddValues = "BAFHJNPRTVCESULDGIMOQKWZYX"
	sum := 0
	for i := range 15 {
		index := v[i] - 'A'
		if isDigit(v[i]) {
			index = v[i] - '0'
		}
		if i%2 == 0 {
			sum += int(oddValues[index] - 'A')
		} else {
			sum += int(index)
		}
	}
	return byte(sum%26)+'A' == v[15]
}

// validateDigitsWith adapts a check of digits to idFormat.isValid.
func validateDigitsWith(isValid func(digits []byte) bool) func(string) bool {
	return func(value string) bool { return isValid(digitsOf(value)) }
}
