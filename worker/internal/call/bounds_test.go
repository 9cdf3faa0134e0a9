package call_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func tokensAMinute(n int64) *manifest.Limits { return &manifest.Limits{TokensPerMinute: &n} }

// TestSameCostWithAndWithoutLimits: a prompt whose tokens the provider does not tell
// passes a usual limit, and costs the same with it and without, whatever it holds.
func TestSameCostWithAndWithoutLimits(t *testing.T) {
	picture := "data:image/jpeg;base64," + base64.StdEncoding.EncodeToString([]byte("\xff\xd8\xff\xe0\x00\x10JFIF\x00"+strings.Repeat("\x93\x07\xfe", 100_000)))
	prose := strings.Repeat("It was a dark and stormy night; ", 250_000/32)
	word := "data: {\"type\":\"response.output_text.delta\",\"delta\":\"word\"}\n\n"
	for name, c := range map[string]struct {
		endpoint, prompt, event string
		low, high               int64
	}{
		"chat, picture":      {"chat/completions", `"messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"` + picture + `"}}]}]`, piece("word"), 1000, 2000},
		"chat, text":         {"chat/completions", `"messages":[{"role":"user","content":"` + prose + `"}]`, piece("word"), 62_000, 63_000},
		"completions, text":  {"completions", `"prompt":"` + prose + `"`, piece("word"), 62_000, 63_000},
		"responses, picture": {"responses", `"input":[{"role":"user","content":[{"type":"input_image","image_url":"` + picture + `"}]}]`, word, 1000, 2000},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			body := `{"model":"solo",` + c.prompt + `}`
			var want bulkhead.Usage
			for i, l := range []*manifest.Limits{nil, tokensAMinute(200_000)} {
				s := newShop(t, setup{limits: l, main: func(w http.ResponseWriter, r *http.Request) {
					if b, _ := io.ReadAll(r.Body); strings.Contains(string(b), `"stream":true`) {
						events(c.event)(w, r)
						<-r.Context().Done()
						return
					}
					reply(200, completion(""))(w, r)
				}})
				if c.endpoint != "responses" {
					a := s.do(ask{endpoint: c.endpoint, body: body})
					if r := s.last(1); a.status != 200 || !r.Estimated || r.Usage.Input < c.low || r.Usage.Input > c.high {
						t.Errorf("limits %v, plain: %d, receipt %s", l != nil, a.status, describe(r))
					}
				}
				before := len(s.receipts())
				ctx, leave := context.WithCancel(t.Context())
				resp := s.start(ctx, ask{endpoint: c.endpoint, body: strings.Replace(body, "{", `{"stream":true,`, 1)})
				if resp.StatusCode != 200 {
					t.Fatalf("limits %v: status %d", l != nil, resp.StatusCode)
				}
				resp.event(t)
				leave()
				r := s.last(before + 1)
				if i == 0 {
					want = r.Usage
				}
				if r.Outcome != bulkhead.Canceled || r.Usage != want || r.Usage.Input < c.low || r.Usage.Input > c.high {
					t.Errorf("limits %v: receipt %s, want %d to %d tokens of input", l != nil, describe(r), c.low, c.high)
				}
			}
		})
	}
}

// TestLongPromptPasses: a prompt that fits into a limit passes, though nobody knows yet
// that it does.
func TestLongPromptPasses(t *testing.T) {
	body := `{"model":"solo","max_tokens":100,"messages":[{"role":"user","content":"` + strings.Repeat("It was a dark and stormy night; ", 250_000/32) + `"}]}`
	report := `{"prompt_tokens":62000,"completion_tokens":7,"total_tokens":62007}`
	for limit, calls := range map[int64]int{70_000: 1, 190_000: 3, 60_000: 0} {
		s := newShop(t, setup{limits: tokensAMinute(limit), main: reply(200, completion(report))})
		for i := range calls + 1 {
			a := s.do(ask{body: strings.Replace(body, "It", strconv.Itoa(i), 1)})
			if passes := i < calls; passes != (a.status == 200) || !passes && !strings.Contains(a.body, strconv.FormatInt(limit, 10)) {
				t.Errorf("limit %d, call %d: %d %s", limit, i, a.status, a.body)
			}
		}
	}
}

