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

func masking(m manifest.Masking) *Masker { return New([]Rule{{ID: "house", Masking: &m}}) }

const card1, mail = "4539148803436467", "ann@bank.example"

// TestBody: a value is masked wherever JSON can hold it, and the rest of the body keeps its bytes.
func TestBody(t *testing.T) {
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
		m := all().NewSession(false)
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

// TestPlaces: a value is found wherever programs put it on the way to a model.
func TestPlaces(t *testing.T) {
	file := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	long := strings.Repeat("pay "+card1+" now ", 20)
	for name, text := range map[string]string{
		"arguments with a member data":         `{"data":"` + card1 + `"}`,
		"list of cards that looks like a file": strings.Repeat(card1+"/", 16),
		"JSON behind a space":                  ` {"n":"4539\u0031488034364\u00367 ann\u0040bank.example"}`,
		"JSON amid text":                       `see {"n":"4539\u00a01488\u00a00343\u00a06467"}`,
		"float of a table":                     `{"n":4539148803436467.0}`,
		"name of a file":                       "scan_" + card1 + "_front.png",
		"card with its end and code":           card1 + " 12/27 123",
		"card with a year":                     card1 + " 2027",
		"file in Cyrillic":                     "data:text/csv;base64," + file("aбв "+long),
		"file of JSON":                         "data:application/json;base64," + file(`{"n":"4539148803436\u003467"}`),
	} {
		for _, body := range []string{`{"a":` + rawjson.Quote(text) + `}`, `{"a":{"data":` + rawjson.Quote(text) + `}}`} {
			m := all().NewSession(false)
			if got, err := m.MaskBody([]byte(body)); err != nil || !strings.HasPrefix(m.Counts(), "card:") || strings.Contains(string(got), card1) {
				t.Errorf("%s: %q found in %s, which became %s (%v)", name, m.Counts(), body, got, err)
			}
		}
	}
	if hits := all().find("account 40817810099910004312", ""); len(hits) > 0 { // the longest number that is read
		t.Error(hits)
	}
	picture := `{"a":{"data":"` + file("\x89PNG\r\n"+long) + `"}}`
	if got, _ := all().NewSession(false).MaskBody([]byte(picture)); string(got) != picture {
		t.Errorf("a picture became %s", got)
	}
	wrapped := file(long)
	wrapped = wrapped[:76] + "\n" + wrapped[76:]
	m := all().NewSession(false)
	if _, _ = m.MaskBody([]byte(`{"file_data":` + rawjson.Quote(wrapped) + `}`)); m.Counts() != "card:20" {
		t.Errorf("%q found in a file with lines", m.Counts())
	}
}

// TestForm: the fields of a form and the names of its files are masked; it stays a form with the same files.
func TestForm(t *testing.T) {
	form := func(name, prompt string) string {
		return "--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"" + name + ".wav\"\r\nContent-Type: audio/wav\r\n\r\nRIFF\r\n" +
			"--b\r\nContent-Disposition: form-data; name=\"prompt\"\r\n\r\n" + prompt + "\r\n--b--\r\n"
	}
	got, err := all().NewSession(false).MaskForm([]byte(form(card1, "call "+mail)), "multipart/form-data; boundary=b")
	if want := form("[CARD_1]", "call [EMAIL_1]"); err != nil || string(got) != want {
		t.Errorf("%s (%v)", got, err)
	}
}

// TestMasksOfEarlierTurns: where the text has masks already, new ones are none of them.
func TestMasksOfEarlierTurns(t *testing.T) {
	for _, continues := range []bool{true, false} {
		m := all().NewSession(continues)
		got, _ := m.MaskBody([]byte(`{"a":"[CARD_1]","b":"` + card1 + `"}`))
		if strings.Count(string(got), "[CARD_1]") != 1 || strings.Contains(string(got), card1) {
			t.Errorf("%s", got)
		}
		var all strings.Builder
		for n := range 10_000 {
			fmt.Fprintf(&all, "_%d]", 1000*n+1)
		}
		if many := masking(manifest.Masking{Detectors: []string{"card"}}).NewSession(false); continues {
			if _, _ = many.MaskBody([]byte(all.String())); many.before == 10_000_000 {
				t.Error("a prompt with many masks is searched for each of them")
			}
		}
		if back, _ := m.UnmaskResponse([]byte(`{"a":"[CARD_1]"}`)); string(back) != `{"a":"[CARD_1]"}` {
			t.Errorf("the mask of an earlier request became %s", back)
		}
	}
}

// TestActions: the actions of all policies hold, and an error names the policy and not the value.
func TestActions(t *testing.T) {
	body := []byte(`{"a":"` + card1 + ` ` + mail + ` Falcon E-77"}`)
	rule := func(id, action string, what ...string) Rule {
		return Rule{id, &manifest.Masking{Detectors: what, Action: action}}
	}
	for _, c := range []struct {
		rules     []Rule
		want      string
		own, fail bool
		counts    string
	}{
		{[]Rule{rule("a", "flag", "card")}, string(body), false, false, "card:1"},
		{[]Rule{rule("a", "", "card"), rule("t/b", "flag", "card", "email")}, `{"a":"[CARD_1] ` + mail + ` Falcon E-77"}`, false, false, "card:1 email:1"},
		{[]Rule{rule("a", "mask", "card"), rule("t/b", "route", "card")}, `{"a":"[CARD_1] ` + mail + ` Falcon E-77"}`, true, false, "card:1"},
		{[]Rule{rule("a", "mask", "card"), rule("t/b", "block", "email")}, "", false, true, "card:1 email:1"},
		{[]Rule{{"a", &manifest.Masking{Words: []string{"falcon"}, Patterns: map[string]string{"staff": `E-\d+`}}}}, `{"a":"` + card1 + ` ` + mail + ` [WORD_1] [STAFF_1]"}`, false, false, "staff:1 word:1"},
		// A team's own rule hides nothing from the platform's.
		{[]Rule{rule("a", "", "card"), {"t/b", &manifest.Masking{Patterns: map[string]string{"all": `.+`}, Action: "flag"}}}, `{"a":"[CARD_1] ` + mail + ` Falcon E-77"}`, false, false, "all:2 card:1"},
		{[]Rule{{"a", &manifest.Masking{Words: []string{card1 + " " + mail}}}, rule("t/b", "block", "email")}, "", false, true, "email:1 word:1"},
		{[]Rule{rule("a", "", "email"), {"t/b", &manifest.Masking{Patterns: map[string]string{"end": `\S+ F`}, Responses: "flag"}}}, `{"a":"` + card1 + ` [END_1]alcon E-77"}`, false, false, "email:1 end:1"},
	} {
		m := New(c.rules).NewSession(false)
		got, err := m.MaskBody(body)
		if (err != nil) != c.fail || !c.fail && string(got) != c.want || m.RequiresOwnProvider() != c.own || m.Counts() != c.counts {
			t.Errorf("%v: %s, %v, own %v, %s", c.rules, got, err, m.RequiresOwnProvider(), m.Counts())
		}
		if c.fail && (!strings.Contains(err.Error(), "t/b") || strings.Contains(err.Error(), mail)) {
			t.Errorf("the error is %v", err)
		}
	}
}

// dialects are events of each API that carry a piece of text, then those that end it. %s is the
// text as a JSON string.
var dialects = []struct{ name, delta, end, member string }{
	{"chat", `{"choices":[{"index":0,"delta":{"content":%s},"finish_reason":null}]}`, `{"choices":[{"index":0,"delta":{},"finish_reason":"stop"}]}`, "content"},
	{"chat, second choice", `{"choices":[{"finish_reason":null,"index":1,"delta":{"content":%s}}]}`, `[DONE]`, "content"},
	{"completions", `{"choices":[{"index":0,"text":%s}]}`, `[DONE]`, "text"},
	{"tool call", `{"choices":[{"index":0,"delta":{"tool_calls":[{"index":0,"function":{"arguments":%s}}]}}]}`, `{"choices":[{"index":0,"delta":{},"finish_reason":"tool_calls"}]}`, "arguments"},
	{"messages", `{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":%s}}`, `{"type":"content_block_stop","index":0}`, "text"},
	{"messages, tool", `{"type":"content_block_delta","index":0,"delta":{"type":"input_json_delta","partial_json":%s}}`, `{"type":"content_block_stop","index":0}`, "partial_json"},
	{"responses", `{"type":"response.output_text.delta","output_index":0,"content_index":0,"delta":%s}`, `{"type":"response.output_text.done","text":"x"}`, "delta"},
	{"responses, tool", `{"type":"response.function_call_arguments.delta","output_index":0,"delta":%s}`, `{"type":"response.function_call_arguments.done"}`, "delta"},
}

// heard is the text that a client puts together from events, before the one that ends it.
func heard(t *testing.T, events []byte, member, end string) string {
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
			t.Fatalf("%q is no JSON", e.Data)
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

// TestEvents cuts an answer at every place, and in single bytes: masks become values again, what is
// no mask stays, new values are masked, and arguments of tools stay JSON.
func TestEvents(t *testing.T) {
	for _, looks := range []string{"", "mask"} {
		g := masking(manifest.Masking{Detectors: manifest.Detectors(), Words: []string{`O"Neil`}, Responses: looks})
		for _, d := range dialects {
			said, want := `Use [CARD_1], not [x] or [CARD_2; [WORD_1] has 5555 5555 5555 4444 and bob@x.example.`, `Use `+card1+`, not [x] or [CARD_2; O"Neil has 5555 5555 5555 4444 and bob@x.example.`
			if strings.Contains(d.name, "tool") {
				said, want = `{"a":"[CARD_1] [WORD_1]","b":[1,2],"c":5555555555554444,"d":"x"}`, `{"a":"`+card1+` O\"Neil","b":[1,2],"c":5555555555554444,"d":"x"}`
			}
			if looks != "" {
				want = strings.NewReplacer("5555 5555 5555 4444", "[CARD_2]", "bob@x.example", "[EMAIL_1]", "5555555555554444", `"[CARD_2]"`).Replace(want)
			}
			for cut := range len(said) {
				m := g.NewSession(false)
				if _, err := m.MaskBody([]byte(`{"a":["` + card1 + `","O\"Neil"]}`)); err != nil {
					t.Fatal(err)
				}
				pieces := []string{said[:cut], said[cut:]}
				if cut == 0 {
					pieces = strings.Split(said, "")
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
				if text := heard(t, got, d.member, d.end); text != want {
					t.Fatalf("%s, answers %q, cut at %d:\ngot  %s\nwant %s", d.name, looks, cut, text, want)
				}
			}
		}
	}
}

// TestCutValues: new values in an answer are masked wherever its events cut them, with detectors alone,
// whose values have no end of their own, and with patterns, whose values may hold anything.
func TestCutValues(t *testing.T) {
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
				masks, got := masking(m).NewSession(false), []byte(nil)
				for _, p := range pieces {
					out, _ := masks.UnmaskEvents([]byte("data: " + fmt.Sprintf(dialects[0].delta, rawjson.Quote(p)) + "\n\n"))
					got = append(got, out...)
				}
				out, err := masks.UnmaskEvents([]byte("data: " + dialects[0].end + "\n\n"))
				if said := heard(t, append(got, out...), "content", dialects[0].end); said != want+more || err != nil {
					t.Fatalf("cut at %d: %s (%v)", cut, said, err)
				}
			}
		}
	}
}

