package pii

import "math/bits"

// numberKind describes an identifier that consists only of digits, which may be written in groups.
type numberKind struct {
	detector             string // one of manifest.Detectors
	description          string
	minDigits, maxDigits int
	// isValid verifies the number's checksum or structure. Each element of digits is a value from 0 to 9.
	isValid func(digits []byte) bool
	// keywords lists words, separated by spaces, one of which must precede the number. It is empty if
	// the digits alone are distinctive enough.
	keywords string
}

// numberKinds is the read-only table of numeric identifiers. The first matching row wins. Rows that
// resemble Unix timestamps or have only a weak checksum require a keyword.
var numberKinds = [...]numberKind{
	{"card", "payment card", 13, 19, isCardNumber, ""},
	{"iin", "IIN or BIN, Kazakhstan", 12, 12, isKazakhIIN, ""},
	{"national_id", "personal INN, Russia", 12, 12, isRussianINN, ""},
	{"national_id", "SNILS, Russia", 11, 11, isRussianSNILS, ""},
	{"national_id", "PESEL, Poland", 11, 11, isPolishPESEL, ""},
	{"national_id", "CPF, Brazil", 11, 11, isBrazilianCPF, ""},
	{"national_id", "Kimlik number, Turkey", 11, 11, isTurkishIdentityNumber, ""},
	{"national_id", "personal tax number, Germany", 11, 11, isGermanTaxID, ""},
	{"national_id", "NIR, France", 15, 15, isFrenchNIR, ""},
	{"national_id", "identity number, China", 18, 18, func(d []byte) bool { return isChineseResidentID(d, int(d[17])) }, ""},
	{"national_id", "resident number, South Korea", 13, 13, isKoreanResidentNumber, "rrn 주민등록번호 resident"},
	{"national_id", "identity number, South Africa", 13, 13, isSouthAfricanID, "id identity"},
	{"national_id", "PINFL, Uzbekistan", 14, 14, isUzbekPINFL, ""},
	{"national_id", "personnummer, Sweden", 10, 10, isSwedishPersonalNumber, "personnummer"},
	{"national_id", "Aadhaar, India", 12, 12, isIndianAadhaar, "aadhaar aadhar uidai आधार"},
	{"national_id", "burgerservicenummer, Netherlands", 9, 9, isDutchBSN, "bsn burgerservice sofi"},
	{"national_id", "social insurance number, Canada", 9, 9, passesLuhn, "social insurance sin"},
	{"national_id", "social security number, USA", 9, 9, isSocialSecurityNumber, "ssn social_security social security"},
	{"national_id", "personal tax number, Ukraine", 10, 10, isUkrainianTaxID, "рнокпп іпн ипн rnokpp"},
	{"national_id", "NHS number, United Kingdom", 10, 10, isNHSNumber, "nhs"},
	{"national_id", "AHV number, Switzerland", 13, 13, isSwissAHV, ""},
	{"national_id", "national register number, Belgium", 11, 11, isBelgianRegisterNumber, ""},
	{"national_id", "My Number, Japan", 12, 12, isJapaneseMyNumber, "マイナンバー 個人番号 mynumber"},
	{"passport", "passport, any country", 7, 10, func([]byte) bool { return true }, passportKeywords},
}

// weightedSum returns the sum of the leading digits, each multiplied by its weight.
func weightedSum(digits []byte, weights ...int) (sum int) {
	for i, weight := range weights {
		sum += weight * int(digits[i])
	}
	return sum
}

// digitsToNumber returns the number that digits represent.
func digitsToNumber(digits []byte) (n int) {
	for _, digit := range digits {
		n = n*10 + int(digit)
	}
	return n
}

func isMonthAndDay(month, day int) bool { return month >= 1 && month <= 12 && day >= 1 && day <= 31 }

// startsWithDate reports whether digits start with a date in the form YYMMDD.
func startsWithDate(digits []byte) bool {
	return isMonthAndDay(digitsToNumber(digits[2:4]), digitsToNumber(digits[4:6]))
}

// hasVariedDigits reports whether there are at least three different digits, as in almost every real
// identifier.
func hasVariedDigits(digits []byte) bool {
	var seen uint
	for _, digit := range digits {
		seen |= 1 << digit
	}
	return bits.OnesCount(seen) >= 3
}

