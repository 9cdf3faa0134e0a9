package normalize

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// recordedErrors holds error responses as real servers send them. The expected result gives the
// status, code, field and, after "~", the retry delay, followed by the variable part of the message.
var recordedErrors = []struct {
	server string
	status int
	body   string
	want   string
	says   string
}{
	// The prompt exceeds the context window: 400 with the code and the numbers.
	{"OpenAI", 400, `{"error":{"message":"This model's maximum context length is 128000 tokens. However, your messages resulted in 135201 tokens. Please reduce the length of the messages.","type":"invalid_request_error","param":"messages","code":"context_length_exceeded"}}`, "400 context_length_exceeded messages", "135201 tokens > 128000 maximum"},
	{"OpenAI Responses", 400, `{"error":{"message":"Your input exceeds the context window of this model. Please adjust your input and try again.","type":"invalid_request_error","param":"input","code":"context_length_exceeded"}}`, "400 context_length_exceeded input", "exceeds the context window"},
	{"OpenAI Responses", 400, `{"error":{"message":"Input tokens exceed the configured limit of 272000 tokens. Your messages resulted in 300000 tokens. Please reduce the length of the messages.","type":"invalid_request_error","param":"messages","code":"context_length_exceeded"}}`, "400 context_length_exceeded messages", "300000 tokens > 272000 maximum"},
	{"vLLM, flat", 400, `{"object":"error","message":"This model's maximum context length is 32768 tokens. However, you requested 40000 tokens (37000 in the messages, 3000 in the completion). Please reduce the length of the messages or completion.","type":"BadRequestError","param":null,"code":400}`, "400 context_length_exceeded", "40000 tokens > 32768 maximum"},
	{"vLLM 0.11", 400, `{"error":{"message":"This model's maximum context length is 32768 tokens. However, you requested 1000 output tokens and your prompt contains at least 32769 input tokens, for a total of at least 33769 tokens. Please reduce the length of the input prompt or the number of requested output tokens. (parameter=input_tokens, value=32769)","type":"BadRequestError","param":"input_tokens","code":400}}`, "400 context_length_exceeded input_tokens", "33769 tokens > 32768 maximum"},
	{"vLLM, max_tokens", 400, `{"error":{"message":"'max_tokens' or 'max_completion_tokens' is too large: 5000. This model's maximum context length is 4096 tokens and your request has 100 input tokens (5000 > 4096 - 100).","type":"BadRequestError","param":null,"code":400}}`, "400 context_length_exceeded", "maximum context length is 4096 tokens"},
	{"vLLM, token ids", 400, `{"object":"error","message":"The decoder prompt (length 40211) is longer than the maximum model length of 32768. Make sure that max_model_len is no smaller than the number of text tokens.","type":"BadRequestError","param":null,"code":400}`, "400 context_length_exceeded", "40211 tokens > 32768 maximum"},
	{"llama.cpp", 400, `{"error":{"code":400,"message":"request (9000 tokens) exceeds the available context size (8192 tokens), try increasing it","type":"exceed_context_size_error","n_prompt_tokens":9000,"n_ctx":8192}}`, "400 context_length_exceeded", "9000 tokens > 8192 maximum"},
	{"llama.cpp b6000", 400, `{"error":{"code":400,"message":"the request exceeds the available context size. try increasing the context size or enable context shift","type":"exceed_context_size_error","n_prompt_tokens":9000,"n_ctx":8192}}`, "400 context_length_exceeded", "9000 tokens > 8192 maximum"},
	{"llama.cpp, older", 500, `{"error":{"code":500,"message":"the request exceeds the available context size, try increasing it","type":"server_error"}}`, "400 context_length_exceeded", "reduce the length of the messages"},
	{"SGLang", 400, `{"object":"error","message":"The input (281421 tokens) is longer than the model's context length (204800 tokens).","type":"BadRequestError","param":null,"code":400}`, "400 context_length_exceeded", "281421 tokens > 204800 maximum"},
	{"SGLang", 400, `{"object":"error","message":"Requested token count exceeds the model's maximum context length of 65536 tokens. You requested a total of 66644 tokens: 50260 tokens from the input messages and 16384 tokens for the completion.","type":"BadRequestError","param":null,"code":400}`, "400 context_length_exceeded", "66644 tokens > 65536 maximum"},
	{"TGI", 422, "{\"error\":\"Input validation error: `inputs` must have less than 4096 tokens. Given: 5000\",\"error_type\":\"validation\"}", "400 context_length_exceeded", "5000 tokens > 4096 maximum"},
	{"TGI", 422, "{\"error\":\"Input validation error: `inputs` tokens + `max_new_tokens` must be <= 4096. Given: 17 `inputs` tokens and 10000 `max_new_tokens`\",\"error_type\":\"validation\"}", "400 context_length_exceeded", "maximum context length is 4096 tokens"},
	{"Ollama", 400, `{"error":{"message":"prompt too long; exceeded max context length by 2210 tokens","type":"invalid_request_error","param":null,"code":null}}`, "400 context_length_exceeded", "reduce the length of the messages"},
	{"Ollama, embeddings", 400, `{"error":"the input length exceeds the context length"}`, "400 context_length_exceeded", "reduce the length of the messages"},
	{"LM Studio", 400, `{"error":"The number of tokens to keep from the initial prompt is greater than the context length (n_keep: 4166>= n_ctx: 4096). Try to load the model with a larger context length, or provide a shorter input."}`, "400 context_length_exceeded", "4166 tokens > 4096 maximum"},
	{"Mistral", 400, `{"object":"error","message":"Prompt contains 140000 tokens and 0 draft tokens, too large for model with 131072 maximum context length","type":"invalid_request_message_error","param":null,"code":"3051"}`, "400 context_length_exceeded", "140000 tokens > 131072 maximum"},
	{"Anthropic behind a gateway", 400, `{"type":"error","error":{"type":"invalid_request_error","message":"prompt is too long: 213462 tokens > 200000 maximum"},"request_id":"req_x"}`, "400 context_length_exceeded", "213462 tokens > 200000 maximum"},
	{"Anthropic behind a gateway", 400, "{\"type\":\"error\",\"error\":{\"type\":\"invalid_request_error\",\"message\":\"input length and `max_tokens` exceed context limit: 188240 + 21333 > 200000, decrease input length or `max_tokens` and try again\"}}", "400 context_length_exceeded", "maximum context length is 200000 tokens"},
	{"Gemini, compatible", 400, `[{"error":{"code":400,"message":"The input token count (1196265) exceeds the maximum number of tokens allowed (1048575).","status":"INVALID_ARGUMENT"}}]`, "400 context_length_exceeded", "1196265 tokens > 1048575 maximum"},
	{"xAI", 400, `{"code":"Client specified an invalid argument","error":"This model's maximum prompt length is 131072 but the request contains 537812 tokens."}`, "400 context_length_exceeded", "537812 tokens > 131072 maximum"},
	{"LiteLLM", 400, `{"error":{"message":"litellm.ContextWindowExceededError: litellm.BadRequestError: ContextWindowExceededError: OpenAIException - This model's maximum context length is 8192 tokens. However, you requested 9000 tokens.\nReceived Model Group=m","type":null,"param":null,"code":"400"}}`, "400 context_length_exceeded", "9000 tokens > 8192 maximum"},
	{"OpenRouter", 400, `{"error":{"message":"Provider returned error","code":400,"metadata":{"raw":"{\"error\":{\"message\":\"This endpoint's maximum context length is 163840 tokens. However, you requested about 172900 tokens (4429 of text input).\"}}","provider_name":"x"}},"user_id":"user_x"}`, "400 context_length_exceeded", "172900 tokens > 163840 maximum"},
	{"Moonshot", 400, `{"error":{"message":"Invalid request: Your request exceeded model token limit: 131072 (requested: 140000)","type":"invalid_request_error"}}`, "400 context_length_exceeded", "140000 tokens > 131072 maximum"},
	{"Qwen", 400, `{"error":{"code":"invalid_parameter_error","param":null,"message":"<400> InternalError.Algo.InvalidParameter: Range of input length should be [1, 129024]","type":"invalid_request_error"}}`, "400 context_length_exceeded", "maximum context length is 129024 tokens"},
	{"LiteLLM", 400, `{"error":{"message":"litellm.ContextWindowExceededError: ContextWindowExceededError","type":null,"param":null,"code":"400"}}`, "400 context_length_exceeded", "reduce the length of the messages"},
	{"OpenRouter", 400, `{"error":{"message":"Provider returned error: Input length 131393 exceeds the maximum allowed input length of 131040 tokens.","code":400}}`, "400 context_length_exceeded", "131393 tokens > 131040 maximum"},
	{"LiteLLM", 400, `{"error":{"message":"Input length (265330) exceeds model's maximum context length (262144).","code":"400"}}`, "400 context_length_exceeded", "265330 tokens > 262144 maximum"},
	{"Copilot", 400, `{"error":{"message":"prompt token count of 265330 exceeds the limit of 131072","code":"model_max_prompt_tokens_exceeded"}}`, "400 context_length_exceeded", "265330 tokens > 131072 maximum"},
	{"Bedrock behind a gateway", 400, `{"message":"Input is too long for requested model."}`, "400 context_length_exceeded", "reduce the length of the messages"},
	{"llama.cpp, during generation", 500, `{"error":{"code":500,"message":"Context size has been exceeded.","type":"server_error"}}`, "400 context_length_exceeded", "reduce the length"},
	{"MiniMax", 400, `{"type":"error","error":{"type":"invalid_request_error","message":"invalid params, context window exceeds limit (2013)"}}`, "400 context_length_exceeded", "reduce the length of the messages"},

	// For an invalid request, the client's error must name the field.
	{"OpenAI", 400, `{"error":{"message":"max_tokens is too large: 100000. This model supports at most 16384 completion tokens, whereas you provided 100000.","type":"invalid_request_error","param":"max_tokens","code":"invalid_value"}}`, "400 upstream_invalid_request max_tokens", ""},
	{"OpenAI", 400, `{"error":{"message":"Unsupported parameter: 'max_tokens' is not supported with this model. Use 'max_completion_tokens' instead.","type":"invalid_request_error","param":"max_tokens","code":"unsupported_parameter"}}`, "400 upstream_invalid_request max_tokens", ""},
	{"OpenAI", 400, `{"error":{"message":"Invalid 'temperature': decimal above maximum value. Expected a value <= 2, but got 3 instead.","type":"invalid_request_error","param":"temperature","code":"decimal_above_max_value"}}`, "400 upstream_invalid_request temperature", ""},
	{"OpenAI", 400, `{"error":{"message":"Invalid 'tools[0].function.name': string too long. Expected a string with maximum length 64, but got a string with length 65 instead.","type":"invalid_request_error","param":"tools[0].function.name","code":"string_above_max_length"}}`, "400 upstream_invalid_request tools[0].function.name", ""},
	{"Mistral", 422, `{"object":"error","message":{"detail":[{"type":"less_than_equal","loc":["body","temperature"],"msg":"Input should be less than or equal to 1.5","input":3,"ctx":{"le":1.5}}]},"type":"invalid_request_error","param":null,"code":null}`, "400 upstream_invalid_request temperature", ""},
	{"vLLM", 400, `{"error":{"message":"[{'type': 'missing', 'loc': ('body', 'messages'), 'msg': 'Field required', 'input': {'model': 'm'}}]","type":"Bad Request","param":null,"code":400}}`, "400 upstream_invalid_request messages", ""},
	{"Anthropic behind a gateway", 400, `{"type":"error","error":{"type":"invalid_request_error","message":"max_tokens: 100000 > 64000, which is the maximum allowed number of output tokens for m"}}`, "400 upstream_invalid_request max_tokens", ""},
	{"Anthropic behind a gateway", 400, `{"type":"error","error":{"type":"invalid_request_error","message":"messages.0.content.1.image.source.base64: image exceeds 5 MB maximum: 6291456 bytes > 5242880 bytes"}}`, "400 upstream_invalid_request messages.0.content.1.image.source.base64", ""},
	{"Anthropic: what Claude Code looks for", 400, `{"type":"error","error":{"type":"invalid_request_error","message":"tools.0.custom.function: Extra inputs are not permitted"},"request_id":"req_x"}`, "400 upstream_invalid_request tools.0.custom.function", "tools.0.custom.function: Extra inputs are not permitted"},
	{"Anthropic", 400, "{\"type\":\"error\",\"error\":{\"type\":\"invalid_request_error\",\"message\":\"messages.0.content: Invalid `signature` in `thinking` block\"}}", "400 upstream_invalid_request messages.0.content", "Invalid `signature` in `thinking` block"},
	{"Anthropic: what Claude Code looks for", 400, `{"type":"error","error":{"type":"invalid_request_error","message":"messages: Unexpected role \"system\". The Messages API accepts a top-level ` + "`system`" + ` parameter, not \"system\" as an input message role."}}`, "400 upstream_invalid_request", `not "system" as an input message role.`},
	{"Anthropic", 400, "{\"type\":\"error\",\"error\":{\"type\":\"invalid_request_error\",\"message\":\"Unexpected value(s) `effort-2025-11-24`, `context-1m-2025-08-07` for the `anthropic-beta` header. Please consult our documentation at docs.anthropic.com or try again without the header.\"}}", "400 upstream_invalid_request", "`effort-2025-11-24`, `context-1m-2025-08-07` for the `anthropic-beta` header."},
	{"DeepSeek", 400, `{"error":{"message":"Invalid max_tokens value, the valid range of max_tokens is [1, 8192]","type":"invalid_request_error","param":null,"code":"invalid_request_error"}}`, "400 upstream_invalid_request max_tokens", ""},
	{"Gemini", 400, `{"error":{"code":400,"message":"Unknown name","details":[{"fieldViolations":[{"field":"tools[0]"}]}]}}`, "400 upstream_invalid_request tools[0]", "Unknown name"},
	{"Azure", 400, `{"error":{"message":"The response was filtered due to the prompt triggering Azure OpenAI's content management policy.","type":null,"param":"prompt","code":"content_filter","status":400,"innererror":{"code":"ResponsibleAIPolicyViolation","content_filter_result":{"hate":{"filtered":true,"severity":"high"}}}}}`, "400 content_filter prompt", "content filter"},
	{"TEI", 413, `{"error":"batch size 64 > maximum allowed batch size 32","error_type":"Validation"}`, "413 upstream_too_large", "batch size 64"},
	{"nginx", 413, "<html><head><title>413 Request Entity Too Large</title></head></html>", "413 upstream_too_large", "as too large."},
	{"Groq: never fits", 413, `{"error":{"message":"Request too large for model x in organization org_01jy service tier on_demand on tokens per minute (TPM): Limit 6000, Requested 15041, please reduce your message size and try again.","type":"tokens","code":"rate_limit_exceeded"}}`, "413 upstream_too_large", "size of 15041, and the provider's limit is 6000"},
	{"any", 415, ``, "415 upstream_unsupported_media", "type of file"},
	{"OpenAI", 409, `{"error":{"message":"Another process is currently operating on this conversation. Please retry in a few seconds.","type":"invalid_request_error","param":null,"code":"conversation_locked"}}`, "409 upstream_conflict ~5s", "busy"},
	{"OpenAI: the client's own reference", 404, `{"error":{"message":"Previous response with id 'resp_0' not found.","type":"invalid_request_error","param":"previous_response_id","code":null}}`, "404 upstream_reference_unknown previous_response_id", "Previous response"},
	{"vLLM: the client's own reference", 404, `{"error":{"message":"Response with id 'resp_0' not found.","type":"NotFoundError","param":"response_id","code":404}}`, "404 upstream_reference_unknown response_id", "an object that the request refers to"},

	// Problems with the provider account are not the client's fault and are not temporary.
	{"OpenAI: the route's model", 404, `{"error":{"message":"The model x does not exist or you do not have access to it.","type":"invalid_request_error","param":null,"code":"model_not_found"}}`, "503 upstream_not_found !", "route"},
	{"OpenAI", 401, `{"error":{"message":"Incorrect API key provided: sk-1.","type":"invalid_request_error","param":null,"code":"invalid_api_key"}}`, "503 upstream_auth_failed !", ""},
	{"Gemini, compatible", 400, `[{"error":{"code":400,"message":"API key not valid. Please pass a valid API key.","status":"INVALID_ARGUMENT","details":[{"@type":"type.googleapis.com/google.rpc.ErrorInfo","reason":"API_KEY_INVALID","domain":"googleapis.com"}]}}]`, "503 upstream_auth_failed !", ""},
	{"OpenAI", 429, `{"error":{"message":"You exceeded your current quota, please check your plan and billing details.","type":"insufficient_quota","param":null,"code":"insufficient_quota"}}`, "503 upstream_quota_exhausted !", ""},
	{"OpenAI", 400, `{"error":{"message":"Billing hard limit has been reached","type":"invalid_request_error","param":null,"code":"billing_hard_limit_reached"}}`, "503 upstream_quota_exhausted !", ""},
	{"DeepSeek", 402, `{"error":{"message":"Insufficient Balance","type":"unknown_error","param":null,"code":"invalid_request_error"}}`, "503 upstream_quota_exhausted !", ""},
	{"Anthropic behind a gateway", 400, `{"type":"error","error":{"type":"invalid_request_error","message":"Your credit balance is too low to access the Anthropic API. Please go to Plans & Billing to upgrade or purchase credits."}}`, "503 upstream_quota_exhausted !", ""},
	{"Gemini: of the day", 429, `[{"error":{"code":429,"status":"RESOURCE_EXHAUSTED","message":"quota","details":[{"@type":"type.googleapis.com/google.rpc.QuotaFailure","violations":[{"quotaId":"GenerateRequestsPerDayPerProjectPerModel-FreeTier"}]},{"@type":"type.googleapis.com/google.rpc.RetryInfo","retryDelay":"32s"}]}}]`, "503 upstream_quota_exhausted !", ""},

	// Temporary failures carry the provider's retry delay.
	{"Gemini: of the minute", 429, `[{"error":{"code":429,"status":"RESOURCE_EXHAUSTED","message":"quota","details":[{"@type":"type.googleapis.com/google.rpc.QuotaFailure","violations":[{"quotaId":"GenerateRequestsPerMinutePerProjectPerModel-FreeTier"}]},{"@type":"type.googleapis.com/google.rpc.RetryInfo","retryDelay":"32s"}]}}]`, "429 upstream_rate_limited ~32s", ""},
	{"OpenAI", 429, `{"error":{"message":"Rate limit reached for gpt-4 in organization org-x on tokens per min (TPM): Limit 10000, Used 8188, Requested 2121. Please try again in 1.854s. Visit https://platform.openai.com/account/rate-limits to learn more.","type":"tokens","param":null,"code":"rate_limit_exceeded"}}`, "429 upstream_rate_limited ~1.854s", ""},
	{"OpenAI", 429, `{"error":{"message":"Rate limit reached. Please try again in 20ms.","type":"requests","code":"rate_limit_exceeded"}}`, "429 upstream_rate_limited ~20ms", ""},
	{"Groq", 429, `{"error":{"message":"Rate limit reached for model x on tokens per minute (TPM): Limit 6000, Used 5800, Requested 1200. Please try again in 1m23.45s.","type":"tokens","code":"rate_limit_exceeded"}}`, "429 upstream_rate_limited ~1m23.45s", ""},
	{"Azure, front", 429, `{"statusCode":429,"message":"Rate limit is exceeded. Try again in 26 seconds."}`, "429 upstream_rate_limited ~26s", ""},
	{"any, with the words of a limit", 402, `{"error":{"message":"x","code":"rate_limit_exceeded"}}`, "503 upstream_quota_exhausted !", ""},
	{"any, without a hint", 429, `{"error":{"message":"slow down"}}`, "429 upstream_rate_limited", ""},
	{"llama.cpp", 503, `{"error":{"message":"Loading model","type":"unavailable_error","code":503}}`, "503 upstream_overloaded ~5s", ""},
	{"Hugging Face", 503, `{"error":"Model x is currently loading","estimated_time":20.0}`, "503 upstream_overloaded ~20s", ""},
	{"Anthropic behind a gateway", 529, `{"type":"error","error":{"type":"overloaded_error","message":"Overloaded"}}`, "503 upstream_overloaded", ""},
	{"any", 500, `{"error":{"message":"The server had an error","type":"server_error"}}`, "502 upstream_error", ""},
	{"proxy", 504, `<html>`, "504 upstream_timeout", ""},
}

