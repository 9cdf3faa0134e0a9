package pii

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

func newMasker(m manifest.Masking) *Masker { return New([]Rule{{ID: "house", Masking: &m}}) }

const testCard, testEmail = "4539148803436467", "ann@bank.example"

func TestMaskBodyChangesOnlySensitiveValues(t *testing.T) {
	for body, want := range map[string]string{
		`{"model":"m", "x" :"hi"}`:                                                  `{"model":"m", "x" :"hi"}`,
		`{"a":"pay 4539148803436467 now", "b" : [1e3,"\u00e9"]}`:                    `{"a":"pay [CARD_1] now", "b" : [1e3,"\u00e9"]}`,
		`{"a":["4539148803436467","ann@bank.example","4539148803436467"]}`:          `{"a":["[CARD_1]","[EMAIL_1]","[CARD_1]"]}`,
		`{"a":"x\n\u0034539148803436467\t"}`:                                        `{"a":"x\n[CARD_1]\t"}`,
		`{"a":{"n":4539148803436467,"id":12}}`:                                      `{"a":{"n":"[CARD_1]","id":12}}`,
		`{"a":{"ann@bank.example":1}}`:                                              `{"a":{"[EMAIL_1]":1}}`,
		`{"arguments":"{\"n\":4539148803436467,\"m\":\"ann\\u0040bank.example\"}"}`: `{"arguments":"{\"n\":\"[CARD_1]\",\"m\":\"[EMAIL_1]\"}"}`,
		`{"a":"data:text/plain;base64,cGF5IDQ1MzkxNDg4MDM0MzY0Njc="}`:               `{"a":"data:text/plain;base64,cGF5IFtDQVJEXzFd"}`,
		`{"seed":4539148803436467}`:                                                 `{"seed":4539148803436467}`,
	} {
		m := maskerWithAllDetectors().NewSession(false)
		got, err := m.MaskBody([]byte(body))
		if err != nil || string(got) != want {
			t.Errorf("%s\nbecame %s\nwant   %s (%v)", body, got, want, err)
		}
		if !strings.Contains(body, "seed") && !strings.Contains(body, `n\":45`) && !strings.Contains(body, `"n"`) {
			back, err := m.UnmaskResponse(got)
			var x, y any
			if json.Unmarshal(back, &x) != nil || json.Unmarshal([]byte(body), &y) != nil || fmt.Sprint(x) != fmt.Sprint(y) || err != nil {
				t.Errorf("%s came back as %s (%v)", body, back, err)
			}
		}
	}
}

func TestSensitiveValuesAreFoundInNestedJSONAndFiles(t *testing.T) {
	file := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	long := strings.Repeat("pay "+testCard+" now ", 20)
	for name, text := range map[string]string{
		"arguments with a member data":         `{"data":"` + testCard + `"}`,
		"list of cards that looks like a file": strings.Repeat(testCard+"/", 16),
		"JSON behind a space":                  ` {"n":"4539\u0031488034364\u00367 ann\u0040bank.example"}`,
		"JSON amid text":                       `see {"n":"4539\u00a01488\u00a00343\u00a06467"}`,
		"float of a table":                     `{"n":4539148803436467.0}`,
		"name of a file":                       "scan_" + testCard + "_front.png",
		"card with its end and code":           testCard + " 12/27 123",
		"card with a year":                     testCard + " 2027",
		"file in Cyrillic":                     "data:text/csv;base64," + file("aбв "+long),
		"file of JSON":                         "data:application/json;base64," + file(`{"n":"4539148803436\u003467"}`),
	} {
		for _, body := range []string{`{"a":` + rawjson.Quote(text) + `}`, `{"a":{"data":` + rawjson.Quote(text) + `}}`} {
			m := maskerWithAllDetectors().NewSession(false)
			if got, err := m.MaskBody([]byte(body)); err != nil || !strings.HasPrefix(m.Counts(), "card:") || strings.Contains(string(got), testCard) {
				t.Errorf("%s: %q found in %s, which became %s (%v)", name, m.Counts(), body, got, err)
			}
		}
	}
	// This account number has 20 digits, which is the most that the detectors consider (maxIdentifierDigits).
	if matches := maskerWithAllDetectors().find("account 40817810099910004312", ""); len(matches) > 0 {
		t.Error(matches)
	}
	image := `{"a":{"data":"` + file("\x89PNG\r\n"+long) + `"}}`
	if got, _ := maskerWithAllDetectors().NewSession(false).MaskBody([]byte(image)); string(got) != image {
		t.Errorf("an image became %s", got)
	}
	wrapped := file(long)
	wrapped = wrapped[:76] + "\n" + wrapped[76:]
	m := maskerWithAllDetectors().NewSession(false)
	_, _ = m.MaskBody([]byte(`{"file_data":` + rawjson.Quote(wrapped) + `}`))
	if m.Counts() != "card:20" {
		t.Errorf("%q found in a file with lines", m.Counts())
	}
}

