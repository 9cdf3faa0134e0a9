//go:build sdk

package pii

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nyaruka/phonenumbers"
)

// randomDigits returns n random digits without a leading zero.
func randomDigits(r *rand.Rand, n int) string {
	b := []byte{byte('1' + r.IntN(9))}
	for len(b) < n {
		b = append(b, byte('0'+r.IntN(10)))
	}
	return string(b)
}

// groupWithRandomSeparator writes s in groups of the given size, with a random separator that may be empty.
func groupWithRandomSeparator(r *rand.Rand, s string, size int) string {
	sep := []string{"", " ", "-"}[r.IntN(3)]
	var parts []string
	for ; len(s) > size; s = s[size:] {
		parts = append(parts, s[:size])
	}
	return strings.Join(append(parts, s), sep)
}

// valueGenerators holds, for each detector, a generator of valid values that follows the published rules,
// and a generator of texts that only resemble such values.
var valueGenerators = map[string]struct{ value, lookalike func(r *rand.Rand) string }{
	"card": {func(r *rand.Rand) string {
		s := []string{"4", "51", "55", "2221", "6011", "62", "3530", "2200"}[r.IntN(8)]
		s += randomDigits(r, 15-len(s))
		for c := '0'; ; c++ {
			total := 0
			for i, d := range s + string(c) {
				n := int(d - '0')
				if i%2 == 0 {
					n *= 2
					if n > 9 {
						n -= 9
					}
				}
				total += n
			}
			if total%10 == 0 {
				return groupWithRandomSeparator(r, s+string(c), 4)
			}
		}
	}, func(r *rand.Rand) string { return "order " + randomDigits(r, 16) }},
	"iban": {func(r *rand.Rand) string {
		c := []struct{ country, number string }{{"KZ", "20"}, {"DE", "22"}, {"PL", "28"}, {"ES", "24"}}[r.IntN(4)]
		var n int
		_, _ = fmt.Sscan(c.number, &n)
		account := randomDigits(r, n-4)
		whole, _ := new(big.Int).SetString(account+fmt.Sprintf("%d%d00", c.country[0]-'A'+10, c.country[1]-'A'+10), 10)
		check := 98 - new(big.Int).Mod(whole, big.NewInt(97)).Int64()
		return groupWithRandomSeparator(r, fmt.Sprintf("%s%02d%s", c.country, check, account), 4)
	}, func(r *rand.Rand) string {
		return "part " + []string{"KZ", "DE", "PL"}[r.IntN(3)] + randomDigits(r, 18)
	}},
	"email": {func(r *rand.Rand) string {
		return fmt.Sprintf("%s.%c%d@%s.%s", []string{"ann", "o-neil", "j_doe", "aigul"}[r.IntN(4)], 'a'+r.IntN(26), r.IntN(99), []string{"bank", "mail.corp", "xn--e1aybc"}[r.IntN(3)], []string{"kz", "com", "co.uk", "example"}[r.IntN(4)])
	}, func(r *rand.Rand) string {
		return []string{"@ann", "npm i pkg@" + fmt.Sprint(r.IntN(9)) + ".2.1", "icon@2x.png", "a @ b", "git@github.com:a/b", "@Override"}[r.IntN(6)]
	}},
	"phone": {func(r *rand.Rand) string {
		for {
			region := []string{"KZ", "RU", "US", "DE", "GB", "UZ", "TR", "PL", "CN", "AE"}[r.IntN(10)]
			n := phonenumbers.GetExampleNumberForType(region, []phonenumbers.PhoneNumberType{phonenumbers.MOBILE, phonenumbers.FIXED_LINE}[r.IntN(2)])
			text := fmt.Sprint(n.GetNationalNumber())
			last := uint64(r.IntN(1000))
			number := n.GetNationalNumber() - n.GetNationalNumber()%1000 + last
			n.NationalNumber = &number
			if len(text) > 6 && phonenumbers.IsValidNumber(n) {
				if r.IntN(5) == 0 {
					return "tel. " + phonenumbers.Format(n, phonenumbers.NATIONAL)
				}
				return phonenumbers.Format(n, []phonenumbers.PhoneNumberFormat{phonenumbers.E164, phonenumbers.INTERNATIONAL}[r.IntN(2)])
			}
		}
	}, func(r *rand.Rand) string {
		return []string{"invoice " + randomDigits(r, 8), time.Unix(r.Int64N(2e9), 0).UTC().Format(time.DateTime), "size 120-45-67", "+" + randomDigits(r, 3) + " points", "ISBN 978-3-16-148410-0"}[r.IntN(5)]
	}},
	"ip": {func(r *rand.Rand) string {
		if r.IntN(3) == 0 {
			return netip.AddrFrom16([16]byte{0x20, 1, 0x0d, 0xb8, 15: byte(1 + r.IntN(255))}).String()
		}
		return fmt.Sprintf("%d.%d.%d.%d", 1+r.IntN(126), r.IntN(256), r.IntN(256), r.IntN(256))
	}, func(r *rand.Rand) string {
		return []string{fmt.Sprintf("version %d.%d.0.1", r.IntN(20), r.IntN(9)), "10:30:15", fmt.Sprintf("%d.%d.%d", r.IntN(9), r.IntN(9), r.IntN(9)), "a::b", "300.1.2.3"}[r.IntN(5)]
	}},
	"iin": {func(r *rand.Rand) string {
		for {
			s := time.Unix(r.Int64N(1e9), 0).UTC().Format("060102") + fmt.Sprint(3+r.IntN(4)) + randomDigits(r, 4)
			weigh := func(from int) (n int) {
				for i, c := range s {
					n += int(c-'0') * ((i+from-1)%11 + 1)
				}
				return n % 11
			}
			k := weigh(1)
			if k == 10 {
				k = weigh(3)
			}
			if k < 10 {
				return s + fmt.Sprint(k)
			}
		}
	}, func(r *rand.Rand) string { return "waybill " + randomDigits(r, 12) }},
	"national_id": {func(r *rand.Rand) string {
		if r.IntN(2) == 0 {
			n := r.IntN(1e8)
			return fmt.Sprintf("%08d%c", n, "TRWAGMYFPDXBNJZSQVHLCKE"[n%23])
		}
		return fmt.Sprintf("%03d-%02d-%04d", 1+r.IntN(600), 1+r.IntN(99), 1+r.IntN(9999))
	}, func(r *rand.Rand) string {
		return []string{"SKU " + randomDigits(r, 8) + "-A", "batch " + randomDigits(r, 11), randomDigits(r, 9) + " bytes", "lot " + randomDigits(r, 5) + "-" + randomDigits(r, 4)}[r.IntN(4)]
	}},
	"secret": {func(r *rand.Rand) string {
		sum := fmt.Sprintf("%x", sha256.Sum256([]byte(randomDigits(r, 9))))
		return []string{"sk-proj-", "ghp_", "glpat-", "hf_", "xoxb-"}[r.IntN(5)] + sum[:40]
	}, func(r *rand.Rand) string {
		return []string{fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(randomDigits(r, 9)))), "sk-learn-1.4", "commit " + fmt.Sprintf("%x", sha256.Sum256([]byte(randomDigits(r, 8))))[:40], "550e8400-e29b-41d4-a716-" + randomDigits(r, 12)}[r.IntN(4)]
	}},
}

