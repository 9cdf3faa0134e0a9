package receipt

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

func sampleReceipt() Receipt {
	return Receipt{
		Tenant: "acme", Seq: 41, Epoch: 3, Request: "req_0123456789abcdef0123456789abcdef", Attempt: 1, Final: true,
		Outcome: bulkhead.Served, Status: 200, StartedAt: 1_700_000_000_000, SettledAt: 1_700_000_000_700, Day: "2023-11-14",
		Project: "scoring", Env: "prod", Account: "scorer", Key: "key-7", KeyOwner: "dev@bank.example", User: "ann", Feature: "triage",
		Endpoint: "chat/completions", Model: "fast", Provider: "main", UpstreamModel: "tiny",
		Usage: bulkhead.Usage{Input: 100, CacheRead: 5, Output: 20}, Cost: 546_875, Currency: "USD", PriceBook: "default@3",
		LatencyMS: 700, QueueMS: 2, FirstMS: 80, Stream: true, Clamped: 256, Salt: "00112233445566778899aabbccddeeff",
	}
}

// largestSliceUsageReceipt returns the slice usage receipt with the longest encoding.
func largestSliceUsageReceipt() Receipt {
	r := largestReceipt()
	r.Code = ""
	r.KeyOwner = ""
	r.User = ""
	r.Feature = ""
	r.RequestHash = ""
	r.ResponseHash = ""
	r.Claim = strings.Repeat(`"`, maxNameLen)
	r.Interval = strings.Repeat(`"`, maxUsageIntervalIDLen)
	r.Profile = strings.Repeat(`"`, maxNameLen)
	r.HeldMS = math.MaxInt64
	return r
}

// TestCanonicalEncodingIsStable pins the encoding, on which the hashes in existing bills depend.
func TestCanonicalEncodingIsStable(t *testing.T) {
	const want = `{"tenant":"acme","seq":41,"epoch":3,"request_id":"req_0123456789abcdef0123456789abcdef","attempt":1,"final":true,"outcome":"served","status":200,` +
		`"started_at":1700000000000,"settled_at":1700000000700,"day":"2023-11-14","project":"scoring","env":"prod","service_account":"scorer","key_id":"key-7",` +
		`"key_owner":"dev@bank.example","user":"ann","feature":"triage","endpoint":"chat/completions","model":"fast","provider":"main","upstream_model":"tiny",` +
		`"usage":{"input":100,"cache_read":5,"cache_write":0,"output":20,"reasoning":0},"cost":"0.000000546875","currency":"USD","price_book":"default@3",` +
		`"latency_ms":700,"queue_ms":2,"first_ms":80,"stream":true,"clamped":256,"salt":"00112233445566778899aabbccddeeff"}`
	r := sampleReceipt()
	if got := string(r.AppendJSON(nil)); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if got, err := Parse([]byte(want)); err != nil || got != r {
		t.Errorf("%+v, %v", got, err)
	}
}