func TestRealProviderErrorsMapToExpectedGatewayErrors(t *testing.T) {
	for _, r := range recordedErrors {
		f := ParseFailure(r.status, []byte(r.body))
		e := f.ClientError()
		got := fmt.Sprint(e.Status(), " ", e.Code)
		if e.Param != "" {
			got += " " + e.Param
		}
		if e.Kind == bulkhead.UpstreamRefused {
			got += " !"
		} else if e.RetryAfter > 0 {
			got += " ~" + e.RetryAfter.String()
		}
		if got != r.want || !strings.Contains(e.Message+" "+f.ProviderMessage, r.says) {
			t.Errorf("%s: %s %q\nwant %s with %q", r.server, got, e.Message, r.want, r.says)
		}
		if f.Retryable != (e.Status() >= 500 || e.Status() == 429) || !f.NotCharged {
			t.Errorf("%s: another target may serve it: %v, not charged: %v", r.server, f.Retryable, f.NotCharged)
		}
	}
}

func TestEveryErrorPatternMatchesAtLeastOneRealProviderError(t *testing.T) {
	var all strings.Builder
	for _, r := range recordedErrors {
		all.WriteByte('\n')
		text := strings.Builder{}
		flattenJSON(&text, "error", []byte(r.body), 0)
		all.WriteString(text.String())
	}
	for i, p := range compiledPatterns() {
		if !p.MatchString(all.String()) {
			t.Errorf("no recorded error has %s", errorPatterns[i].expression)
		}
	}
}

