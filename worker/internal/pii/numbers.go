package pii

import "math/bits"

// number is a detector of values that consist of digits, which may stand in groups.
type number struct {
	name        string // one of manifest.Detectors
	about       string
	least, most int                 // digits
	valid       func(d []byte) bool // of digits 0 to 9
	near        string              // one of these words must stand before it; "" = the digits prove enough
}

// numbers is a read-only table. Of two rows that fit, the first counts.
var numbers = [...]number{
	{"card", "payment card", 13, 19, card, ""},
	{"iin", "IIN or BIN of Kazakhstan", 12, 12, iin, ""},
	{"national_id", "INN of a person, Russia", 12, 12, func(d []byte) bool {
		return value(d[:2]) > 0 && sum(d, 7, 2, 4, 10, 3, 5, 9, 4, 6, 8)%11%10 == int(d[10]) && sum(d, 3, 7, 2, 4, 10, 3, 5, 9, 4, 6, 8)%11%10 == int(d[11])
	}, ""},
	{"national_id", "SNILS, Russia", 11, 11, func(d []byte) bool {
		return sum(d, 9, 8, 7, 6, 5, 4, 3, 2, 1)%101%100 == value(d[9:]) && value(d[:9]) > 1001998
	}, ""},
	{"national_id", "PESEL, Poland", 11, 11, func(d []byte) bool {
		return day(value(d[2:4])%20, d[4:6]) && sum(d, 1, 3, 7, 9, 1, 3, 7, 9, 1, 3, 1)%10 == 0
	}, ""},
	{"national_id", "CPF, Brazil", 11, 11, func(d []byte) bool {
		return sum(d, 10, 9, 8, 7, 6, 5, 4, 3, 2)*10%11%10 == int(d[9]) && sum(d, 11, 10, 9, 8, 7, 6, 5, 4, 3, 2)*10%11%10 == int(d[10])
	}, ""},
	{"national_id", "Kimlik number, Turkey", 11, 11, func(d []byte) bool {
		odd, even := sum(d, 1, 0, 1, 0, 1, 0, 1, 0, 1), sum(d, 0, 1, 0, 1, 0, 1, 0, 1)
		return d[0] > 0 && (odd*7+90-even)%10 == int(d[9]) && (odd+even+int(d[9]))%10 == int(d[10])
	}, ""},
	{"national_id", "tax number of a person, Germany", 11, 11, steuerID, ""},
	{"national_id", "NIR, France", 15, 15, func(d []byte) bool {
		return (d[0] == 1 || d[0] == 2) && value(d[3:5]) > 0 && 97-value(d[:13])%97 == value(d[13:])
	}, ""},
	{"national_id", "identity number, China", 18, 18, func(d []byte) bool { return resident(d, int(d[17])) }, ""},
	{"national_id", "resident number, South Korea", 13, 13, func(d []byte) bool {
		return date(d) && d[6] > 0 && (11-sum(d, 2, 3, 4, 5, 6, 7, 8, 9, 2, 3, 4, 5)%11)%10 == int(d[12])
	}, "rrn 주민등록번호 resident"}, // a time in milliseconds looks like one
	{"national_id", "identity number, South Africa", 13, 13, func(d []byte) bool { return date(d) && d[10] < 2 && luhn(d) }, "id identity"},
	{"national_id", "PINFL, Uzbekistan", 14, 14, func(d []byte) bool {
		return d[0] > 2 && d[0] < 7 && day(value(d[3:5]), d[1:3]) && sum(d, 7, 3, 1, 7, 3, 1, 7, 3, 1, 7, 3, 1, 7)%10 == int(d[13])
	}, ""},
	{"national_id", "personnummer, Sweden", 10, 10, func(d []byte) bool { return date(d) && luhn(d) }, "personnummer"}, // a time in seconds looks like one
	{"national_id", "Aadhaar, India", 12, 12, verhoeff, "aadhaar aadhar uidai आधार"},
	{"national_id", "burgerservicenummer, Netherlands", 9, 9, func(d []byte) bool { return sum(d, 9, 8, 7, 6, 5, 4, 3, 2, -1)%11 == 0 }, "bsn burgerservice sofi"},
	{"national_id", "social insurance number, Canada", 9, 9, luhn, "social insurance sin"},
	{"national_id", "social security number, USA", 9, 9, ssn, "ssn social_security social security"},
	{"national_id", "tax number of a person, Ukraine", 10, 10, func(d []byte) bool { return sum(d, -1, 5, 7, 9, 4, 6, 10, 5, 7)%11%10 == int(d[9]) }, "рнокпп іпн ипн rnokpp"},
	{"national_id", "NHS number, United Kingdom", 10, 10, func(d []byte) bool { return sum(d, 10, 9, 8, 7, 6, 5, 4, 3, 2, 1)%11 == 0 }, "nhs"},
	{"national_id", "AHV number, Switzerland", 13, 13, func(d []byte) bool {
		return value(d[:3]) == 756 && sum(d, 1, 3, 1, 3, 1, 3, 1, 3, 1, 3, 1, 3, 1)%10 == 0
	}, ""},
	{"national_id", "national register number, Belgium", 11, 11, func(d []byte) bool { // from 2000 on a 2 counts in front
		return date(d) && (97-value(d[:9])%97 == value(d[9:]) || 97-(2e9+value(d[:9]))%97 == value(d[9:]))
	}, ""},
	{"national_id", "My Number, Japan", 12, 12, func(d []byte) bool { return (11-sum(d, 6, 5, 4, 3, 2, 7, 6, 5, 4, 3, 2)%11)%11%10 == int(d[11]) }, "マイナンバー 個人番号 mynumber"},
	{"passport", "passport, by the words before it", 7, 10, func([]byte) bool { return true }, passportWords},
}

