package normalize

import (
	"regexp"
	"strings"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// errorPattern recognizes an error of one kind of server. It is a regular expression over the
// lines that flattenJSON produces, and starts with literal text so that matching is fast. Only these
// captures are extracted from an error:
//
//	{limit} {given}  the allowed and the actual value of a number
//	{field}          the invalid field, if the error has no parameter
//	{wait}           the delay before a retry
type errorPattern struct {
	code       bulkhead.Code // error code that a match implies; empty if the pattern only extracts details
	expression string        // regular expression with the placeholders above
}

// Short names for the most frequent codes in errorPatterns.
const (
	codePromptTooLong = bulkhead.CodeContextLengthExceeded
	codeNoCredit      = bulkhead.CodeUpstreamQuotaExhausted
)

// errorPatterns is the read-only table of all error patterns. The first matching pattern that has a
// code determines the code. Each comment names the servers that send the text. Patterns without a
// cited source are those that agents match: badlogic/pi-mono packages/ai/src/utils/overflow.ts.
var errorPatterns = [...]errorPattern{
	// Billing and credentials. Some of these arrive with status 400 or 429.
	{codeNoCredit, `\n(?:code|type)=(?:insufficient_quota|credit_balance_exhausted|exceeded_current_quota_error)\n`}, // OpenAI, Moonshot
	{codeNoCredit, `\n(?:code|type|error_code)=(?:billing_\w+|(?:\w+_)?spend_limit_(?:exceeded|reached))\n`},         // OpenAI, Anthropic
	{codeNoCredit, `credit balance is too low`},                      // Anthropic, with 400
	{codeNoCredit, `\nquotaId=\w*PerDay`},                            // Gemini: google.rpc.QuotaFailure
	{bulkhead.CodeUpstreamAuthFailed, `\nreason=API_KEY_INVALID\n`},  // Gemini, with 400
	{bulkhead.CodeUpstreamAuthFailed, `\ncode=invalid_api_key\n`},    // OpenAI's code, which proxies send with other statuses
	{bulkhead.CodeUpstreamAuthFailed, `=Incorrect API key provided`}, // xAI, with 400

	// Per-minute limits. A request that alone exceeds the limit cannot succeed after a delay.
	{bulkhead.CodeUpstreamTooLarge, `Request too large for .*: Limit {limit}, Requested {given}`}, // OpenAI, Groq
	{bulkhead.CodeUpstreamRateLimited, `\n(?:code|type|status)=(?:rate_limit_\w+|too_many_requests|slow_down|RESOURCE_EXHAUSTED)\n`},
	{
		bulkhead.CodeUpstreamOverloaded,
		`\n(?:code|type|status)=(?:(?:engine_)?overloaded_error|server_is_overloaded|unavailable_error|UNAVAILABLE)\n`,
	},

	// The prompt exceeds the context window.
	// OpenAI, Azure, vLLM, SGLang, DeepSeek, OpenRouter, LiteLLM
	{codePromptTooLong, `maximum context length (?:is|of) {limit}`},
	// vLLM: vllm/v1/engine/input_processor.py
	{codePromptTooLong, `t \(length {given}\) is longer than the maximum model length of {limit}`},
	// SGLang: srt/managers/tokenizer_manager.py; Together
	{codePromptTooLong, `The input \({given} tokens\) is longer than the model's context length \({limit}`},
	// LiteLLM, OpenRouter
	{codePromptTooLong, `nput length \(?{given}\)? exceeds (?:the |model's )?maximum [a-z ]*length [of (]*{limit}`},
	// llama.cpp: tools/server/server-common.cpp
	{codePromptTooLong, `\ntype=exceed_context_size_error\n`},
	// llama.cpp, if the context fills up during generation
	{codePromptTooLong, `Context size has been exceeded`},
	// llama.cpp, with 500 in older builds
	{codePromptTooLong, `exceeds the available context size`},
	// TGI, TEI: router/src/validation.rs
	{codePromptTooLong, "`inputs` must have less than {limit} tokens. Given: {given}"},
	// TGI
	{codePromptTooLong, "`inputs` tokens \\+ `max_new_tokens` must be <= {limit}"},
	// Mistral
	{codePromptTooLong, `rompt contains {given} tokens.* too large for model with {limit} maximum context`},
	// Ollama, Z.ai
	{codePromptTooLong, `rompt too long`},
	// Ollama: embeddings
	{codePromptTooLong, `input length exceeds the context length`},
	// Anthropic
	{codePromptTooLong, `rompt is too long(?:: {given} tokens > {limit})?`},
	// Anthropic, with max_tokens
	{codePromptTooLong, `exceed context limit: \d+ \+ \d+ > {limit}`},
	// Gemini
	{codePromptTooLong, `input token count (?:\({given}\) )?exceeds the maximum number of tokens(?: allowed \({limit})?`},
	// xAI
	{codePromptTooLong, `maximum prompt length is {limit} but the request contains {given}`},
	// LM Studio
	{codePromptTooLong, `greater than the context length(?: \(n_keep: {given}\s*>= n_ctx: {limit})?`},
	// Moonshot
	{codePromptTooLong, `exceeded model token limit: {limit} \(requested: {given}`},
	// Qwen
	{codePromptTooLong, `ange of input length should be \[\d+, {limit}`},
	// Copilot
	{codePromptTooLong, `token count of {given} exceeds the limit of {limit}`},
	// Bedrock
	{codePromptTooLong, `nput is too long for requested model`},
	// MiniMax
	{codePromptTooLong, `context window exceeds limit`},
	{codePromptTooLong, `=litellm.ContextWindowExceededError`},
	// OpenAI, Z.ai
	{codePromptTooLong, `\ncode=(?:context_length_exceeded|model_context_window_exceeded)\n`},
	{"", `total of (?:at least )?{given} tokens`},               // vLLM: vllm/renderers/params.py; SGLang
	{"", `requested (?:about )?{given} tokens`},                 // vLLM, OpenRouter
	{"", `resulted in {given} tokens`},                          // OpenAI
	{"", `contains (?:at least )?{given} input tokens`},         // vLLM
	{"", `\nn_ctx={limit}\n`},                                   // llama.cpp
	{"", `\nn_prompt_tokens={given}\n`},                         // llama.cpp
	{"", `Input tokens exceed the configured limit of {limit}`}, // OpenAI

	// Other invalid requests.
	{ // OpenAI, Azure, Qwen, OpenRouter
		bulkhead.CodeContentFilter,
		`\n(?:code=(?:content_filter|content_policy_violation|data_inspection_failed)\n|flagged_input=)`,
	},
	{"", `'loc': \('body', '{field}'`},                 // FastAPI's location as text: vLLM
	{"", `message=(?P<field>[a-z]+[_.][a-z_.0-9]+): `}, // Anthropic
	{"", `valid range of {field} is `},                 // DeepSeek
	{"", `\nfield={field}\n`},                          // Gemini: google.rpc.BadRequest

	// Retry delays.
	{"", `\n(?:retryDelay|retry_after|estimated_time)={wait}\n`}, // Gemini: google.rpc.RetryInfo; LiteLLM; Hugging Face
	{"", `ry(?: again)? (?:in|after) {wait}`},                    // OpenAI "1.5s", Groq "1m23.4s", Azure "26 seconds"
}

// invalidRequestCodePattern matches the error codes of OpenAI's API that describe an invalid request.
var invalidRequestCodePattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile("^(?:" + invalidRequestCodes + ")$") })

