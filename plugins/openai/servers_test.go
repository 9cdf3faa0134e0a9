package openai

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// recordedUsage holds the usage-bearing part of real servers' responses: the last data event of a
// stream, or a whole body.
var recordedUsage = []struct {
	name, source string
	response     string
	want         bulkhead.Usage
}{
	{"OpenAI", "openai/openai-node issue 1346",
		`{"choices":[],"usage":{"completion_tokens":16,"completion_tokens_details":{"accepted_prediction_tokens":0,"audio_tokens":0,"reasoning_tokens":0,"rejected_prediction_tokens":0},"prompt_tokens":2009,"prompt_tokens_details":{"audio_tokens":0,"cached_tokens":0},"total_tokens":2025}}`,
		bulkhead.Usage{Input: 2009, Output: 16}},
	{"Azure", "learn.microsoft.com/azure/ai-foundry/openai/how-to/prompt-caching",
		`{"choices":[],"prompt_filter_results":[],"usage":{"completion_tokens":1518,"prompt_tokens":1566,"total_tokens":3084,"completion_tokens_details":{"audio_tokens":null,"reasoning_tokens":576},"prompt_tokens_details":{"audio_tokens":null,"cached_tokens":1408}}}`,
		bulkhead.Usage{Input: 158, CacheRead: 1408, Output: 942, Reasoning: 576}},
	{"DeepSeek", "docs.rs/crate/deepseek-sdk, chat/response.rs",
		`{"choices":[],"usage":{"prompt_tokens":10000,"completion_tokens":10,"total_tokens":10010,"prompt_tokens_details":{"cached_tokens":9000},"prompt_cache_hit_tokens":9000,"prompt_cache_miss_tokens":1000}}`,
		bulkhead.Usage{Input: 1000, CacheRead: 9000, Output: 10}},
	{"Moonshot", "earendil-works/pi issue 2017, promptfoo/promptfoo PR 10132",
		`{"choices":[{"index":0,"delta":{},"finish_reason":"stop","usage":{"prompt_tokens":2989,"completion_tokens":211,"total_tokens":3200,"cached_tokens":1792}}],"system_fingerprint":"fpv0_ca1d2527"}`,
		bulkhead.Usage{Input: 1197, CacheRead: 1792, Output: 211}},
	{"Groq", "vercel/ai issue 1651",
		`{"choices":[{"index":0,"delta":{},"logprobs":null,"finish_reason":"stop"}],"x_groq":{"id":"req_01hy8ppkajfqk987jv2vx88m9r","usage":{"queue_time":0.07535312,"prompt_tokens":23,"prompt_time":0.006,"completion_tokens":19,"completion_time":0.022,"total_tokens":42,"total_time":0.027999999999999997}}}`,
		bulkhead.Usage{Input: 23, Output: 19}},
	{"vLLM", "docs.coreweave.com, deploy the Red Hat AI Inference Stack",
		`{"choices":[],"service_tier":null,"usage":{"prompt_tokens":71,"total_tokens":119,"completion_tokens":48,"prompt_tokens_details":null},"prompt_logprobs":null,"kv_transfer_params":null}`,
		bulkhead.Usage{Input: 71, Output: 48}},
	{"SGLang", "sgl-project/sglang PR 17156",
		`{"choices":[],"usage":{"prompt_tokens":29,"total_tokens":134,"completion_tokens":105,"prompt_tokens_details":null,"reasoning_tokens":100}}`,
		bulkhead.Usage{Input: 29, Output: 5, Reasoning: 100}},
	{"llama.cpp", "ggml-org/llama.cpp, tools/server/README.md",
		`{"choices":[],"usage":{"completion_tokens":254,"prompt_tokens":27,"total_tokens":281,"prompt_tokens_details":{"cached_tokens":1}},"timings":{"cache_n":1,"prompt_n":26,"prompt_ms":416.963,"prompt_per_second":62.35565265982832,"predicted_n":254,"predicted_ms":4323.044}}`,
		bulkhead.Usage{Input: 26, CacheRead: 1, Output: 254}},
	{"llama.cpp, nobody asked for usage", "ggml-org/llama.cpp, tools/server/README.md",
		`{"choices":[{"finish_reason":"stop","index":0,"delta":{}}],"system_fingerprint":"b6925-cd5e3b575","timings":{"cache_n":89,"prompt_n":58,"prompt_ms":23.467,"predicted_n":2188,"predicted_ms":13095.01}}`,
		bulkhead.Usage{Input: 58, CacheRead: 89, Output: 2188}},
	{"Ollama", "ollama/ollama, docs/api/openai-compatibility",
		`{"choices":[],"system_fingerprint":"fp_ollama","usage":{"prompt_tokens":288,"completion_tokens":13,"total_tokens":301}}`,
		bulkhead.Usage{Input: 288, Output: 13}},
	{"Open WebUI before Ollama", "a live response in a public plugin; open-webui/open-webui, utils/response.py",
		`{"choices":[{"index":0,"logprobs":null,"finish_reason":"stop","delta":{}}],"usage":{"response_token/s":8.21,"prompt_token/s":880.33,"total_duration":36922045757,"load_duration":160576369,"prompt_eval_count":104,"prompt_tokens":104,"prompt_eval_duration":118137228,"eval_count":300,"completion_tokens":300,"eval_duration":36552831904,"approximate_total":"0h0m36s","total_tokens":404,"completion_tokens_details":{"reasoning_tokens":0}}}`,
		bulkhead.Usage{Input: 104, Output: 300}},
	{"Ollama's own names", "ollama/ollama, docs/api.md",
		`{"choices":[],"usage":{"total_duration":36922045757,"prompt_eval_count":104,"eval_count":300}}`,
		bulkhead.Usage{Input: 104, Output: 300}},
	{"Together", "mlflow/mlflow PR 11557",
		`{"choices":[{"index":0,"text":"\":","logprobs":null,"finish_reason":"length","delta":{"token_id":1264,"content":"\":"}}],"usage":{"prompt_tokens":17,"completion_tokens":200,"total_tokens":217}}`,
		bulkhead.Usage{Input: 17, Output: 200}},
	{"Fireworks", "langchain-ai/langchain PR 36977",
		`{"choices":[],"usage":{"prompt_tokens":1204,"total_tokens":1236,"completion_tokens":32,"prompt_tokens_details":{"cached_tokens":1152}}}`,
		bulkhead.Usage{Input: 52, CacheRead: 1152, Output: 32}},
	{"Mistral", "symfony/ai PR 2343",
		`{"choices":[],"usage":{"prompt_tokens":801,"completion_tokens":2,"total_tokens":803,"prompt_tokens_details":{"cached_tokens":768},"num_cached_tokens":768}}`,
		bulkhead.Usage{Input: 33, CacheRead: 768, Output: 2}},
	{"Mistral, audio", "a live response of Voxtral in a public test",
		`{"choices":[],"usage":{"prompt_audio_seconds":0,"prompt_tokens":6,"completion_tokens":2,"total_tokens":383,"prompt_tokens_details":{"cached_tokens":0,"audio_tokens":375}}}`,
		bulkhead.Usage{Input: 6, AudioInput: 375, Output: 2}},
	{"OpenRouter", "openrouter.ai/docs/use-cases/usage-accounting",
		`{"choices":[],"usage":{"completion_tokens":2,"completion_tokens_details":{"reasoning_tokens":0},"cost":0.95,"cost_details":{"upstream_inference_cost":19},"prompt_tokens":194,"prompt_tokens_details":{"cached_tokens":0,"cache_write_tokens":100,"audio_tokens":0},"total_tokens":196}}`,
		bulkhead.Usage{Input: 94, CacheWrite: 100, Output: 2}},
	{"xAI", "docs.x.ai, chat completions",
		`{"choices":[],"usage":{"prompt_tokens":37,"completion_tokens":530,"total_tokens":800,"prompt_tokens_details":{"text_tokens":37,"audio_tokens":0,"image_tokens":0,"cached_tokens":8},"completion_tokens_details":{"reasoning_tokens":233,"audio_tokens":0,"accepted_prediction_tokens":0,"rejected_prediction_tokens":0},"num_sources_used":0}}`,
		bulkhead.Usage{Input: 29, CacheRead: 8, Output: 530, Reasoning: 233}},
	{"SambaNova", "a live response in a public example",
		`{"choices":[],"usage":{"acceptance_rate":9.5,"completion_tokens":15,"completion_tokens_after_first_per_sec":113.49957959722515,"end_time":1729462013.4083827,"is_last_response":true,"prompt_tokens":40,"start_time":1729462012.9409907,"total_latency":0.40770878289875234,"total_tokens":55,"total_tokens_per_sec":134.90020894069954}}`,
		bulkhead.Usage{Input: 40, Output: 15}},
	{"Perplexity", "docs.perplexity.ai/models/models/sonar-deep-research",
		`{"choices":[],"usage":{"prompt_tokens":19,"completion_tokens":498,"total_tokens":517,"citation_tokens":10175,"num_search_queries":48,"reasoning_tokens":95305}}`,
		bulkhead.Usage{Input: 10194, Output: 498, Reasoning: 95305}},
	{"LiteLLM", "docs.litellm.ai/docs/completion/prompt_caching",
		`{"choices":[],"usage":{"prompt_tokens":2006,"completion_tokens":300,"total_tokens":2306,"prompt_tokens_details":{"cached_tokens":1920},"completion_tokens_details":{"reasoning_tokens":0},"cache_creation_input_tokens":50}}`,
		bulkhead.Usage{Input: 36, CacheRead: 1920, CacheWrite: 50, Output: 300}},
	{"new-api", "QuantumNous/new-api, dto/openai_response.go",
		`{"choices":[],"usage":{"prompt_tokens":658,"completion_tokens":531,"total_tokens":1189,"prompt_tokens_details":{"cached_tokens":512,"text_tokens":658,"audio_tokens":0,"image_tokens":0},"completion_tokens_details":{"text_tokens":8,"audio_tokens":0,"reasoning_tokens":523},"input_tokens":0,"output_tokens":0,"input_tokens_details":null,"claude_cache_creation_5_m_tokens":0,"claude_cache_creation_1_h_tokens":0}}`,
		bulkhead.Usage{Input: 146, CacheRead: 512, Output: 8, Reasoning: 523}},
	{"new-api before Anthropic", "QuantumNous/new-api, dto/openai_response.go",
		`{"choices":[],"usage":{"prompt_tokens":120,"completion_tokens":85,"total_tokens":205,"usage_semantic":"anthropic","prompt_tokens_details":{"cached_tokens":30,"cached_creation_tokens":10},"input_tokens":0}}`,
		bulkhead.Usage{Input: 120, CacheRead: 30, CacheWrite: 10, Output: 85}},
	{"CLIProxyAPI before Gemini", "router-for-me/CLIProxyAPI issue 5733",
		`{"choices":[],"usage":{"completion_tokens":0,"total_tokens":81,"prompt_tokens":21,"completion_tokens_details":{"reasoning_tokens":60}}}`,
		bulkhead.Usage{Input: 21, Reasoning: 60}},
	{"any-llm before Gemini", "mozilla-ai/any-llm issue 1290",
		`{"choices":[],"usage":{"prompt_tokens":20,"completion_tokens":198,"total_tokens":623}}`,
		bulkhead.Usage{Input: 20, Output: 198, Reasoning: 405}},
	{"Gemini's own names", "ai.google.dev/api/generate-content#UsageMetadata",
		`{"choices":[],"usageMetadata":{"promptTokenCount":45,"candidatesTokenCount":48,"totalTokenCount":210,"toolUsePromptTokenCount":93,"thoughtsTokenCount":24,"promptTokensDetails":[{"modality":"TEXT","tokenCount":45}]}}`,
		bulkhead.Usage{Input: 138, Output: 48, Reasoning: 24}},
	{"Anthropic's own names", "platform.claude.com/docs/en/build-with-claude/prompt-caching",
		`{"choices":[],"usage":{"input_tokens":512,"output_tokens":40,"cache_creation_input_tokens":100,"cache_read_input_tokens":800,"cache_creation":{"ephemeral_5m_input_tokens":100,"ephemeral_1h_input_tokens":0}}}`,
		bulkhead.Usage{Input: 512, CacheRead: 800, CacheWrite: 100, Output: 40}},
	{"Bedrock's own names", "docs.aws.amazon.com/bedrock/latest/APIReference/API_runtime_TokenUsage.html",
		`{"choices":[],"usage":{"inputTokens":40,"outputTokens":22,"totalTokens":62,"cacheReadInputTokens":10,"cacheWriteInputTokens":5}}`,
		bulkhead.Usage{Input: 40, CacheRead: 10, CacheWrite: 5, Output: 22}},
}