func TestMessageCodeAndParameterAreExtractedFromEveryKindOfBody(t *testing.T) {
	for _, tc := range []struct{ server, body, message, code, param string }{
		{"OpenAI", `{"error":{"message":"Bad.","code":"invalid_value","param":"tools[0]"}}`, "Bad.", "invalid_value", "tools[0]"},
		{"Anthropic", `{"type":"error","error":{"type":"invalid_request_error","message":"top_k: Bad"}}`, "top_k: Bad", "", "top_k"},
		{"Gemini", `[{"error":{"code":400,"message":"Bad.","status":"INVALID_ARGUMENT"}}]`, "Bad.", "INVALID_ARGUMENT", ""},
		{"Bedrock", `{"Message":"Bad."}`, "Bad.", "", ""},
		{"Ollama", `{"error":"Bad."}`, "Bad.", "", ""},
		{"Z.ai", `{"error":{"code":1214,"message":"Bad."}}`, "Bad.", "1214", ""},
		{"OpenRouter", `{"error":{"message":"Failed","metadata":{"raw":"{\"error\":{\"message\":\"Bad.\"}}"}}}`, "Failed; Bad.", "", ""},
		{
			"FastAPI", `{"detail":[{"loc":["body","tools",0,"type"],"msg":"Bad","input":"prompt"},{"loc":["body","n"],"msg":"Worse"}]}`,
			"tools[0].type: Bad; n: Worse", "", "tools[0].type",
		},
		{"FastAPI, truncated", `{"detail":[{"loc":["body"],"msg":"Bad","input":{"messages":"a long pro`, "Bad", "", ""},
		{"an event", "data: {\"error\":{\"message\":\"Bad.\"}}\n\ndata: [DONE]\n\n", "Bad.", "", ""},
		{"HTML", "<!DOCTYPE html><style>p{}</style><h1>Too &lt;large&gt;</h1>\n<script>x()</script><p>nginx", "Too <large> nginx", "", ""},
		{"text", "[400] Bad \xff", "[400] Bad \uFFFD", "", ""},
		{"binary", "\x1f\x8b\x00", "", "", ""},
		{"long", strings.Repeat("é", 2040) + " " + strings.Repeat("x", 99), strings.Repeat("é", 2040), "", ""},
	} {
		f := ParseFailure(400, []byte(tc.body))
		if f.ProviderMessage != tc.message || f.ProviderCode != tc.code || f.Param != tc.param {
			t.Errorf("%s: got message %q, code %q, parameter %q", tc.server, f.ProviderMessage, f.ProviderCode, f.Param)
		}
	}
}