// The test searches 4,000 documents, half of which contain only lookalikes, and prints the recall and
// precision of each detector.
func TestPrecisionOfDetectorsOnGeneratedValuesIsHigh(t *testing.T) {
	r, masker := rand.New(rand.NewPCG(1, 2)), maskerWithAllDetectors()
	frames := []string{"Please check %s today.", "Проверьте %s, пожалуйста.", `{"note":"%s"}`, "a;%s;b\n", "客户 %s 已确认", "(%s)", "Тексеріңіз: %s."}
	const documents = 250
	right, missed := map[string]int{}, map[string]int{}
	wrong, faults := map[string]int{}, map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(valueGenerators)) {
		for m := valueGenerators[name]; right[name]+missed[name] < documents; {
			value := m.value(r)
			text := fmt.Sprintf(frames[r.IntN(len(frames))], value)
			matches := masker.find(text, "")
			if len(matches) == 1 && matches[0].detector.name == name {
				right[name]++
			} else {
				missed[name]++
				faults[name] = append(faults[name], fmt.Sprint("missed ", text, describeMatches(text, matches)))
			}
			text = fmt.Sprintf(frames[r.IntN(len(frames))], m.lookalike(r))
			for _, h := range masker.find(text, "") {
				wrong[h.detector.name]++
				faults[h.detector.name] = append(faults[h.detector.name], fmt.Sprint("wrong ", text))
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(valueGenerators)) {
		recall, precision := float64(right[name])/documents, float64(right[name])/float64(max(1, right[name]+wrong[name]))
		t.Logf("%-12s recall %.3f  precision %.3f", name, recall, precision)
		if recall < .95 || precision < .9 {
			t.Errorf("%s: %q", name, faults[name][:min(len(faults[name]), 12)])
		}
	}
}

func TestCallingCodesMatchLibphonenumber(t *testing.T) {
	all, err := phonenumbers.MetadataCollection()
	if err != nil {
		t.Fatal(err)
	}
	for _, region := range all.GetMetadata() {
		for _, kind := range []*phonenumbers.PhoneNumberDesc{region.GetFixedLine(), region.GetMobile()} {
			if n := kind.GetExampleNumber(); n != "" && !hasCallingCode(digitsOf(strconv.Itoa(int(region.GetCountryCode()))+n)) {
				t.Errorf("+%d %s is not known", region.GetCountryCode(), n)
			}
		}
	}
}