func TestMaskFormMasksFieldsAndFileNames(t *testing.T) {
	form := func(name, prompt string) string {
		return "--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"" + name + ".wav\"\r\nContent-Type: audio/wav\r\n\r\nRIFF\r\n" +
			"--b\r\nContent-Disposition: form-data; name=\"prompt\"\r\n\r\n" + prompt + "\r\n--b--\r\n"
	}
	got, err := maskerWithAllDetectors().NewSession(false).MaskForm([]byte(form(testCard, "call "+testEmail)), "multipart/form-data; boundary=b")
	if want := form("[CARD_1]", "call [EMAIL_1]"); err != nil || string(got) != want {
		t.Errorf("%s (%v)", got, err)
	}
}

func TestMaskingPlaceholdersDifferFromThoseOfEarlierConversationTurns(t *testing.T) {
	for _, continues := range []bool{true, false} {
		m := maskerWithAllDetectors().NewSession(continues)
		got, _ := m.MaskBody([]byte(`{"a":"[CARD_1]","b":"` + testCard + `"}`))
		if strings.Count(string(got), "[CARD_1]") != 1 || strings.Contains(string(got), testCard) {
			t.Errorf("%s", got)
		}
		var all strings.Builder
		for n := range 10_000 {
			fmt.Fprintf(&all, "_%d]", 1000*n+1)
		}
		if continues {
			many := newMasker(manifest.Masking{Detectors: []string{"card"}}).NewSession(false)
			_, _ = many.MaskBody([]byte(all.String()))
			if many.placeholderNumberOffset == 10_000_000 {
				t.Error("a prompt with many masks is searched for each of them")
			}
		}
		if back, _ := m.UnmaskResponse([]byte(`{"a":"[CARD_1]"}`)); string(back) != `{"a":"[CARD_1]"}` {
			t.Errorf("the mask of an earlier request became %s", back)
		}
	}
}

// An error must name the blocking policy, but not the value.
func TestMaskingActionsOfAllPoliciesApplyTogether(t *testing.T) {
	body := []byte(`{"a":"` + testCard + ` ` + testEmail + ` Falcon E-77"}`)
	rule := func(id, action string, detectors ...string) Rule {
		return Rule{id, &manifest.Masking{Detectors: detectors, Action: action}}
	}
	for _, c := range []struct {
		rules     []Rule
		want      string
		own, fail bool
		counts    string
	}{
		{[]Rule{rule("a", "flag", "card")}, string(body), false, false, "card:1"},
		{[]Rule{rule("a", "", "card"), rule("t/b", "flag", "card", "email")}, `{"a":"[CARD_1] ` + testEmail + ` Falcon E-77"}`, false, false, "card:1 email:1"},
		{[]Rule{rule("a", "mask", "card"), rule("t/b", "route", "card")}, `{"a":"[CARD_1] ` + testEmail + ` Falcon E-77"}`, true, false, "card:1"},
		{[]Rule{rule("a", "mask", "card"), rule("t/b", "block", "email")}, "", false, true, "card:1 email:1"},
		{[]Rule{{"a", &manifest.Masking{Words: []string{"falcon"}, Patterns: map[string]string{"staff": `E-\d+`}}}}, `{"a":"` + testCard + ` ` + testEmail + ` [WORD_1] [STAFF_1]"}`, false, false, "staff:1 word:1"},
		// A tenant's rule cannot hide a value from the platform's rule.
		{[]Rule{rule("a", "", "card"), {"t/b", &manifest.Masking{Patterns: map[string]string{"all": `.+`}, Action: "flag"}}}, `{"a":"[CARD_1] ` + testEmail + ` Falcon E-77"}`, false, false, "all:2 card:1"},
		{[]Rule{{"a", &manifest.Masking{Words: []string{testCard + " " + testEmail}}}, rule("t/b", "block", "email")}, "", false, true, "email:1 word:1"},
		{[]Rule{rule("a", "", "email"), {"t/b", &manifest.Masking{Patterns: map[string]string{"end": `\S+ F`}, Responses: "flag"}}}, `{"a":"` + testCard + ` [END_1]alcon E-77"}`, false, false, "email:1 end:1"},
	} {
		m := New(c.rules).NewSession(false)
		got, err := m.MaskBody(body)
		if (err != nil) != c.fail || (!c.fail && string(got) != c.want) || m.RequiresOwnProvider() != c.own || m.Counts() != c.counts {
			t.Errorf("%v: %s, %v, own %v, %s", c.rules, got, err, m.RequiresOwnProvider(), m.Counts())
		}
		if c.fail && (!strings.Contains(err.Error(), "t/b") || strings.Contains(err.Error(), testEmail)) {
			t.Errorf("the error is %v", err)
		}
	}
}

