package pii

import (
	"slices"
	"strings"
)

// callingCodes lists the country calling codes, each followed by the possible lengths of its
// fixed-line and mobile numbers: b means one digit after the code, and k means ten. A test compares
// it with libphonenumber, which would itself add 37 ms and 1.7 MB to the start of every worker.
const callingCodes = " 1k 7k 20ijk 27fghij 30k 31jl 32ij 33j 34j 36ij 39ghijklm 40gj 41j 43efghijklmn 44jk 45i 46hij 47i 48hj " +
	"49fghijklmnop 51ij 52k 53ghik 54kl 55kl 56j 57ik 58k 60ijk 61j 62hijklm 63gijk 64ijk 65i 66ij 81jk " +
	"82fgijk 84jk 86hijkl 90k 91k 92jk 93j 94j 95ghijk 98ghk 211j 212j 213ij 216i 218j 220h 221j 222i 223i " +
	"224ij 225k 226i 227i 228i 229k 230hi 231hij 232i 233j 234k 235i 236i 237j 238h 239h 240j 241hi 242j " +
	"243hijk 244j 245j 246h 247f 248h 249j 250ij 251j 252ghij 253i 254hij 255j 256j 257i 258ij 260j 261j 262j " +
	"263fghijk 264ij 265hj 266i 267hi 268i 269h 290ef 291h 297h 298g 299g 350i 351j 352efghijkl 353hijk 354hj " +
	"355ij 356i 357i 358fghijk 359ghij 370i 371i 372hi 373i 374i 375j 376gj 377ij 378ik 380j 381hijklm 382i " +
	"383ijklm 385ij 386i 387ij 389i 420j 421ghj 423hj 500f 501h 502i 503i 504i 505i 506i 507hi 508gj 509i 590j " +
	"591i 592h 593ij 594j 595hij 596j 597gh 598i 599hi 670hi 672g 673h 674h 675hi 676fh 677fh 678fh 679h 680h " +
	"681g 682f 683eh 685fghk 686fi 687g 688fgh 689i 690efgh 691h 692h 800i 808i 850ik 852i 853i 855ij 856ijk " +
	"870jm 878m 880ghijk 881jk 882hijklm 883ijklm 886ij 888l 960h 961hi 962ij 963ij 964ijk 965i 966j 967hij " +
	"968i 970ij 971ij 972ijlm 973i 974i 975hi 976ijk 977ik 979j 992j 993i 994j 995j 996j 998j "

// phoneKeywords lists words, or beginnings of words, that introduce a phone number.
const phoneKeywords = "tel phone telephone mobile mob cell fax whatsapp handy telefon téléphone тел телефон моб " +
	"факс ватсап номер call dial sms звон позвон перезвон anruf rückruf " +
	"appel llam teléfono 电话 手机 電話 携帯 전화"

// hasCallingCode reports whether digits are a country calling code and a number of a valid length.
func hasCallingCode(digits []byte) bool {
	code := append(make([]byte, 0, 4), ' ')
	for n := range min(3, len(digits)) {
		code = append(code, '0'+digits[n])
		_, rest, found := strings.Cut(callingCodes, string(code))
		if found && isLetter(rest[0]) {
			lengths, _, _ := strings.Cut(rest, " ")
			return isOneOf(byte('a'+len(digits)-n-1), lengths)
		}
	}
	return false
}

// findPhone returns the phone number whose first digit is at i: an international number, or a
// national number that its grouping or a keyword reveals. end is 0 if there is none.
func (f *sensitiveValueFinder) findPhone(i int) (start, end int) {
	s := f.text
	var groups digitGroups
	groups.read(s, i, 2)
	if groups.numDigits < minIdentifierDigits {
		return 0, 0
	}

	start, hasPlus := f.phoneStart(i)
	if start > 0 {
		previous := s[start-1]
		isAssignedNumber := previous == '=' && !hasPlus && groups.numGroups == 1
		if previous == '-' || previous == '/' || isAssignedNumber {
			return 0, 0
		}
	}

	for n := groups.numDigits; n >= minIdentifierDigits; n-- {
		end = groups.endOffsetByDigitCount[n]
		if end == 0 {
			continue
		}
		digits := groups.digits[:n]
		if hasPlus && isInternationalPhoneNumber(digits, s[i:end]) {
			return start, end
		}
		if !hasPlus && f.isNationalPhoneNumber(digits, start, end) {
			return start, end
		}
	}
	return 0, 0
}

