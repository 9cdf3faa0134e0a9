package pii

import (
	"strings"
)

// form is a detector of values that mix letters and digits.
type form struct {
	name  string // one of manifest.Detectors
	about string
	form  string              // d = a digit, L = a letter, A = either, ? = a space or hyphen or nothing, else the character itself
	valid func(v string) bool // of the letters and digits, in capitals; nil = the form proves enough
	near  string              // as in number
}

const passportWords = "passport паспорт төлқұжат reisepass pasaporte passeport удостоверени passnummer pass-nr passaporto passaporte paszport pasaport 护照 護照 旅券 パスポート 여권"

// forms is a read-only table, in which every form begins with a letter or digit.
var forms = [...]form{
	{"national_id", "social security number, USA", "ddd-dd-dddd", func(v string) bool { return ssn(digitsOf(v)) }, ""},
	{"national_id", "DNI, Spain", "dddddddd?L", func(v string) bool { return letter(v[:8], v[8]) }, ""},
	{"national_id", "NIE, Spain", "L?ddddddd?L", func(v string) bool {
		at := strings.IndexByte("XYZ", v[0])
		return at >= 0 && letter("012"[at:at+1]+v[1:8], v[8])
	}, ""},
	{"national_id", "codice fiscale, Italy", "LLLLLLddLddLdddL", codice, ""},
	{"national_id", "national insurance number, United Kingdom", "LL?dd?dd?dd?L", func(v string) bool {
		return !strings.ContainsAny(v[:2], "DFIQUV") && v[1] != 'O' && v[8] <= 'D' && !strings.Contains("BG GB KN NK NT TN ZZ", v[:2])
	}, ""},
	{"national_id", "personnummer, Sweden", "dddddd-dddd", func(v string) bool { return date(digitsOf(v)) && luhn(digitsOf(v)) }, ""},
	{"national_id", "resident number, South Korea", "dddddd-ddddddd", func(v string) bool {
		d := digitsOf(v)
		return date(d) && d[6] > 0 && d[6] < 9
	}, ""},
	{"national_id", "henkilötunnus, Finland", "dddddd-dddA", henkilo, ""},
	{"national_id", "henkilötunnus, Finland, born after 1999", "ddddddAdddA", henkilo, ""},
	{"national_id", "PAN, India", "LLLLLddddL", func(v string) bool { return strings.IndexByte("ABCFGHLJPT", v[3]) >= 0 }, ""},
	{"national_id", "NRIC, Singapore", "LdddddddL", nric, ""},
	{"national_id", "CURP, Mexico", "LLLLddddddLLLLLLAd", func(v string) bool { return date(digitsOf(v[4:10])) && strings.IndexByte("HMX", v[10]) >= 0 }, ""},
	{"national_id", "identity number with X, China", "dddddddddddddddddL", func(v string) bool { return v[17] == 'X' && resident(digitsOf(v[:17]), 10) }, ""},
	{"passport", "passport, by the words before it", "L?ddddddd", nil, passportWords},
	{"passport", "passport, by the words before it", "L?dddddddd", nil, passportWords},
	{"passport", "passport, by the words before it", "LL?ddddddd", nil, passportWords},
	{"passport", "passport, Spain", "LLL?dddddd", nil, passportWords},
	{"passport", "passport, France", "ddLLddddd", nil, passportWords},
	{"passport", "passport, Germany", "LAAAAAAAA", func(v string) bool {
		return strings.IndexByte("CFGHJK", v[0]) >= 0 && !strings.ContainsAny(v, "ABDEIOQSU")
	}, passportWords},
}

// match returns where a value of the form ends that begins at i, and its letters and digits
// in capitals; -1 = there is none.
func (f *form) match(s string, i int) (end int, v string) {
	var buf [24]byte
	n := 0
	for k := range len(f.form) {
		c := byte(0)
		if i < len(s) {
			c = s[i]
		}
		switch want := f.form[k]; {
		case want == '?':
			i += blank(s[i:])
			continue
		case want == 'd' && isDigit(c), want == 'L' && isLetter(c), want == 'A' && (isDigit(c) || isLetter(c)):
			if isLetter(c) {
				c &^= 'a' - 'A'
			}
			buf[n] = c
			n++
		case want != c || want == 'd' || want == 'L' || want == 'A':
			return -1, ""
		}
		i++
	}
	if i < len(s) && isWord(s[i]) {
		return -1, ""
	}
	return i, string(buf[:n])
}