// TestHeldBack: text without a beginning of a mask passes at once.
func TestHeldBack(t *testing.T) {
	m := all().NewSession(false)
	_, _ = m.MaskBody([]byte(`{"a":"` + card1 + `"}`))
	in := []byte("event: x\ndata: " + fmt.Sprintf(dialects[0].delta, `"hello [1] "`) + "\n\n")
	if out, _ := m.UnmaskEvents(in); !bytes.Equal(in, out) {
		t.Errorf("%s became %s", in, out)
	}
}

func BenchmarkFind(b *testing.B) {
	for name, unit := range map[string]string{
		"english": "The quick brown fox jumps over the lazy dog, and then it reads a long contract about nothing in particular; see section 12. ",
		"russian": "Быстрая коричневая лиса прыгает через ленивую собаку и читает длинный договор ни о чём; смотри раздел 12. ",
		"code":    "func (c *Client) Do(ctx context.Context, id int64) (*Response, error) { return c.http.Get(ctx, base+\"/v1/items/\"+strconv.Itoa(42)) }\n",
		"source":  source(b),
		"values":  "Pay from 4539 1488 0343 6467 to KZ86125KZT5004100100, then write to ann.lee@bank.example or call +7 701 123 45 67. ",
	} {
		text, g := strings.Repeat(unit, 1<<20/len(unit)), all()
		b.Run(name, func(b *testing.B) {
			before := cpu(b)
			for b.Loop() {
				g.find(text, "")
			}
			b.ReportMetric(float64(len(text)*b.N)/1e6/(cpu(b)-before).Seconds(), "MB/s-of-CPU")
		})
	}
}

