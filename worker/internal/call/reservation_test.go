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

func tokensPerMinute(n int64) *manifest.Limits { return &manifest.Limits{TokensPerMinute: &n} }

func TestChargeForEstimatedPromptTokensDoesNotDependOnLimits(t *testing.T) {
	image := "data:image/jpeg;base64," + base64.StdEncoding.EncodeToString([]byte("\xff\xd8\xff\xe0\x00\x10JFIF\x00"+strings.Repeat("\x93\x07\xfe", 100_000)))
	prose := strings.Repeat("It was a dark and stormy night; ", 250_000/32)
	word := "data: {\"type\":\"response.output_text.delta\",\"delta\":\"word\"}\n\n"
	for name, c := range map[string]struct {
		endpoint, prompt, event string
		low, high               int64
	}{
		"chat, image":       {"chat/completions", `"messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"` + image + `"}}]}]`, textEvent("word"), 1000, 2000},
		"chat, text":        {"chat/completions", `"messages":[{"role":"user","content":"` + prose + `"}]`, textEvent("word"), 62_000, 63_000},
		"completions, text": {"completions", `"prompt":"` + prose + `"`, textEvent("word"), 62_000, 63_000},
		"responses, image":  {"responses", `"input":[{"role":"user","content":[{"type":"input_image","image_url":"` + image + `"}]}]`, word, 1000, 2000},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			body := `{"model":"solo",` + c.prompt + `}`
			var want bulkhead.Usage
			for i, l := range []*manifest.Limits{nil, tokensPerMinute(200_000)} {
				s := newFixture(t, fixtureOptions{limits: l, main: func(w http.ResponseWriter, r *http.Request) {
					if b, _ := io.ReadAll(r.Body); strings.Contains(string(b), `"stream":true`) {
						streamEvents(c.event)(w, r)
						<-r.Context().Done()
						return
					}
					providerReplying(200, chatCompletionJSON(""))(w, r)
				}})
				if c.endpoint != "responses" {
					a := s.do(testRequest{endpoint: c.endpoint, body: body})
					if r := s.lastReceipt(1); a.status != 200 || !r.Estimated || r.Usage.Input < c.low || r.Usage.Input > c.high {
						t.Errorf("limits %v, plain: %d, receipt %s", l != nil, a.status, describeReceipt(r))
					}
				}
				before := len(s.commitReceipts())
				ctx, disconnect := context.WithCancel(t.Context())
				resp := s.startStream(ctx, testRequest{endpoint: c.endpoint, body: strings.Replace(body, "{", `{"stream":true,`, 1)})
				if resp.StatusCode != 200 {
					t.Fatalf("limits %v: status %d", l != nil, resp.StatusCode)
				}
				resp.nextEvent(t)
				disconnect()
				r := s.lastReceipt(before + 1)
				if i == 0 {
					want = r.Usage
				}
				if r.Outcome != bulkhead.Canceled || r.Usage != want || r.Usage.Input < c.low || r.Usage.Input > c.high {
					t.Errorf("limits %v: receipt %s, want %d to %d tokens of input", l != nil, describeReceipt(r), c.low, c.high)
				}
			}
		})
	}
}

func TestLongPromptIsAdmittedIfItsEstimateFitsTheLimit(t *testing.T) {
	body := `{"model":"solo","max_tokens":100,"messages":[{"role":"user","content":"` + strings.Repeat("It was a dark and stormy night; ", 250_000/32) + `"}]}`
	report := `{"prompt_tokens":62000,"completion_tokens":7,"total_tokens":62007}`
	for limit, calls := range map[int64]int{70_000: 1, 190_000: 3, 60_000: 0} {
		f := newFixture(t, fixtureOptions{limits: tokensPerMinute(limit), main: providerReplying(200, chatCompletionJSON(report))})
		for i := range calls + 1 {
			resp := f.do(testRequest{body: strings.Replace(body, "It", strconv.Itoa(i), 1)})
			fits := i < calls
			if fits != (resp.status == 200) || (!fits && !strings.Contains(resp.body, strconv.FormatInt(limit, 10))) {
				t.Errorf("limit %d, call %d: %d %s", limit, i, resp.status, resp.body)
			}
		}
	}
}