// passesLuhn reports whether the last digit is a valid Luhn check digit.
func passesLuhn(digits []byte) bool {
	sum := 0
	for i := range digits {
		digit := int(digits[len(digits)-1-i])
		if i%2 == 1 {
			digit = digit*2%10 + digit/5 // the digit sum of twice the digit
		}
		sum += digit
	}
	return sum%10 == 0
}

// passesVerhoeff reports whether the last digit is a valid Verhoeff check digit.
func passesVerhoeff(digits []byte) bool {
	// The multiplication table of the dihedral group D5, and the permutations, in rows of ten.
	const multiplication = "0123456789123406789523401789563401289567401239567859876043216598710432765982104387659321049876543210"
	const permutation = "01234567891576283094580379614289160435279453126870428657390127938064157046913258"
	check := 0
	for i := range digits {
		permuted := int(permutation[i%8*10+int(digits[len(digits)-1-i])] - '0')
		check = int(multiplication[check*10+permuted] - '0')
	}
	return check == 0
}

// cardIssuers is the read-only table of ranges of a card number's first four digits, with the lengths
// of the numbers in each range.
var cardIssuers = [...]struct{ from, to, minDigits, maxDigits int }{
	{4000, 4999, 13, 19},                       // Visa
	{5100, 5599, 16, 16}, {2221, 2720, 16, 16}, // Mastercard
	{3400, 3499, 15, 15}, {3700, 3799, 15, 15}, // American Express
	{6011, 6011, 16, 19}, {6440, 6599, 16, 19}, // Discover
	{6200, 6299, 16, 19}, {3528, 3589, 16, 19}, // UnionPay, JCB
	{3000, 3059, 14, 19}, {3600, 3699, 14, 19}, {3800, 3999, 14, 19}, // Diners Club
	{5000, 5099, 13, 19}, {5600, 5899, 13, 19}, {6300, 6399, 13, 19}, {6700, 6799, 13, 19}, // Maestro
	{2200, 2204, 16, 19}, {9860, 9860, 16, 16}, {8600, 8600, 16, 16}, // Mir, Humo, Uzcard
	{6000, 6099, 16, 16}, {8100, 8299, 16, 16}, // RuPay
}

func isCardNumber(d []byte) bool {
	prefix := digitsToNumber(d[:4])
	for _, issuer := range cardIssuers {
		if prefix >= issuer.from && prefix <= issuer.to && len(d) >= issuer.minDigits && len(d) <= issuer.maxDigits {
			return passesLuhn(d)
		}
	}
	return false
}

// isKazakhIIN checks the number of a person (date of birth, century and sex) or of a company (year and
// month of registration, legal form).
func isKazakhIIN(d []byte) bool {
	check := weightedSum(d, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11) % 11
	if check == 10 {
		check = weightedSum(d, 3, 4, 5, 6, 7, 8, 9, 10, 11, 1, 2) % 11
	}
	isPerson := startsWithDate(d) && d[6] >= 1 && d[6] <= 6
	isCompany := isMonthAndDay(digitsToNumber(d[2:4]), 1) && d[4] >= 4 && d[4] <= 6 && d[5] <= 3
	return check == int(d[11]) && (isPerson || isCompany)
}

func isRussianINN(d []byte) bool {
	return digitsToNumber(d[:2]) > 0 &&
		weightedSum(d, 7, 2, 4, 10, 3, 5, 9, 4, 6, 8)%11%10 == int(d[10]) &&
		weightedSum(d, 3, 7, 2, 4, 10, 3, 5, 9, 4, 6, 8)%11%10 == int(d[11])
}

func isRussianSNILS(d []byte) bool {
	const lastWithoutChecksum = 1001998
	return weightedSum(d, 9, 8, 7, 6, 5, 4, 3, 2, 1)%101%100 == digitsToNumber(d[9:]) && digitsToNumber(d[:9]) > lastWithoutChecksum
}

func isPolishPESEL(d []byte) bool {
	month := digitsToNumber(d[2:4]) % 20 // multiples of 20 encode the century
	return isMonthAndDay(month, digitsToNumber(d[4:6])) && weightedSum(d, 1, 3, 7, 9, 1, 3, 7, 9, 1, 3, 1)%10 == 0
}

func isBrazilianCPF(d []byte) bool {
	return weightedSum(d, 10, 9, 8, 7, 6, 5, 4, 3, 2)*10%11%10 == int(d[9]) &&
		weightedSum(d, 11, 10, 9, 8, 7, 6, 5, 4, 3, 2)*10%11%10 == int(d[10])
}