// source returns a file of real code.
func source(b *testing.B) string {
	text, err := os.ReadFile("../call/run.go")
	if err != nil {
		b.Fatal(err)
	}
	return string(text)
}

// cpu returns the processor time that the process has used: other work on the machine does not count.
func cpu(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkFindInRequest masks a prompt of 1 KB with two values, and looks for the masks in an answer of 1 KB.
func BenchmarkFindInRequest(b *testing.B) {
	prose, g := strings.Repeat("The client asks about the fees of the account and the rate of the loan; see section 12. ", 11), all()
	body := []byte(`{"model":"m","messages":[{"role":"user","content":"Charge 4539 1488 0343 6467 and tell ann.lee@bank.example. ` + prose + `"}]}`)
	answer := []byte(`{"id":"c1","object":"chat.completion","choices":[{"index":0,"message":{"role":"assistant","content":"[CARD_1] ` + prose + `"},"finish_reason":"stop"}],"usage":{"prompt_tokens":5,"completion_tokens":7}}`)
	before := cpu(b)
	for b.Loop() {
		m := g.NewSession(false)
		_, _ = m.MaskBody(body) // nothing is blocked
		_, _ = m.UnmaskResponse(answer)
	}
	b.ReportMetric(float64((cpu(b)-before).Microseconds())/float64(b.N), "µs-of-CPU/op")
}