func TestHighTokenLimitDoesNotAddMaxTokensField(t *testing.T) {
	var asked requestRecorder
	f := newFixture(t, fixtureOptions{limits: tokensPerDay(5_000_000), main: asked.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON)))})
	for i, extra := range []string{``, `,"min_tokens":5000`, `,"thinking":{"type":"enabled","budget_tokens":8000}`, `,"reasoning_effort":"high"`, `,"max_tokens":32000`} {
		body := `{"model":"solo","messages":[]` + extra + `}`
		if resp := f.do(testRequest{body: body}); resp.status != 200 || resp.header.Get("X-Bulkhead-Clamped") != "" || asked.bodies[i] != strings.Replace(body, "solo", "tiny", 1) {
			t.Errorf("%s: %d %v, the provider received %s", body, resp.status, resp.header, asked.bodies[i])
		}
	}
	f.waitForReceipts(5)
}

// Providers bill unused tokens of OpenAI's "prediction" field as output, so text in that field needs a larger
// budget than the same text in a message.
func TestPredictedOutputTextIsReservedFromBudgetAsOutputTokens(t *testing.T) {
	text := strings.Repeat("word ", 2400) // 3000 tokens, priced at 1 each as input and 2 as output
	money := bulkhead.Money(4500)
	for body, status := range map[string]int{
		`{"model":"solo","max_tokens":5,"messages":[{"role":"user","content":"` + text + `"}]}`:                  200,
		`{"model":"solo","max_tokens":5,"messages":[],"prediction":{"type":"content","content":"` + text + `"}}`: 429,
	} {
		f := newFixture(t, fixtureOptions{limits: &manifest.Limits{Daily: &manifest.Window{Cost: &money}}, main: providerReplying(200, chatCompletionJSON(validUsageJSON))})
		if resp := f.do(testRequest{body: body}); resp.status != status {
			t.Errorf("%.60s: %d %s", body, resp.status, resp.body)
		}
	}
}

func TestStreamWithoutMaxTokensRunsUntilTenantsTokenLimitIsReached(t *testing.T) {
	list := []string{strings.Repeat(textEvent("word"), 6000), finishEvent}
	list = append(list, strings.Replace(usageEvent, `"completion_tokens":7,"total_tokens":12`, `"completion_tokens":6000`, 1), doneEvent)
	for limit, whole := range map[int64]bool{50_000: true, 6900: true, 5500: false} {
		f := newFixture(t, fixtureOptions{limits: tokensPerDay(limit), main: streamEvents(list...)})
		resp := f.do(testRequest{body: strings.Replace(streamBody, `"max_tokens":50,`, "", 1)})
		r := f.lastReceipt(1)
		if strings.HasSuffix(resp.body, doneEvent) != whole || r.Usage.Total() > limit || r.Usage.OutputTokens() < min(6000, limit-1000) {
			t.Errorf("limit %d: client got %d bytes, code %q, receipt %s", limit, len(resp.body), resp.errorCode(), describeReceipt(r))
		}
	}
}