// TestNoCeilingThatNobodyAskedFor: as long as the limits leave more than a model
// generates, the provider is asked for what the client asked.
func TestNoCeilingThatNobodyAskedFor(t *testing.T) {
	var asked seen
	s := newShop(t, setup{limits: tokensADay(5_000_000), main: asked.then(reply(200, completion(goodUsage)))})
	for i, extra := range []string{``, `,"min_tokens":5000`, `,"thinking":{"type":"enabled","budget_tokens":8000}`, `,"reasoning_effort":"high"`, `,"max_tokens":32000`} {
		body := `{"model":"solo","messages":[]` + extra + `}`
		if a := s.do(ask{body: body}); a.status != 200 || a.header.Get("X-Bulkhead-Clamped") != "" || asked.bodies[i] != strings.Replace(body, "solo", "tiny", 1) {
			t.Errorf("%s: %d %v, the provider was asked %s", body, a.status, a.header, asked.bodies[i])
		}
	}
	s.ended(5)
}

// TestPredictionCountsAsOutput: a predicted answer costs as much as output if it is
// wrong, so it needs more money than the same text in a message.
func TestPredictionCountsAsOutput(t *testing.T) {
	text := strings.Repeat("word ", 2400) // 3000 tokens, at 1 as input and 2 as output
	money := bulkhead.Money(4500)
	for body, status := range map[string]int{
		`{"model":"solo","max_tokens":5,"messages":[{"role":"user","content":"` + text + `"}]}`:                  200,
		`{"model":"solo","max_tokens":5,"messages":[],"prediction":{"type":"content","content":"` + text + `"}}`: 429,
	} {
		s := newShop(t, setup{limits: &manifest.Limits{Daily: &manifest.Window{Cost: &money}}, main: reply(200, completion(goodUsage))})
		if a := s.do(ask{body: body}); a.status != status {
			t.Errorf("%.60s: %d %s", body, a.status, a.body)
		}
	}
}

// TestStreamsExtend: a stream without a ceiling gets as long as its limits leave room,
// and not a token longer.
func TestStreamsExtend(t *testing.T) {
	list := []string{strings.Repeat(piece("word"), 6000), finish}
	list = append(list, strings.Replace(usage, `"completion_tokens":7,"total_tokens":12`, `"completion_tokens":6000`, 1), done)
	for limit, whole := range map[int64]bool{50_000: true, 6900: true, 5500: false} {
		s := newShop(t, setup{limits: tokensADay(limit), main: events(list...)})
		a := s.do(ask{body: strings.Replace(streamed, `"max_tokens":50,`, "", 1)})
		r := s.last(1)
		if strings.HasSuffix(a.body, done) != whole || r.Usage.Total() > limit || r.Usage.OutputTokens() < min(6000, limit-1000) {
			t.Errorf("limit %d: client got %d bytes, code %q, receipt %s", limit, len(a.body), a.code(), describe(r))
		}
	}
}

// TestRefusedCeiling: where the provider refuses the gateway's own ceiling, as a model
// with a short context does, the client does not notice. The second try has the whole
// prompt, however long it is.
func TestRefusedCeiling(t *testing.T) {
	for _, status := range []int{400, 200} { // some servers send errors with 200
		var asked seen
		s := newShop(t, setup{limits: tokensADay(35_000), main: asked.then(func(w http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "max_tokens") {
				reply(status, `{"error":{"message":"max_tokens is too large","type":"invalid_request_error","code":400}}`)(w, r)
				return
			}
			reply(200, completion(goodUsage))(w, r)
		})})
		a := s.do(ask{body: long(`{"model":"solo","messages":[{"role":"user","content":"hi"}]}`, 100_000)})
		if r := s.last(1); a.status != 200 || asked.count() != 2 || r.Usage.Total() != 12 || r.Clamped != 0 {
			t.Fatalf("%d %s, the provider was asked %d times, receipt %s", a.status, a.body, asked.count(), describe(r))
		}
		if n := len(asked.bodies[1]); n < 100_000 {
			t.Errorf("status %d: the second try has %d bytes", status, n)
		}
	}
}

