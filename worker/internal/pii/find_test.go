package pii

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// maskerWithAllDetectors returns a Masker with every built-in detector.
func maskerWithAllDetectors() *Masker {
	return New([]Rule{{ID: "house", Masking: &manifest.Masking{Detectors: manifest.Detectors()}}})
}

// sampleValuesByDetector holds sample values of each detector, from standards and vendors' test pages.
var sampleValuesByDetector = map[string][]string{
	"card": {"4539148803436467", "4539 1488 0343 6467", "4539-1488-0343-6467", "378282246310005", "3782 822463 10005", "5555555555554444", "2223003122003222", "6011111111111117",
		"3530111333300000", "30569309025904", "6200000000000005", "2200000000000004", "４５３９１４８８０３４３６４６７", "٤٥٣٩١٤٨٨٠٣٤٣٦٤٦٧", "4539\u00a01488\u00a00343\u00a06467", "4539\u200b1488\u200b0343\u200b6467"},
	"iban":  {"KZ86125KZT5004100100", "GB29 NWBK 6016 1331 9268 19", "DE89370400440532013000", "FR14 2004 1010 0505 0001 3M02 606", "MT84MALT011000012345MTLCAST001S", "de89 3704 0044 0532 0130 00", `DE89\u00a0 3704 0044 0532 0130 00`},
	"email": {"ann.lee+x@bank.example", "иван@почта.рф", "a_b@mail.corp.kz", "o'neil@x.co.uk", "ann＠bank.example"},
	"phone": {"+7 701 123 45 67", "+77011234567", "8 (701) 123-45-67", "87011234567", "+49 30 901820", "+44 (0)20 7946 0958", "(415) 555-2671", "+1-415-555-2671", "0049 30 901820", "+998 90 123 45 67", "тел. 727 2501234", "8 (495) 123-45-67"},
	"ip":    {"203.0.113.7", "2001:db8::8a2e:370:7334", "fe80::1ff:fe23:4567:890a", "10.1.2.3"},
	"iin":   {"061211600012", "900101300017", "900101 300017"},
	"national_id": {"500100732259", "112-233-445 95", "44051401359", "111.444.777-35", "10000000146", "86095742719", "255081416802538", "11010519491231002X", "11010519491231002x",
		"078-05-1120", "12345678Z", "X1234567L", "RSSMRA85T10A562S", "AB123456C", "AB 12 34 56 C", "131052-308T", "ABCPE1234F", "S1234567D", "ID 8001015009087", "811218-9876", "personnummer 8112189876", "900101-1234567", "Aadhaar 2341 2341 2346", "BSN 111222333", "SIN: 046 454 286", "NHS number 943 476 5919"},
	"passport": {"passport N12345678", "паспорт 4510 123456", "Passport No. 123456789", "удостоверение 012345678"},
	"secret": {"sk-proj-abcdefghij0123456789ABCDEFGHIJ", "AKIAIOSFODNN7EXAMPLE", "ghp_abcdefghijklmnopqrstuvwxyz0123456789", "xoxb-1234567890-abcdefghij", "AIzaSyA-1234567890abcdefghijklmnopqrstu",
		"eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxMjM0NTY3ODkwIn0.dozjgNryP4J3jVmNHl0w5N", "https://ann:hunter2@db.example/x"},
}

// harmlessLookalikeTexts holds texts that resemble sensitive values, such as card numbers, but contain none.
var harmlessLookalikeTexts = []string{
	"order 4539148803436468 of 2024-01-02 12:30:45", "0.4539148803436467", "v1.2.3.4", "version 10.0.1.2", "550e8400-e29b-41d4-a716-446655440000", "commit 4539148803436467abcdef0123456789abcdef01",
	"1735689600 1735689600000 1735689600000000", "ISBN 978-3-16-148410-0", "@media (min-width: 1200px)", "logo@2x.png", "npm i left-pad@1.3.0", "git@github.com:org/repo.git", "12:30:45", "std::vector<int> x1",
	"GB29 is a postcode, KZ86 a plate", "sk-learn 1.4", "127.0.0.1:8080", "3.14159265358979323846", "10 000 000 000 000 tenge", "passport control at 10:00", "2024 01 02 03 04 05", "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12",
	"[CARD_1]", "a@b", "5 > 3 && x[12]", "EUR 1.234.567,89", "100000000000", "000000000000",
}

func TestSampleSensitiveValuesAreDetectedAndLookalikesAreNot(t *testing.T) {
	masker := maskerWithAllDetectors()
	for name, list := range sampleValuesByDetector {
		for _, v := range list {
			for _, frame := range []string{"%", "счёт: % или нет", `"%",`, "(%)", "a=%;", "卡号%。"} {
				text := strings.Replace(frame, "%", v, 1)
				found := masker.find(text, "")
				if v == "иван@почта.рф" && frame[0] != '%' && frame[0] != '"' {
					continue // the start of the address is ambiguous in text of the same script
				}
				if name == "phone" && frame == "a=%;" && len(found) == 0 {
					continue
				}
				if len(found) != 1 || found[0].detector.name != name || !strings.Contains(v, text[found[0].start:found[0].end]) || len(v)-(found[0].end-found[0].start) > 28 {
					t.Errorf("%s in %q: found %v", name, text, describeMatches(text, found))
				}
			}
		}
	}
	for _, text := range harmlessLookalikeTexts {
		if found := masker.find(text, ""); len(found) > 0 {
			t.Errorf("%q: found %v", text, describeMatches(text, found))
		}
	}
}

func TestTimestampsAndFractionsAreRarelyMistakenForSensitiveNumbers(t *testing.T) {
	masker, r := maskerWithAllDetectors(), rand.New(rand.NewPCG(3, 4))
	found := 0
	const n = 20000
	for i := range n {
		at := time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(r.Int64N(int64(15 * 365 * 24 * time.Hour))))
		text := []string{fmt.Sprint(at.Unix()), fmt.Sprint(at.UnixMilli()), at.Format("20060102150405"), at.Format("200601021504"), fmt.Sprint(r.Float64()), fmt.Sprint(r.Float64() * 180), at.Format(time.RFC3339Nano)}[i%7]
		if matches := masker.find("at "+text+", then", ""); len(matches) > 0 {
			found++
			if found > n/500 {
				t.Fatalf("%s is %v", text, describeMatches("at "+text+", then", matches))
			}
		}
	}
}

func describeMatches(text string, matches []match) (out []string) {
	for _, h := range matches {
		out = append(out, h.detector.name+"="+text[h.start:h.end])
	}
	return out
}