// A model with a small context window rejects the max_tokens that the worker adds. The second request
// must contain the whole prompt, however long it is.
func TestRequestIsResentIfProviderRejectsInjectedMaxTokens(t *testing.T) {
	for _, status := range []int{400, 200} { // some servers send errors with 200
		var asked requestRecorder
		f := newFixture(t, fixtureOptions{limits: tokensPerDay(35_000), main: asked.wrap(func(w http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "max_tokens") {
				providerReplying(status, `{"error":{"message":"max_tokens is too large","type":"invalid_request_error","code":400}}`)(w, r)
				return
			}
			providerReplying(200, chatCompletionJSON(validUsageJSON))(w, r)
		})})
		resp := f.do(testRequest{body: withLongPrompt(`{"model":"solo","messages":[{"role":"user","content":"hi"}]}`, 100_000)})
		if r := f.lastReceipt(1); resp.status != 200 || asked.count() != 2 || r.Usage.Total() != 12 || r.Clamped != 0 {
			t.Fatalf("%d %s, the provider was called %d times, receipt %s", resp.status, resp.body, asked.count(), describeReceipt(r))
		}
		if n := len(asked.bodies[1]); n < 100_000 {
			t.Errorf("status %d: the second try has %d bytes", status, n)
		}
	}
}

// Whichever output limit fields the client sends, none that reaches the provider exceeds the remaining
// tokens, and at least one is a standard field of the endpoint.
func TestNoMaxTokensFieldSentToProviderExceedsTenantsRemainingTokens(t *testing.T) {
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
			var asked requestRecorder
			f := newFixture(t, fixtureOptions{limits: tokensPerDay(limit), main: asked.wrap(providerReplying(400, `{}`))})
			random := rand.New(rand.NewPCG(1, 2))
			for i := range countForTestMode(40, 150) {
				request, stream := map[string]any{"model": "solo"}, random.IntN(2) == 0
				request["stream"] = stream
				for range random.IntN(5) {
					setJSONPath(request, spellings[random.IntN(len(spellings))], values[random.IntN(len(values))])
				}
				body, err := json.Marshal(request)
				if err != nil {
					t.Fatal(err)
				}
				before := asked.count()
				resp := f.do(testRequest{endpoint: endpoint, body: string(body)})
				if asked.count() == before {
					if resp.status != 429 {
						t.Errorf("%s: %d %s", body, resp.status, resp.body)
					}
					continue
				}
				var got map[string]any
				for _, sent := range slices.Backward(asked.bodies[before:]) {
					got = nil
					if err := json.Unmarshal([]byte(sent), &got); err != nil {
						t.Fatal(err)
					}
					if high := highestNumberInJSON(got); high > limit {
						t.Errorf("request %d, %s: the provider received a request for %s", i, body, sent)
					}
				}
				bounded := false
				for _, name := range known {
					bounded = bounded || got[name] != nil
				}
				if !bounded {
					t.Errorf("request %d, %s: no output limit in %s", i, body, asked.bodies[before])
				}
			}
		})
	}
}

// setJSONPath sets the value at a dotted path of one or two field names.
func setJSONPath(object map[string]any, path string, value int) {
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

// highestNumberInJSON returns the highest number in a JSON value.
func highestNumberInJSON(v any) (n float64) {
	switch v := v.(type) {
	case float64:
		return v
	case map[string]any:
		for _, inner := range v {
			n = max(n, highestNumberInJSON(inner))
		}
	case string, bool, nil:
	default:
		panic(fmt.Sprintf("unexpected %T", v))
	}
	return n
}

// The gateway reserves quota only for max_tokens, so a server that obeys a different output limit field must not
// get a higher value there.
func TestProviderSpecificOutputLimitsAreCappedAtMaxTokens(t *testing.T) {
	for _, other := range []string{`"n_predict":400000`, `"n_predict":-1`, `"options":{"num_predict":9000}`} {
		var asked requestRecorder
		f := newFixture(t, fixtureOptions{limits: tokensPerDay(100_000), main: asked.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON)))})
		resp := f.do(testRequest{body: `{"model":"solo","max_tokens":5,` + other + `}`})
		var got map[string]any
		if resp.status != 200 || json.Unmarshal([]byte(asked.bodies[0]), &got) != nil || highestNumberInJSON(got) != 5 || strings.Contains(asked.bodies[0], "-1") {
			t.Errorf("%s: %d, the provider got %s", other, resp.status, asked.bodies)
		}
	}
}