func isTurkishIdentityNumber(d []byte) bool {
	odd := weightedSum(d, 1, 0, 1, 0, 1, 0, 1, 0, 1)
	even := weightedSum(d, 0, 1, 0, 1, 0, 1, 0, 1)
	return d[0] > 0 && (odd*7+90-even)%10 == int(d[9]) && (odd+even+int(d[9]))%10 == int(d[10])
}

// isGermanTaxID checks the ISO 7064 check digit, and that exactly one of the first ten digits is
// repeated.
func isGermanTaxID(d []byte) bool {
	var occurrences [10]int
	product, repeated := 10, 0
	for _, digit := range d[:10] {
		occurrences[digit]++
		if occurrences[digit] == 2 {
			repeated++
		}
		sum := (int(digit) + product) % 10
		if sum == 0 {
			sum = 10
		}
		product = sum * 2 % 11
	}
	return d[0] > 0 && repeated == 1 && (11-product)%10 == int(d[10])
}

func isFrenchNIR(d []byte) bool {
	return (d[0] == 1 || d[0] == 2) && digitsToNumber(d[3:5]) > 0 && 97-digitsToNumber(d[:13])%97 == digitsToNumber(d[13:])
}

// isChineseResidentID checks the first 17 digits against the check character, where X counts as 10.
func isChineseResidentID(d []byte, check int) bool {
	year := digitsToNumber(d[6:10])
	return year > 1900 && year < 2100 && isMonthAndDay(digitsToNumber(d[10:12]), digitsToNumber(d[12:14])) &&
		(12-weightedSum(d, 7, 9, 10, 5, 8, 4, 2, 1, 6, 3, 7, 9, 10, 5, 8, 4, 2)%11)%11 == check
}

func isKoreanResidentNumber(d []byte) bool {
	return startsWithDate(d) && d[6] > 0 && (11-weightedSum(d, 2, 3, 4, 5, 6, 7, 8, 9, 2, 3, 4, 5)%11)%10 == int(d[12])
}

func isSouthAfricanID(d []byte) bool { return startsWithDate(d) && d[10] < 2 && passesLuhn(d) }

func isUzbekPINFL(d []byte) bool {
	return d[0] > 2 && d[0] < 7 && isMonthAndDay(digitsToNumber(d[3:5]), digitsToNumber(d[1:3])) &&
		weightedSum(d, 7, 3, 1, 7, 3, 1, 7, 3, 1, 7, 3, 1, 7)%10 == int(d[13])
}

func isSwedishPersonalNumber(d []byte) bool { return startsWithDate(d) && passesLuhn(d) }

func isIndianAadhaar(d []byte) bool { return d[0] > 1 && passesVerhoeff(d) }

func isDutchBSN(d []byte) bool { return weightedSum(d, 9, 8, 7, 6, 5, 4, 3, 2, -1)%11 == 0 }

// isSocialSecurityNumber reports whether the area, group and serial of a social security number can be assigned.
func isSocialSecurityNumber(d []byte) bool {
	area := digitsToNumber(d[:3])
	return area > 0 && area != 666 && area < 900 && digitsToNumber(d[3:5]) > 0 && digitsToNumber(d[5:]) > 0
}

func isUkrainianTaxID(d []byte) bool {
	return weightedSum(d, -1, 5, 7, 9, 4, 6, 10, 5, 7)%11%10 == int(d[9])
}

func isNHSNumber(d []byte) bool { return weightedSum(d, 10, 9, 8, 7, 6, 5, 4, 3, 2, 1)%11 == 0 }

func isSwissAHV(d []byte) bool {
	return digitsToNumber(d[:3]) == 756 && weightedSum(d, 1, 3, 1, 3, 1, 3, 1, 3, 1, 3, 1, 3, 1)%10 == 0
}

// isBelgianRegisterNumber reports whether d is a valid Belgian national register number. It tries both centuries
// of birth: for births since 2000, the checksum also covers an implied leading 2.
func isBelgianRegisterNumber(d []byte) bool {
	number, check := digitsToNumber(d[:9]), digitsToNumber(d[9:])
	return startsWithDate(d) && (97-number%97 == check || 97-(2e9+number)%97 == check)
}

func isJapaneseMyNumber(d []byte) bool {
	return (11-weightedSum(d, 6, 5, 4, 3, 2, 7, 6, 5, 4, 3, 2)%11)%11%10 == int(d[11])
}