// streamFormats holds, for each API, an event with a text delta and the event that ends the text. %s
// stands for the delta as a JSON string.
var streamFormats = []struct{ name, delta, end, member string }{
	{"chat", `{"choices":[{"index":0,"delta":{"content":%s},"finish_reason":null}]}`, `{"choices":[{"index":0,"delta":{},"finish_reason":"stop"}]}`, "content"},
	{"chat, second choice", `{"choices":[{"finish_reason":null,"index":1,"delta":{"content":%s}}]}`, `[DONE]`, "content"},
	{"completions", `{"choices":[{"index":0,"text":%s}]}`, `[DONE]`, "text"},
	{"tool call", `{"choices":[{"index":0,"delta":{"tool_calls":[{"index":0,"function":{"arguments":%s}}]}}]}`, `{"choices":[{"index":0,"delta":{},"finish_reason":"tool_calls"}]}`, "arguments"},
	{"messages", `{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":%s}}`, `{"type":"content_block_stop","index":0}`, "text"},
	{"messages, tool", `{"type":"content_block_delta","index":0,"delta":{"type":"input_json_delta","partial_json":%s}}`, `{"type":"content_block_stop","index":0}`, "partial_json"},
	{"responses", `{"type":"response.output_text.delta","output_index":0,"content_index":0,"delta":%s}`, `{"type":"response.output_text.done","text":"x"}`, "delta"},
	{"responses, tool", `{"type":"response.function_call_arguments.delta","output_index":0,"delta":%s}`, `{"type":"response.function_call_arguments.done"}`, "delta"},
}

// collectText returns the text that a client assembles from the named member of events, up to the
// event whose data is end.
func collectText(t *testing.T, events []byte, member, end string) string {
	t.Helper()
	text := ""
	for len(events) > 0 {
		var event []byte
		event, events = sse.CutEvent(events)
		e := sse.ParseEvent(event)
		if string(e.Data) == end {
			return text
		}
		if !json.Valid(e.Data) {
			t.Fatalf("%q is not valid JSON", e.Data)
		}
		rawjson.EachText(e.Data, func(name []byte, start, stop, _ int) {
			if s, ok := rawjson.String(e.Data[start:stop]); ok && string(name) == member {
				text += s
			}
		})
	}
	t.Fatalf("the end %s did not come", end)
	return ""
}

// The response is split at every offset, and also into single bytes. Other bracketed text must stay
// unchanged, new values must be masked, and tool arguments must remain valid JSON.
func TestMaskedValuesAreRestoredEvenIfPlaceholderIsSplitAcrossStreamEvents(t *testing.T) {
	for _, onResponses := range []string{"", "mask"} {
		masker := newMasker(manifest.Masking{Detectors: manifest.Detectors(), Words: []string{`O"Neil`}, Responses: onResponses})
		for _, d := range streamFormats {
			generated, want := `Use [CARD_1], not [x] or [CARD_2; [WORD_1] has 5555 5555 5555 4444 and bob@x.example.`, `Use `+testCard+`, not [x] or [CARD_2; O"Neil has 5555 5555 5555 4444 and bob@x.example.`
			if strings.Contains(d.name, "tool") {
				generated, want = `{"a":"[CARD_1] [WORD_1]","b":[1,2],"c":5555555555554444,"d":"x"}`, `{"a":"`+testCard+` O\"Neil","b":[1,2],"c":5555555555554444,"d":"x"}`
			}
			if onResponses != "" {
				want = strings.NewReplacer("5555 5555 5555 4444", "[CARD_2]", "bob@x.example", "[EMAIL_1]", "5555555555554444", `"[CARD_2]"`).Replace(want)
			}
			for cut := range len(generated) {
				m := masker.NewSession(false)
				if _, err := m.MaskBody([]byte(`{"a":["` + testCard + `","O\"Neil"]}`)); err != nil {
					t.Fatal(err)
				}
				pieces := []string{generated[:cut], generated[cut:]}
				if cut == 0 {
					pieces = strings.Split(generated, "")
				}
				var got []byte
				for _, p := range append(pieces, "") {
					data := d.end
					if p != "" {
						data = fmt.Sprintf(d.delta, rawjson.Quote(p))
					}
					events, err := m.UnmaskEvents([]byte("data: " + data + "\n\n"))
					if err != nil {
						t.Fatal(err)
					}
					got = append(got, events...)
				}
				if text := collectText(t, got, d.member, d.end); text != want {
					t.Fatalf("%s, response action %q, cut at %d:\ngot  %s\nwant %s", d.name, onResponses, cut, text, want)
				}
			}
		}
	}
}