func TestInvalidRequestInStreamIsNotTakenForServerError(t *testing.T) {
	for errorObject, want := range map[string]bulkhead.Code{
		`{"type":"invalid_request_error","message":"x"}`:            bulkhead.CodeUpstreamInvalidRequest,
		`{"code":"invalid_prompt","message":"x"}`:                   bulkhead.CodeUpstreamInvalidRequest,
		`{"type":"invalid_request_error","code":"invalid_api_key"}`: bulkhead.CodeUpstreamAuthFailed,
		`{"type":"api_error","message":"x"}`:                        bulkhead.CodeUpstreamError,
	} {
		if got := ParseInlineFailure([]byte(errorObject)).Code; got != want {
			t.Errorf("%s: got %s, want %s", errorObject, got, want)
		}
	}
}

// Plugins send a failure as a protobuf message, whose strings must be valid UTF-8.
func FuzzProviderTextIsBoundedUTF8(f *testing.F) {
	for _, r := range recordedErrors {
		f.Add([]byte(r.body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		failure := ParseFailure(400, body)
		isUTF8 := utf8.ValidString(failure.ProviderMessage + " " + failure.ProviderCode + " " + failure.Param)
		if !isUTF8 || len(failure.ProviderMessage) > provider.MaxProviderMessageBytes || !failure.Code.IsDefined() {
			t.Errorf("got %+v", failure)
		}
	})
}

func TestRetryDelayFormatsAreParsed(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"": 0, "soon": 0, "32": 32 * time.Second, "0.5": 500 * time.Millisecond, "2 minutes": 2 * time.Minute, "1h2m3s": 3723 * time.Second, "7 milliseconds": 7 * time.Millisecond,
	} {
		if got := parseRetryDelay(text); got != want {
			t.Errorf("%q: %v, want %v", text, got, want)
		}
	}
}

func BenchmarkFailure(b *testing.B) {
	for b.Loop() {
		ParseFailure(429, []byte(recordedErrors[len(recordedErrors)-11].body))
	}
}