func TestTokenUsageIsParsedFromRecordedResponsesOfRealServers(t *testing.T) {
	for _, s := range recordedUsage {
		stream := openStream(t, `{}`, bulkhead.ChatCompletions, 0)
		d := mustTranslate(t, stream, textEvent+"data: "+s.response+"\n\n"+doneLine)
		if d.Usage == nil || *d.Usage != s.want || d.UsageInvalid || !d.Done {
			t.Errorf("%s (%s), streamed: %+v, suspect %v, done %v; want %+v", s.name, s.source, d.Usage, d.UsageInvalid, d.Done, s.want)
		}
		a, err := New().Response(t.Context(), &provider.Call{Endpoint: bulkhead.ChatCompletions}, &provider.UpstreamResponse{Status: 200, Body: []byte(s.response)})
		if err != nil || a.Usage == nil || *a.Usage != s.want || a.UsageInvalid {
			t.Errorf("%s (%s): %+v, %v; want %+v", s.name, s.source, a, err, s.want)
		}
	}
}

func TestUsageOfResponsesAPIServersIsParsed(t *testing.T) {
	for _, s := range []struct {
		name, source, response string
		want                   bulkhead.Usage
	}{
		{"OpenAI", "openai/openai-python, types/responses/response_usage.py",
			`{"status":"completed","usage":{"input_tokens":328,"input_tokens_details":{"cache_write_tokens":20,"cached_tokens":256},"output_tokens":52,"output_tokens_details":{"reasoning_tokens":12},"total_tokens":380}}`,
			bulkhead.Usage{Input: 52, CacheRead: 256, CacheWrite: 20, Output: 40, Reasoning: 12}},
		{"xAI", "docs.x.ai, responses",
			`{"status":"completed","usage":{"input_tokens":33637,"input_tokens_details":{"cached_tokens":21312},"output_tokens":2861,"output_tokens_details":{"reasoning_tokens":0},"total_tokens":36498,"num_sources_used":0,"cost_in_usd_ticks":868211500,"context_details":{"input_tokens":13795,"output_tokens":2329}}}`,
			bulkhead.Usage{Input: 12325, CacheRead: 21312, Output: 2861}},
	} {
		d := mustTranslate(t, openStream(t, `{}`, bulkhead.Responses, 0), `data: {"type":"response.completed","response":`+s.response+"}\n\n")
		a, err := New().Response(t.Context(), &provider.Call{Endpoint: bulkhead.Responses}, &provider.UpstreamResponse{Status: 200, Body: []byte(s.response)})
		if err != nil || a.Usage == nil || *a.Usage != s.want || a.UsageInvalid || d.Usage == nil || *d.Usage != s.want || d.UsageInvalid {
			t.Errorf("%s (%s): %+v, streamed %+v; want %+v", s.name, s.source, a.Usage, d.Usage, s.want)
		}
	}
}