// The test covers built-in detectors, whose values have no end marker, and custom patterns, whose
// values may contain any character.
func TestSensitiveValuesInResponseAreMaskedEvenIfSplitAcrossStreamEvents(t *testing.T) {
	const text = "Pay 5555 5555 5555 4444 or ask bob@x.example about case E-77 blue sky, "
	for want, m := range map[string]manifest.Masking{
		"Pay [CARD_1] or ask [EMAIL_1] about case E-77 blue sky, ":              {Detectors: []string{"card", "email"}, Responses: "mask"},
		"Pay 5555 5555 5555 4444 or ask bob@x.example about case [CASE_1]sky, ": {Patterns: map[string]string{"case": `E-\d+ [a-z]+ `}, Responses: "mask"},
	} {
		for _, more := range []string{"", strings.Repeat("and so on; ", 20)} {
			for cut := range len(text) {
				pieces := []string{text[:cut], text[cut:] + more}
				if cut == 0 {
					pieces = strings.Split(text+more, "")
				}
				masks, got := newMasker(m).NewSession(false), []byte(nil)
				for _, p := range pieces {
					out, _ := masks.UnmaskEvents([]byte("data: " + fmt.Sprintf(streamFormats[0].delta, rawjson.Quote(p)) + "\n\n"))
					got = append(got, out...)
				}
				out, err := masks.UnmaskEvents([]byte("data: " + streamFormats[0].end + "\n\n"))
				if generated := collectText(t, append(got, out...), "content", streamFormats[0].end); generated != want+more || err != nil {
					t.Fatalf("cut at %d: %s (%v)", cut, generated, err)
				}
			}
		}
	}
}

func TestStreamedTextIsNotHeldBackUnlessItEndsInPartOfMaskingPlaceholder(t *testing.T) {
	m := maskerWithAllDetectors().NewSession(false)
	_, _ = m.MaskBody([]byte(`{"a":"` + testCard + `"}`))
	in := []byte("event: x\ndata: " + fmt.Sprintf(streamFormats[0].delta, `"hello [1] "`) + "\n\n")
	if out, _ := m.UnmaskEvents(in); !bytes.Equal(in, out) {
		t.Errorf("%s became %s", in, out)
	}
}

func BenchmarkFind(b *testing.B) {
	for name, unit := range map[string]string{
		"english": "The quick brown fox jumps over the lazy dog, and then it reads a long contract about nothing in particular; see section 12. ",
		"russian": "Быстрая коричневая лиса прыгает через ленивую собаку и читает длинный договор ни о чём; смотри раздел 12. ",
		"code":    "func (c *Client) Do(ctx context.Context, id int64) (*Response, error) { return c.http.Get(ctx, base+\"/v1/items/\"+strconv.Itoa(42)) }\n",
		"source":  sampleSourceCode(b),
		"values":  "Pay from 4539 1488 0343 6467 to KZ86125KZT5004100100, then write to ann.lee@bank.example or call +7 701 123 45 67. ",
	} {
		text, masker := strings.Repeat(unit, 1<<20/len(unit)), maskerWithAllDetectors()
		b.Run(name, func(b *testing.B) {
			before := cpuTime(b)
			for b.Loop() {
				masker.find(text, "")
			}
			b.ReportMetric(float64(len(text)*b.N)/1e6/(cpuTime(b)-before).Seconds(), "MB/s-of-CPU")
		})
	}
}

// sampleSourceCode returns a file of real source code.
func sampleSourceCode(b *testing.B) string {
	text, err := os.ReadFile("../call/dispatcher.go")
	if err != nil {
		b.Fatal(err)
	}
	return string(text)
}

// cpuTime returns the CPU time that the process has used, which is independent of other load on the
// machine.
func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkFindInRequest masks a 1 KB prompt with two values, and restores them in a 1 KB response.
func BenchmarkFindInRequest(b *testing.B) {
	prose, masker := strings.Repeat("The client asks about the fees of the account and the rate of the loan; see section 12. ", 11), maskerWithAllDetectors()
	body := []byte(`{"model":"m","messages":[{"role":"user","content":"Charge 4539 1488 0343 6467 and tell ann.lee@bank.example. ` + prose + `"}]}`)
	response := []byte(`{"id":"c1","object":"chat.completion","choices":[{"index":0,"message":{"role":"assistant","content":"[CARD_1] ` + prose + `"},"finish_reason":"stop"}],"usage":{"prompt_tokens":5,"completion_tokens":7}}`)
	before := cpuTime(b)
	for b.Loop() {
		m := masker.NewSession(false)
		_, _ = m.MaskBody(body) // nothing is blocked
		_, _ = m.UnmaskResponse(response)
	}
	b.ReportMetric(float64((cpuTime(b)-before).Microseconds())/float64(b.N), "µs-of-CPU/op")
}