// digitsOf returns the digits in v as numbers from 0 to 9.
func digitsOf(v string) []byte {
	d := make([]byte, 0, 20)
	for i := range len(v) {
		if isDigit(v[i]) {
			d = append(d, v[i]-'0')
		}
	}
	return d
}

func letter(digits string, c byte) bool {
	return "TRWAGMYFPDXBNJZSQVHLCKE"[value(digitsOf(digits))%23] == c
}

func henkilo(v string) bool {
	d := digitsOf(v[:6])
	rest := v[6:]
	if len(v) == 11 {
		if strings.IndexByte("ABCDEFYXWVU", rest[0]) < 0 {
			return false
		}
		rest = rest[1:]
	}
	return day(value(d[2:4]), d[:2]) && "0123456789ABCDEFHJKLMNPRSTUVWXY"[value(append(d, digitsOf(rest[:3])...))%31] == rest[3]
}

func nric(v string) bool {
	n := sum(digitsOf(v), 2, 7, 6, 5, 4, 3, 2)
	switch v[0] {
	case 'S':
		return "JZIHGFEDCBA"[n%11] == v[8]
	case 'T':
		return "JZIHGFEDCBA"[(n+4)%11] == v[8]
	case 'F':
		return "XWUTRQPNMLK"[n%11] == v[8]
	case 'G':
		return "XWUTRQPNMLK"[(n+4)%11] == v[8]
	}
	return false
}

// codice checks the last letter of an Italian codice fiscale.
func codice(v string) bool {
	const odd = "BAFHJNPRTVCESULDGIMOQKWZYX" // the letter's place is its value at odd places, 0 to 9 as A to J
	n := 0
	for i := range 15 {
		c := v[i] - 'A'
		if isDigit(v[i]) {
			c = v[i] - '0'
		}
		if i%2 == 0 {
			n += int(odd[c] - 'A')
		} else {
			n += int(c)
		}
	}
	return byte(n%26)+'A' == v[15]
}

// ibans are countries with the length of their IBANs.
const ibans = "AD24 AE23 AL28 AT20 AZ28 BA20 BE16 BG22 BH22 BI27 BR29 BY28 CH21 CR22 CY28 CZ24 DE22 DJ27 DK18 DO28 EE20 EG29 " +
	"ES24 FI18 FK18 FO18 FR27 GB22 GE22 GI23 GL18 GR27 GT28 HN28 HR21 HU28 IE22 IL23 IQ23 IS26 IT27 JO30 KW30 KZ20 LB28 LC32 " +
	"LI21 LT20 LU20 LV21 LY25 MC27 MD24 ME22 MK19 MN20 MR27 MT31 MU30 NI28 NL18 NO15 OM23 PK24 PL28 PS29 PT25 QA29 RO24 RS22 " +
	"RU33 SA24 SC31 SD18 SE24 SI19 SK24 SM27 SO23 ST25 SV28 TL23 TN24 TR26 UA29 VA22 VG24 XK20 YE30 "

// iban returns where the IBAN ends that begins at i, -1 = there is none.
func iban(s string, i int) int {
	if i+4 > len(s) || !isLetter(s[i]) || !isLetter(s[i+1]) || !isDigit(s[i+2]) || !isDigit(s[i+3]) {
		return -1
	}
	at := strings.Index(ibans, strings.ToUpper(s[i:i+2]))
	if at < 0 || at%5 != 0 {
		return -1
	}
	left, rest, head := value(digitsOf(ibans[at+2:at+4])), 0, 0
	for k := 0; left > 0; i++ {
		switch {
		case i == len(s):
			return -1
		case isDigit(s[i]):
			rest = rest*10 + int(s[i]-'0')
		case isLetter(s[i]):
			rest = rest*100 + int(s[i]&^('a'-'A')-'A') + 10
		case k >= 4 && blank(s[i:]) > 0 && isWord(s[i-1]):
			i += blank(s[i:]) - 1
			continue
		default:
			return -1
		}
		if k++; k == 4 { // the first four count behind all others
			rest, head = 0, rest
		}
		rest %= 97
		left--
	}
	if (rest*1_000_000+head)%97 != 1 || i < len(s) && isWord(s[i]) {
		return -1
	}
	return i
}