func TestRandomTokenCountsAreParsedCorrectlyFromEveryUsageFormat(t *testing.T) {
	dialects := map[string]func(u bulkhead.Usage) string{
		"OpenAI chat": func(u bulkhead.Usage) string {
			return fmt.Sprintf(`"usage":{"prompt_tokens":%d,"completion_tokens":%d,"total_tokens":%d,"prompt_tokens_details":{"cached_tokens":%d,"cache_write_tokens":%d},"completion_tokens_details":{"reasoning_tokens":%d}}`,
				u.InputTokens(), u.OutputTokens(), u.Total(), u.CacheRead, u.CacheWrite, u.Reasoning)
		},
		"OpenAI responses, no total": func(u bulkhead.Usage) string {
			return fmt.Sprintf(`"usage":{"input_tokens":%d,"output_tokens":%d,"input_tokens_details":{"cached_tokens":%d,"cache_write_tokens":%d},"output_tokens_details":{"reasoning_tokens":%d}}`,
				u.InputTokens(), u.OutputTokens(), u.CacheRead, u.CacheWrite, u.Reasoning)
		},
		"xAI": func(u bulkhead.Usage) string {
			return fmt.Sprintf(`"usage":{"prompt_tokens":%d,"completion_tokens":%d,"total_tokens":%d,"prompt_tokens_details":{"cached_tokens":%d,"cache_write_tokens":%d},"completion_tokens_details":{"reasoning_tokens":%d}}`,
				u.InputTokens(), u.Output, u.Total(), u.CacheRead, u.CacheWrite, u.Reasoning)
		},
		"LiteLLM": func(u bulkhead.Usage) string {
			return fmt.Sprintf(`"usage":{"prompt_tokens":%d,"completion_tokens":%d,"total_tokens":%d,"cache_read_input_tokens":%d,"cache_creation_input_tokens":%d,"completion_tokens_details":{"reasoning_tokens":%d}}`,
				u.InputTokens(), u.OutputTokens(), u.Total(), u.CacheRead, u.CacheWrite, u.Reasoning)
		},
		"Anthropic": func(u bulkhead.Usage) string {
			return fmt.Sprintf(`"usage":{"input_tokens":%d,"output_tokens":%d,"cache_read_input_tokens":%d,"cache_creation_input_tokens":%d,"reasoning_tokens":%d}`,
				u.Input, u.OutputTokens(), u.CacheRead, u.CacheWrite, u.Reasoning)
		},
		"Bedrock": func(u bulkhead.Usage) string {
			return fmt.Sprintf(`"usage":{"inputTokens":%d,"outputTokens":%d,"totalTokens":%d,"cacheReadInputTokens":%d,"cacheWriteInputTokens":%d,"reasoning_tokens":%d}`,
				u.Input, u.OutputTokens(), u.Input+u.OutputTokens(), u.CacheRead, u.CacheWrite, u.Reasoning)
		},
		"Gemini": func(u bulkhead.Usage) string {
			return fmt.Sprintf(`"usageMetadata":{"promptTokenCount":%d,"toolUsePromptTokenCount":%d,"candidatesTokenCount":%d,"thoughtsTokenCount":%d,"cachedContentTokenCount":%d,"cache_write_tokens":%d,"totalTokenCount":%d}`,
				u.InputTokens()-u.Input/2, u.Input/2, u.Output, u.Reasoning, u.CacheRead, u.CacheWrite, u.Total())
		},
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range testbed.Scale(2000) {
		some := func() int64 { return max(0, r.Int64N(2000)-500) }
		want := bulkhead.Usage{Input: 1 + some(), CacheRead: some(), CacheWrite: some(), Output: 1 + some(), Reasoning: some()}
		for name, write := range dialects {
			if got, usageInvalid := parseUsage(t, bulkhead.ChatCompletions, write(want)); got == nil || *got != want || usageInvalid {
				t.Fatalf("%s: %s is read as %+v, suspect %v; want %+v", name, write(want), got, usageInvalid, want)
			}
		}
	}
}

func TestLaterUsageReportsReplaceEarlierOnes(t *testing.T) {
	report := func(in, out int) string {
		return fmt.Sprintf("data: {\"choices\":[],\"usage\":{\"prompt_tokens\":%d,\"completion_tokens\":%d,\"total_tokens\":%d}}\n\n", in, out, in+out)
	}
	zeros := `data: {"choices":[{"index":0,"delta":{},"finish_reason":"stop"}],"usage":{"prompt_tokens":0,"completion_tokens":0,"total_tokens":0},"timings":{"prompt_n":0,"predicted_n":0}}` + "\n\n"
	for name, c := range map[string]struct {
		events []string
		want   bulkhead.Usage
	}{
		"growing":                   {[]string{report(9, 1), report(9, 2), report(9, 30)}, bulkhead.Usage{Input: 9, Output: 30}},
		"zeros last":                {[]string{report(1000, 2), zeros}, bulkhead.Usage{Input: 1000, Output: 2}},
		"zeros first":               {[]string{zeros, report(1000, 2)}, bulkhead.Usage{Input: 1000, Output: 2}},
		"a guess, then the count":   {[]string{report(1200, 1), report(1000, 300)}, bulkhead.Usage{Input: 1000, Output: 300}},
		"the prompt, then the rest": {[]string{report(500, 1), report(0, 80)}, bulkhead.Usage{Input: 500, Output: 80}},
		"the cache only in the first": {[]string{`data: {"usage":{"prompt_tokens":500,"completion_tokens":1,"prompt_tokens_details":{"cached_tokens":400}}}` + "\n\n", report(500, 80)},
			bulkhead.Usage{Input: 100, CacheRead: 400, Output: 80}},
	} {
		d := mustTranslate(t, openStream(t, `{}`, bulkhead.ChatCompletions, 0), textEvent+strings.Join(c.events, textEvent)+doneLine)
		if d.Usage == nil || *d.Usage != c.want || d.UsageInvalid {
			t.Errorf("%s: %+v, want %+v", name, d.Usage, c.want)
		}
	}
}

func FuzzUsageIsIndependentOfChunking(f *testing.F) {
	for i, s := range recordedUsage {
		f.Add([]byte(textEvent+finishEvent+"data: "+s.response+"\n\n"+usageEvent+doneLine), uint16(7*i), uint16(90+i))
	}
	f.Fuzz(func(t *testing.T, in []byte, a, b uint16) {
		cuts := []int{min(int(a), len(in)), min(int(b), len(in))}
		slices.Sort(cuts)
		whole, pieces := summarizeStream(t, in), summarizeStream(t, in[:cuts[0]], in[cuts[0]:cuts[1]], in[cuts[1]:])
		if whole != pieces {
			t.Fatalf("%q: in one piece %s, cut at %v %s", in, whole, cuts, pieces)
		}
	})
}

// summarizeStream feeds pieces to a stream and returns the final usage and state as text.
func summarizeStream(t *testing.T, pieces ...[]byte) string {
	var events sse.Splitter
	var last provider.Delta
	s := openStream(t, `{}`, bulkhead.ChatCompletions, 0)
	for _, p := range pieces {
		batch, err := events.Feed(slices.Clone(p))
		if err != nil {
			return "too large"
		}
		if len(batch) == 0 || last.Done {
			continue
		}
		if last, err = s.Translate(batch); err != nil || last.Err != nil {
			return "failed"
		}
	}
	if last.Usage == nil {
		last.Usage = &bulkhead.Usage{Input: -1}
	}
	return fmt.Sprintf("%+v, suspect %v, output %d, done %v", *last.Usage, last.UsageInvalid, last.Output, last.Done)
}