const invalidRequestCodes = `(?:invalid|unsupported|missing_required|unknown)_` +
	`(?:value|type|parameter|json_schema|function_parameters|prompt)|` +
	`(?:string|array|integer|decimal)_(?:above|below)_(?:max|min)_(?:length|value)|` +
	`invalid_(?:base64_)?image(?:_url|_format|_mode)?|` +
	`image_(?:too_large|too_small|parse_error|file_too_large|file_not_found|content_policy_violation)|` +
	`unsupported_image_media_type|empty_image_file|failed_to_download_image|` +
	`content_policy_violation|previous_response_not_found|(?:cyber|bio)_policy`

// compiledPatterns returns the regular expressions of errorPatterns, in the same order. They are
// compiled on first use to keep the start of a worker fast.
var compiledPatterns = sync.OnceValue(func() (p [len(errorPatterns)]*regexp.Regexp) {
	const number = `-?\d+(?:\.\d+)?`
	groups := strings.NewReplacer(
		"{limit}", "(?P<limit>"+number+")",
		"{given}", "(?P<given>"+number+")",
		"{field}", `(?P<field>[\w.\[\]]+)`,
		"{wait}", "(?P<wait>(?:"+number+" ?[a-z]*)+)",
	)
	for i := range errorPatterns {
		p[i] = regexp.MustCompile(groups.Replace(errorPatterns[i].expression))
	}
	return p
})

// matchErrorPatterns returns the code of the first matching pattern that has one, and the captures
// of all matching patterns by name. If two patterns capture the same name, the first is used.
func matchErrorPatterns(text string) (code bulkhead.Code, groups map[string]string) {
	groups = map[string]string{}
	for i, p := range compiledPatterns() {
		m := p.FindStringSubmatch(text)
		if m == nil {
			continue
		}
		if code == "" {
			code = errorPatterns[i].code
		}
		for g, name := range p.SubexpNames() {
			if name != "" && m[g] != "" && groups[name] == "" {
				groups[name] = m[g]
			}
		}
	}
	return code, groups
}

const (
	maxFlattenedErrorBytes = 8 << 10 // size at which flattening an error body for the search stops
	maxErrorJSONValueBytes = 1 << 10 // bytes of one JSON value that are searched
	maxErrorJSONDepth      = 8       // JSON nesting depth up to which values are searched
)

// flattenJSON writes an error body as lines of the form "name=value". The body may be an object, an
// array, plain text, or JSON inside a string. Array elements get the name of their array. Fields
// named "input" are skipped, because servers echo the request in them.
func flattenJSON(out *strings.Builder, name string, raw []byte, depth int) {
	if name == "input" || rawjson.IsNull(raw) || depth > maxErrorJSONDepth || out.Len() > maxFlattenedErrorBytes {
		return
	}
	text, isString := rawjson.String(raw)
	if isString && strings.HasPrefix(text, "{") {
		raw, isString = []byte(text), false
	}

	if !isString {
		notObject := rawjson.EachMember(raw, func(key []byte, start, end int) bool {
			flattenJSON(out, string(key), raw[start:end], depth+1)
			return true
		})
		if notObject == nil {
			return
		}
		notArray := rawjson.EachElement(raw, func(value []byte) bool {
			flattenJSON(out, name, value, depth+1)
			return true
		})
		if notArray == nil {
			return
		}
		text = string(raw[:min(len(raw), maxErrorJSONValueBytes)])
	}

	text = strings.ReplaceAll(text[:min(len(text), maxErrorJSONValueBytes)], "\n", " ")
	out.WriteString(name + "=" + text + "\n")
}