// largestReceipt returns a receipt whose strings have maximum length and consist of escaped characters.
func largestReceipt() Receipt {
	long := strings.Repeat
	return Receipt{
		Tenant: bulkhead.TenantID(long("a", 63)), Seq: math.MaxUint64, Epoch: math.MaxUint64, Request: "req_0123456789abcdef0123456789abcdef",
		Attempt: maxAttempt, Outcome: bulkhead.RefusedPolicy, Unknown: true, Code: long(`"`, maxErrorCodeLen), Status: 599,
		StartedAt: maxUnixMillis, SettledAt: maxUnixMillis, Day: "9999-12-31",
		Project: long(`"`, maxNameLen), Env: long(`"`, maxNameLen), Account: long(`"`, maxNameLen), Key: bulkhead.KeyID(long(`"`, maxNameLen)),
		KeyOwner: long(`"`, maxTextLen), User: long(`\`, maxTextLen), Feature: long(`\`, maxTextLen),
		Endpoint: long(`"`, maxNameLen), Model: long(`"`, maxModelLen), Provider: long(`"`, maxNameLen), UpstreamModel: long(`"`, maxModelLen),
		Usage:     bulkhead.Usage{Input: bulkhead.MaxTokens, CacheRead: bulkhead.MaxTokens, CacheWrite: bulkhead.MaxTokens, Output: bulkhead.MaxTokens, Reasoning: bulkhead.MaxTokens},
		Estimated: true, Suspect: true, Unpriced: true, UpperBound: math.MaxInt64, Currency: long(`"`, maxCurrencyLen), PriceBook: long(`"`, maxPriceBookLen),
		LatencyMS: math.MaxInt64, QueueMS: math.MaxInt64, FirstMS: math.MaxInt64, Stream: true, Clamped: math.MaxInt64,
		RequestHash: long("f", 64), ResponseHash: long("f", 64), Salt: "00112233445566778899aabbccddeeff",
	}
}

// marshalWithStdlib encodes r with encoding/json, without HTML escaping.
func marshalWithStdlib(t testing.TB, r Receipt) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(r); err != nil {
		t.Fatal(err)
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

func TestAppendJSONMatchesEncodingJSON(t *testing.T) {
	texts := []string{"", "plain", `"\/`, "\x00\x01\b\f\n\r\t\x1f\x7f", "é€😀", "\u2028\u2029\u202a", "\xff", "a\xc3", "\xed\xa0\x80", "<&>", "\ufffd"}
	moneys := []bulkhead.Money{0, 1, 10, 1_000_000_000_000, 1_000_000_000_000 / 10, 12_345_678_901_234, math.MaxInt64, -1, math.MinInt64}
	for _, text := range texts {
		for _, money := range moneys {
			r := sampleReceipt()
			r.User = text
			r.Feature = text
			r.Model = text
			r.Cost = money
			r.UpperBound = money
			got := r.AppendJSON(nil)
			valid := string([]rune(text)) // U+FFFD for each byte that is not UTF-8
			r.User = valid
			r.Feature = valid
			r.Model = valid
			if want := marshalWithStdlib(t, r); !bytes.Equal(got, want) {
				t.Errorf("%q, %d:\n%s, want\n%s", text, money, got, want)
			}
		}
	}
	for _, r := range []Receipt{{}, sampleReceipt(), largestReceipt(), largestSliceUsageReceipt()} {
		if got, want := r.AppendJSON(nil), marshalWithStdlib(t, r); !bytes.Equal(got, want) {
			t.Errorf("%s, want\n%s", got, want)
		}
	}
}

func TestParseRoundTrip(t *testing.T) {
	texts := []string{"", `a"b\c`, "\n\x01", "é€😀\u2028", "\ufffd"}
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		r := sampleReceipt()
		r.User, r.Code = texts[rnd.IntN(len(texts))], texts[rnd.IntN(len(texts))]
		r.Unknown = rnd.IntN(2) == 0
		r.Final = rnd.IntN(2) == 0
		r.Estimated = rnd.IntN(2) == 0
		r.Unpriced = rnd.IntN(2) == 0
		r.UpperBound = bulkhead.Money(rnd.Int64N(3)) * bulkhead.Money(rnd.Int64N(math.MaxInt32))
		r.Cost = bulkhead.Money(rnd.Int64())
		r.Seq = rnd.Uint64()
		r.FirstMS = rnd.Int64N(2)
		r.Clamped = rnd.Int64N(2)
		got, err := Parse(r.AppendJSON(nil))
		if err != nil || got != r {
			t.Fatalf("got %+v, %v, want %+v", got, err, r)
		}
	}
}

func TestParseRejectsNonCanonicalInput(t *testing.T) {
	r := sampleReceipt()
	good := string(r.AppendJSON(nil))
	for name, bad := range map[string]string{
		"empty":           "",
		"space":           strings.Replace(good, ":41,", ": 41,", 1),
		"trailing space":  good + " ",
		"trailing object": good + "{}",
		"cut":             good[:len(good)-1],
		"leading zero":    strings.Replace(good, ":41,", ":041,", 1),
		"plus":            strings.Replace(good, ":41,", ":+41,", 1),
		"float":           strings.Replace(good, ":41,", ":41.0,", 1),
		"exponent":        strings.Replace(good, ":41,", ":4e1,", 1),
		"minus zero":      strings.Replace(good, `"queue_ms":2`, `"queue_ms":-0`, 1),
		"order":           strings.Replace(good, `"seq":41,"epoch":3`, `"epoch":3,"seq":41`, 1),
		"unknown member":  strings.Replace(good, `{"tenant"`, `{"x":1,"tenant"`, 1),
		"repeated member": strings.Replace(good, `"seq":41`, `"seq":41,"seq":41`, 1),
		"empty option":    strings.Replace(good, `"user":"ann"`, `"user":""`, 1),
		"false flag":      strings.Replace(good, `"stream":true`, `"stream":false`, 1),
		"zero option":     strings.Replace(good, `"clamped":256`, `"clamped":0`, 1),
		"escaped letter":  strings.Replace(good, `"ann"`, `"\u0061nn"`, 1),
		"escaped slash":   strings.Replace(good, `chat/`, `chat\/`, 1),
		"bad escape":      strings.Replace(good, `"ann"`, `"\q"`, 1),
		"half escape":     strings.Replace(good, `"ann"`, `"\u00"`, 1),
		"surrogate":       strings.Replace(good, `"ann"`, `"\ud83d\ude00"`, 1),
		"bad UTF-8":       strings.Replace(good, `"ann"`, "\"\xff\"", 1),
		"raw control":     strings.Replace(good, `"ann"`, "\"\n\"", 1),
		"short money":     strings.Replace(good, `"0.000000546875"`, `"0.5"`, 1),
		"long money":      strings.Replace(good, `"0.000000546875"`, `"0.0000005468750"`, 1),
		"money as number": strings.Replace(good, `"0.000000546875"`, `0.000000546875`, 1),
		"money range":     strings.Replace(good, `"0.000000546875"`, `"9223372.036854775808"`, 1),
		"minus money":     strings.Replace(good, `"0.000000546875"`, `"-0.00"`, 1),
		"seq range":       strings.Replace(good, `:41,`, `:18446744073709551616,`, 1),
		"null":            strings.Replace(good, `"ann"`, `null`, 1),
	} {
		if bad == good {
			t.Fatalf("%s: the case changes nothing", name)
		}
		if r, err := Parse([]byte(bad)); !errors.Is(err, ErrNotCanonical) {
			t.Errorf("%s: %v, %+v", name, err, r)
		}
	}
}

func TestValidateRejectsOutOfRangeFields(t *testing.T) {
	for _, r := range []Receipt{sampleReceipt(), largestReceipt(), largestSliceUsageReceipt()} {
		if err := r.Validate(); err != nil {
			t.Fatal(err)
		}
		raw := r.AppendJSON(nil)
		if len(raw) > MaxReceipt {
			t.Fatalf("a valid receipt takes %d bytes", len(raw))
		}
		if got, err := Parse(raw); err != nil || got != r {
			t.Fatalf("parse: %v", err)
		}
	}
	for name, change := range map[string]func(*Receipt){
		"tenant":           func(r *Receipt) { r.Tenant = "Acme" },
		"seq":              func(r *Receipt) { r.Seq = 0 },
		"epoch":            func(r *Receipt) { r.Epoch = 0 },
		"request":          func(r *Receipt) { r.Request = "req_0123456789ABCDEF0123456789abcdef" },
		"attempt":          func(r *Receipt) { r.Attempt = -1 },
		"outcome":          func(r *Receipt) { r.Outcome = "free" },
		"status":           func(r *Receipt) { r.Status = 0 },
		"started":          func(r *Receipt) { r.StartedAt = -1 },
		"settled":          func(r *Receipt) { r.SettledAt = maxUnixMillis + 1 },
		"day":              func(r *Receipt) { r.Day = "2023-13-01" },
		"day form":         func(r *Receipt) { r.Day = "2023-1-001" },
		"project length":   func(r *Receipt) { r.Project = strings.Repeat("a", maxNameLen+1) },
		"code length":      func(r *Receipt) { r.Code = strings.Repeat("a", maxErrorCodeLen+1) },
		"env control":      func(r *Receipt) { r.Env = "a\nb" },
		"user control":     func(r *Receipt) { r.User = "a\x1b[2J" },
		"user C1":          func(r *Receipt) { r.User = "a\u009b" },
		"user UTF-8":       func(r *Receipt) { r.User = "\xff" },
		"user length":      func(r *Receipt) { r.User = strings.Repeat("a", maxTextLen+1) },
		"usage":            func(r *Receipt) { r.Usage.Output = -1 },
		"usage range":      func(r *Receipt) { r.Usage.Input = bulkhead.MaxTokens + 1 },
		"cost":             func(r *Receipt) { r.Cost = -1 },
		"cost of unknown":  func(r *Receipt) { r.Unknown = true },
		"cost of unpriced": func(r *Receipt) { r.Unpriced = true },
		"bound":            func(r *Receipt) { r.UpperBound = 1 },
		"bound sign": func(r *Receipt) {
			r.Unknown = true
			r.Cost = 0
			r.UpperBound = -1
		},
		"latency": func(r *Receipt) { r.LatencyMS = -1 },
		"queue":   func(r *Receipt) { r.QueueMS = -1 },
		"first":   func(r *Receipt) { r.FirstMS = -1 },
		"clamped": func(r *Receipt) { r.Clamped = -1 },
		"salt":    func(r *Receipt) { r.Salt = "" },
		"held request": func(r *Receipt) {
			r.Claim = "c"
			r.Interval = "i/1"
			r.HeldMS = 1
			r.Profile = "cpu"
		},
		"profile": func(r *Receipt) { r.Profile = "cpu" },
	} {
		r := sampleReceipt()
		change(&r)
		if err := r.Validate(); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, change := range map[string]func(*Receipt){
		"claim":    func(r *Receipt) { r.Claim = "" },
		"interval": func(r *Receipt) { r.Interval += "x" },
		"profile":  func(r *Receipt) { r.Profile = "" },
		"sign":     func(r *Receipt) { r.HeldMS = -1 },
		"nothing":  func(r *Receipt) { r.HeldMS = 0 },
		"final":    func(r *Receipt) { r.Final = true },
		"user":     func(r *Receipt) { r.User = "ann" },
	} {
		r := largestSliceUsageReceipt()
		change(&r)
		if err := r.Validate(); !errors.Is(err, ErrInvalid) {
			t.Errorf("held time, %s: %v", name, err)
		}
	}
}

func TestSanitizedReceiptPassesValidationWhateverItsStringsContained(t *testing.T) {
	for _, text := range []string{"", "fine", "a\nb", "\xff\xfe", strings.Repeat("é", 300), strings.Repeat("\xff", 300), strings.Repeat("a", 255) + "😀", "x\u2028", "a\u202egnp.exe", "\ufeffx"} {
		r := sampleReceipt()
		r.User = text
		r.Feature = text
		r.Model = text
		r.UpstreamModel = text
		r.KeyOwner = text
		r.Code = text
		r.Endpoint = text
		r.Sanitize()
		if strings.ContainsAny(r.User+r.Model, "\u202e\ufeff") {
			t.Errorf("%q still contains invisible characters", text)
		}
		if err := r.Validate(); err != nil {
			t.Errorf("%.20q: %v", text, err)
		}
	}
	r := sampleReceipt()
	r.Sanitize()
	if r != sampleReceipt() {
		t.Error("a valid receipt was changed")
	}
}

func FuzzParse(f *testing.F) {
	for _, r := range []Receipt{{}, sampleReceipt(), largestReceipt(), largestSliceUsageReceipt()} {
		f.Add(r.AppendJSON(nil))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		r, err := Parse(raw)
		if err != nil {
			return
		}
		if again := r.AppendJSON(nil); !bytes.Equal(again, raw) {
			t.Fatalf("%q becomes %q", raw, again)
		}
		if r.Validate() == nil && !bytes.Equal(marshalWithStdlib(t, r), raw) {
			t.Fatalf("%q differs from the standard encoding", raw)
		}
	})
}

func FuzzSanitize(f *testing.F) {
	f.Add("a\xff\n")
	f.Fuzz(func(t *testing.T, text string) {
		r := sampleReceipt()
		r.User, r.Model = text, text
		r.Sanitize()
		if err := r.Validate(); err != nil {
			t.Fatal(err)
		}
	})
}

func BenchmarkAppendJSON(b *testing.B) {
	r := sampleReceipt()
	var buf []byte
	b.ReportAllocs()
	for b.Loop() {
		buf = r.AppendJSON(buf[:0])
	}
}

func BenchmarkParse(b *testing.B) {
	r := sampleReceipt()
	raw := r.AppendJSON(nil)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := Parse(raw); err != nil {
			b.Fatal(err)
		}
	}
}