// TestNoSpellingPassesTheBound: whatever ceilings a request names, the provider gets none
// that is higher than what the limit leaves, and at least one that it knows.
func TestNoSpellingPassesTheBound(t *testing.T) {
	const limit = 3000
	spellings := []string{
		"max_tokens", "max_completion_tokens", "max_output_tokens", "n_predict", "num_predict", "max_new_tokens",
		"options.num_predict", "options.max_tokens", "extra_body.max_tokens", "min_tokens", "thinking_budget",
		"thinking.budget_tokens", "reasoning.max_tokens",
	}
	values := []int{1, 20, 900, 2999, 400_000, 1<<31 - 1}
	official := map[string][]string{"chat/completions": {"max_tokens", "max_completion_tokens"}, "completions": {"max_tokens"}, "responses": {"max_output_tokens"}}
	for endpoint, known := range official {
		t.Run(endpoint, func(t *testing.T) {
			t.Parallel()
			var asked seen
			s := newShop(t, setup{limits: tokensADay(limit), main: asked.then(reply(400, `{}`))})
			random := rand.New(rand.NewPCG(1, 2))
			for i := range 150 {
				request, stream := map[string]any{"model": "solo"}, random.IntN(2) == 0
				request["stream"] = stream
				for range random.IntN(5) {
					set(request, spellings[random.IntN(len(spellings))], values[random.IntN(len(values))])
				}
				body, err := json.Marshal(request)
				if err != nil {
					t.Fatal(err)
				}
				before := asked.count()
				a := s.do(ask{endpoint: endpoint, body: string(body)})
				if asked.count() == before {
					if a.status != 429 {
						t.Errorf("%s: %d %s", body, a.status, a.body)
					}
					continue
				}
				var got map[string]any
				for _, sent := range slices.Backward(asked.bodies[before:]) {
					got = nil
					if err := json.Unmarshal([]byte(sent), &got); err != nil {
						t.Fatal(err)
					}
					if high := highest(got); high > limit {
						t.Errorf("request %d, %s: the provider was asked for %s", i, body, sent)
					}
				}
				bounded := false
				for _, name := range known {
					bounded = bounded || got[name] != nil
				}
				if !bounded {
					t.Errorf("request %d, %s: no ceiling in %s", i, body, asked.bodies[before])
				}
			}
		})
	}
}

// set puts a value at a path of at most two names.
func set(object map[string]any, path string, value int) {
	outer, inner, nested := strings.Cut(path, ".")
	if !nested {
		object[outer] = value
		return
	}
	if object[outer] == nil {
		object[outer] = map[string]any{}
	}
	object[outer].(map[string]any)[inner] = value
}

// highest returns the highest number in a JSON value.
func highest(v any) (n float64) {
	switch v := v.(type) {
	case float64:
		return v
	case map[string]any:
		for _, inner := range v {
			n = max(n, highest(inner))
		}
	case string, bool, nil:
	default:
		panic(fmt.Sprintf("unexpected %T", v))
	}
	return n
}

// TestOwnCeilingBoundsAll: under a limit only the ceiling of the endpoint's API is reserved, so
// a server that obeys another field gets no higher one there.
func TestOwnCeilingBoundsAll(t *testing.T) {
	for _, other := range []string{`"n_predict":400000`, `"n_predict":-1`, `"options":{"num_predict":9000}`} {
		var asked seen
		s := newShop(t, setup{limits: tokensADay(100_000), main: asked.then(reply(200, completion(goodUsage)))})
		a := s.do(ask{body: `{"model":"solo","max_tokens":5,` + other + `}`})
		var got map[string]any
		if a.status != 200 || json.Unmarshal([]byte(asked.bodies[0]), &got) != nil || highest(got) != 5 || strings.Contains(asked.bodies[0], "-1") {
			t.Errorf("%s: %d, the provider got %s", other, a.status, asked.bodies)
		}
	}
}