// sum adds the digits, each times its weight.
func sum(d []byte, weights ...int) (n int) {
	for i, w := range weights {
		n += w * int(d[i])
	}
	return n
}

// value reads digits as a decimal number.
func value(d []byte) (n int) {
	for _, c := range d {
		n = n*10 + int(c)
	}
	return n
}

// day reports whether there is such a month and day.
func day(month int, d []byte) bool {
	n := value(d)
	return month >= 1 && month <= 12 && n >= 1 && n <= 31
}

// date reports whether d begins with YYMMDD.
func date(d []byte) bool { return day(value(d[2:4]), d[4:6]) }

// varied reports whether d has at least three different digits, as nearly all numbers of people have.
func varied(d []byte) bool {
	seen := 0
	for _, c := range d {
		seen |= 1 << c
	}
	return bits.OnesCount(uint(seen)) > 2
}

func luhn(d []byte) bool {
	n := 0
	for i := range d {
		c := int(d[len(d)-1-i])
		if i%2 == 1 {
			c = c*2%10 + c/5
		}
		n += c
	}
	return n%10 == 0
}

// issuers are ranges of the first four digits of cards, with the lengths that they have.
var issuers = [...]struct{ from, to, least, most int }{
	{4000, 4999, 13, 19}, {5100, 5599, 16, 16}, {2221, 2720, 16, 16}, // Visa, Mastercard
	{3400, 3499, 15, 15}, {3700, 3799, 15, 15}, // American Express
	{6011, 6011, 16, 19}, {6440, 6599, 16, 19}, {6200, 6299, 16, 19}, {3528, 3589, 16, 19}, // Discover, UnionPay, JCB
	{3000, 3059, 14, 19}, {3600, 3699, 14, 19}, {3800, 3999, 14, 19}, // Diners Club
	{5000, 5099, 13, 19}, {5600, 5899, 13, 19}, {6300, 6399, 13, 19}, {6700, 6799, 13, 19}, // Maestro
	{2200, 2204, 16, 19}, {9860, 9860, 16, 16}, {8600, 8600, 16, 16}, {6000, 6099, 16, 16}, {8100, 8299, 16, 16}, // Mir, Humo, Uzcard, RuPay
}

func card(d []byte) bool {
	first := value(d[:4])
	for _, r := range issuers {
		if first >= r.from && first <= r.to && len(d) >= r.least && len(d) <= r.most {
			return luhn(d)
		}
	}
	return false
}

// iin checks the number that a person (date of birth, century and sex) or a company (year and
// month, form) has in Kazakhstan.
func iin(d []byte) bool {
	k := sum(d, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11) % 11
	if k == 10 {
		k = sum(d, 3, 4, 5, 6, 7, 8, 9, 10, 11, 1, 2) % 11
	}
	person := date(d) && d[6] >= 1 && d[6] <= 6
	company := day(value(d[2:4]), []byte{1}) && d[4] >= 4 && d[4] <= 6 && d[5] <= 3
	return k == int(d[11]) && (person || company)
}

// steuerID: one of the first ten digits stands there twice or three times, the others once.
func steuerID(d []byte) bool {
	var count [10]int
	product, repeated := 10, 0
	for _, c := range d[:10] {
		if count[c]++; count[c] == 2 {
			repeated++
		}
		s := (int(c) + product) % 10
		if s == 0 {
			s = 10
		}
		product = s * 2 % 11
	}
	return d[0] > 0 && repeated == 1 && (11-product)%10 == int(d[10])
}

// resident checks a Chinese identity number with its last character as a number, X being 10.
func resident(d []byte, last int) bool {
	year := value(d[6:10])
	return year > 1900 && year < 2100 && day(value(d[10:12]), d[12:14]) &&
		(12-sum(d, 7, 9, 10, 5, 8, 4, 2, 1, 6, 3, 7, 9, 10, 5, 8, 4, 2)%11)%11 == last
}

func ssn(d []byte) bool {
	area := value(d[:3])
	return area > 0 && area != 666 && area < 900 && value(d[3:5]) > 0 && value(d[5:]) > 0
}

// verhoeff checks a number by the multiplication of the dihedral group D5.
func verhoeff(d []byte) bool {
	const times = "0123456789123406789523401789563401289567401239567859876043216598710432765982104387659321049876543210"
	const turn = "01234567891576283094580379614289160435279453126870428657390127938064157046913258"
	c := 0
	for i := range d {
		c = int(times[c*10+int(turn[i%8*10+int(d[len(d)-1-i])]-'0')] - '0')
	}
	return c == 0 && d[0] > 1
}