// phoneStart extends a number whose first digit is at i to the left, over the opening parenthesis of
// an area code, as in (415) 555-2671, and over a plus sign.
func (f *sensitiveValueFinder) phoneStart(i int) (start int, hasPlus bool) {
	s := f.text
	start = i
	areaCode := s[i:min(len(s), i+6)]
	if i > f.lastMatchEnd && s[i-1] == '(' && strings.IndexByte(areaCode, ')') > 0 && strings.IndexByte(areaCode, '(') < 0 {
		start--
	}
	if start > f.lastMatchEnd && s[start-1] == '+' {
		return start - 1, true
	}
	return start, false
}

// isInternationalPhoneNumber checks the digits after a plus sign. text is their written form, which may
// include a trunk prefix, as in +44 (0)20 7946 0958.
func isInternationalPhoneNumber(digits []byte, text string) bool {
	if at := strings.Index(text, "(0)"); at > 0 && at < 6 {
		codeLength := len(digitsOf(text[:at]))
		digits = slices.Concat(digits[:codeLength], digits[codeLength+1:])
	}
	return hasCallingCode(digits)
}

// isNationalPhoneNumber reports whether f.text[start:end], which has the given digits and no plus sign, looks like a
// phone number.
func (f *sensitiveValueFinder) isNationalPhoneNumber(digits []byte, start, end int) bool {
	n := len(digits)
	if n > 9 && digits[0] == 0 && digits[1] == 0 { // 00 in place of the plus sign
		return hasCallingCode(digits[2:])
	}
	grouping := digitGroupLengths(f.text[start:end])
	if isKazakhMobile(digits) || hasRussianPhoneGrouping(digits, grouping) || isNorthAmericanPhoneNumber(digits, grouping) {
		return true
	}

	isDate := strings.HasPrefix(grouping, "2 2 4") || (strings.HasPrefix(grouping, "4 2 2") && digits[0] != 0)
	if f.hasAreaCode(digits, grouping, start, isDate) {
		return true
	}
	return n <= 13 && !isDate && f.isPrecededByKeyword(phoneKeywords, start)
}

// hasAreaCode reports whether the grouped number at start begins with an area code, either in
// parentheses or after the trunk prefix 0.
func (f *sensitiveValueFinder) hasAreaCode(digits []byte, grouping string, start int, isDate bool) bool {
	n := len(digits)
	if len(grouping) <= 1 {
		return false
	}
	if f.text[start] == '(' && n >= 9 && n <= 12 {
		return true
	}
	endsLongerSequence := start >= 2 && isDigit(f.text[start-2])
	isISBN := grouping[0] == '1' // its first group has one digit
	return (n == 10 || n == 11) && digits[0] == 0 && !endsLongerSequence && !isDate && !isISBN
}

// isKazakhMobile reports whether digits are 7 or 8, a mobile prefix of Kazakhstan, and seven digits.
func isKazakhMobile(digits []byte) bool {
	if len(digits) != 11 || (digits[0] != 7 && digits[0] != 8) {
		return false
	}
	prefix := digitsToNumber(digits[1:4])
	return (prefix >= 700 && prefix <= 708) || prefix == 747 || prefix/10 == 77
}

// hasRussianPhoneGrouping reports whether digits have the trunk prefix 8 and are grouped as is usual in
// Russia and Kazakhstan.
func hasRussianPhoneGrouping(digits []byte, grouping string) bool {
	switch grouping {
	case "1 3 3 2 2", "1 3 3 4", "1 4 2 2 2", "1 4 2 4":
		return len(digits) == 11 && digits[0] == 8
	}
	return false
}

// isNorthAmericanPhoneNumber reports whether digits follow the North American Numbering Plan, in which area codes
// and exchanges do not start with 0 or 1.
func isNorthAmericanPhoneNumber(digits []byte, grouping string) bool {
	if len(digits) == 11 && digits[0] == 1 && grouping == "1 3 3 4" {
		digits, grouping = digits[1:], "3 3 4"
	}
	return len(digits) == 10 && grouping == "3 3 4" && digits[0] > 1 && digits[3] > 1
}

// digitGroupLengths returns the lengths of the groups of digits in text, modulo 10, such as "3 3 4".
func digitGroupLengths(text string) string {
	var lengths []byte
	for group := range strings.FieldsFuncSeq(text, func(r rune) bool { return r < '0' || r > '9' }) {
		lengths = append(lengths, '0'+byte(len(group)%10), ' ')
	}
	return strings.TrimSpace(string(lengths))
}
