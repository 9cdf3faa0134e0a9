package normalize

import (
	"regexp"
	"strings"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// sign is what a kind of server writes into its errors: a regular expression for the
// lines that flatten makes. It begins with plain letters, by which it is found fast. Only
// what is named in braces is taken out of an error:
//
//	{limit} {given}  numbers: what is allowed, and what the request has
//	{field} {use}    names of fields: the one at fault, and the one to use instead
//	{wait}           when to ask again
//	{code}           a word of OpenAI's own for a mistake in the request
//	(?P<say>...)     words of the sign itself: clients look for them, and mend their next request
type sign struct {
	code  bulkhead.Code // what the words say about the error; "" = nothing, they only explain it
	words string
}

const (
	tooLong = bulkhead.CodeContextLengthExceeded
	noMoney = bulkhead.CodeUpstreamQuotaExhausted
)

// signs is a read-only table of all signs; of those with a code the first one found
// decides. Behind each stands who writes so. Where no file is named, the words are those
// that agents look for: badlogic/pi-mono packages/ai/src/utils/overflow.ts.
var signs = [...]sign{
	// Money and keys: some come with the status of a client's mistake or of a short limit.
	{noMoney, `\n(?:code|type)=(?:insufficient_quota|credit_balance_exhausted|exceeded_current_quota_error)\n`}, // OpenAI, Moonshot
	{noMoney, `\n(?:code|type|error_code)=(?:billing_\w+|(?:\w+_)?spend_limit_(?:exceeded|reached))\n`},         // OpenAI, Anthropic
	{noMoney, `credit balance is too low`},                          // Anthropic, with 400
	{noMoney, `\nquotaId=\w*PerDay`},                                // Gemini: google.rpc.QuotaFailure
	{bulkhead.CodeUpstreamAuthFailed, `\nreason=API_KEY_INVALID\n`}, // Gemini, with 400

	// Limits of a minute. A request above the whole limit never passes, whoever waits.
	{bulkhead.CodeUpstreamTooLarge, `Request too large for .*: Limit {limit}, Requested {given}`}, // OpenAI, Groq
	{bulkhead.CodeUpstreamRateLimited, `\n(?:code|type|status)=(?:rate_limit_\w+|too_many_requests|slow_down|RESOURCE_EXHAUSTED)\n`},
	{bulkhead.CodeUpstreamOverloaded, `\n(?:code|type|status)=(?:(?:engine_)?overloaded_error|server_is_overloaded|unavailable_error|UNAVAILABLE)\n`},

	// The prompt does not fit into the model.
	{tooLong, `maximum context length (?:is|of) {limit}`},                                                 // OpenAI, Azure, vLLM, SGLang, DeepSeek, OpenRouter, LiteLLM
	{tooLong, `t \(length {given}\) is longer than the maximum model length of {limit}`},                  // vLLM: vllm/v1/engine/input_processor.py
	{tooLong, `The input \({given} tokens\) is longer than the model's context length \({limit}`},         // SGLang: srt/managers/tokenizer_manager.py; Together
	{tooLong, `nput length \(?{given}\)? exceeds (?:the |model's )?maximum [a-z ]*length [of (]*{limit}`}, // LiteLLM, OpenRouter
	{tooLong, `\ntype=exceed_context_size_error\n`},                                                       // llama.cpp: tools/server/server-common.cpp
	{tooLong, `exceeds the available context size`},                                                       // llama.cpp, with 500 in older builds
	{tooLong, "`inputs` must have less than {limit} tokens. Given: {given}"},                              // TGI, TEI: router/src/validation.rs
	{tooLong, "`inputs` tokens \\+ `max_new_tokens` must be <= {limit}"},                                  // TGI
	{tooLong, `rompt contains {given} tokens.* too large for model with {limit} maximum context`},         // Mistral
	{tooLong, `rompt too long`},                                                                                 // Ollama, Z.ai
	{tooLong, `input length exceeds the context length`},                                                        // Ollama: embeddings
	{tooLong, `rompt is too long(?:: {given} tokens > {limit})?`},                                               // Anthropic
	{tooLong, `exceed context limit: \d+ \+ \d+ > {limit}`},                                                     // Anthropic, with max_tokens
	{tooLong, `input token count (?:\({given}\) )?exceeds the maximum number of tokens(?: allowed \({limit})?`}, // Gemini
	{tooLong, `maximum prompt length is {limit} but the request contains {given}`},                              // xAI
	{tooLong, `greater than the context length(?: \(n_keep: {given}\s*>= n_ctx: {limit})?`},                     // LM Studio
	{tooLong, `exceeded model token limit: {limit} \(requested: {given}`},                                       // Moonshot
	{tooLong, `ange of input length should be \[\d+, {limit}`},                                                  // Qwen
	{tooLong, `token count of {given} exceeds the limit of {limit}`},                                            // Copilot
	{tooLong, `nput is too long for requested model`},                                                           // Bedrock
	{tooLong, `context window exceeds limit`},                                                                   // MiniMax
	{tooLong, `=litellm.ContextWindowExceededError`},
	{tooLong, `\ncode=(?:context_length_exceeded|model_context_window_exceeded)\n`}, // OpenAI, Z.ai
	{"", `total of (?:at least )?{given} tokens`},                                   // vLLM: vllm/renderers/params.py; SGLang
	{"", `requested (?:about )?{given} tokens`},                                     // vLLM, OpenRouter
	{"", `resulted in {given} tokens`},                                              // OpenAI
	{"", `contains (?:at least )?{given} input tokens`},                             // vLLM
	{"", `\nn_ctx={limit}\n`},                                                       // llama.cpp
	{"", `\nn_prompt_tokens={given}\n`},                                             // llama.cpp
	{"", `Input tokens exceed the configured limit of {limit}`},                     // OpenAI

	// Other mistakes in a request.
	{bulkhead.CodeContentFilter, `\n(?:code=(?:content_filter|content_policy_violation|data_inspection_failed)\n|flagged_input=)`}, // OpenAI, Azure, Qwen, OpenRouter
	{"", `\ncode={code}\n`},
	{"", `\nparam={field}\n`},                                                            // OpenAI
	{"", `\nloc=(?:body\nloc=)?{field}\n`},                                               // FastAPI: vLLM, SGLang, Mistral
	{"", `'loc': \('body', '{field}'`},                                                   // the same as text: vLLM
	{"", `is too large: {given}\. ?This model supports at most {limit}`},                 // OpenAI
	{"", `(?P<field>max_tokens): {given} > {limit}, which`},                              // Anthropic
	{"", `valid range of {field} is \[\d+, {limit}\]`},                                   // DeepSeek
	{"", `xpected an? \w+ with \w+ length {limit}, but got an? \w+ with length {given}`}, // OpenAI
	{"", `xpected a value [<>]=? {limit}(?:, but got {given})?`},                         // OpenAI, Volcano
	{"", `\n(?:le|lt|ge|gt|max_length|min_length)={limit}\n`},                            // FastAPI
	{"", `batch size {given} > maximum allowed batch size {limit}`},                      // TEI: core/src/infer.rs
	{"", `maximum: {given} bytes > {limit} bytes`},                                       // Anthropic: pictures
	{"", `Use '{use}' instead`},                                                          // OpenAI
	{"", `message={field}: (?P<say>Extra inputs are not permitted)`},                     // Anthropic: anthropics/claude-code issue 21612
	{"", "message={field}: (?P<say>Invalid `signature` in `thinking` block)"},
	{"", `message=messages: (?P<say>Unexpected role "system"\. The Messages API accepts a top-level .system. parameter, not "system" as an input message role)`}, // anthropics/claude-code issue 63469
	{"", "message=(?P<say>Unexpected value\\(s\\) (?:`[a-z0-9-]+-20\\d\\d-\\d\\d-\\d\\d`(?:, )?)+ for the `anthropic-beta` header)"},                             // anthropics/claude-code issue 13770

	// When to ask again.
	{"", `\n(?:retryDelay|retry_after|estimated_time)={wait}\n`}, // Gemini: google.rpc.RetryInfo; LiteLLM; Hugging Face
	{"", `ry(?: again)? (?:in|after) {wait}`},                    // OpenAI "1.5s", Groq "1m23.4s", Azure "26 seconds"
}

// ownCodes are the words of OpenAI's API that tell a client its mistake.
const ownCodes = `(?:invalid|unsupported|missing_required|unknown)_(?:value|type|parameter|json_schema|function_parameters|prompt)|` +
	`(?:string|array|integer|decimal)_(?:above|below)_(?:max|min)_(?:length|value)|` +
	`invalid_(?:base64_)?image(?:_url|_format|_mode)?|image_(?:too_large|too_small|parse_error|file_too_large|file_not_found|content_policy_violation)|` +
	`unsupported_image_media_type|empty_image_file|failed_to_download_image|content_policy_violation|previous_response_not_found|(?:cyber|bio)_policy`

// patterns returns the compiled words of signs, in their order.
var patterns = sync.OnceValue(func() (p [len(signs)]*regexp.Regexp) {
	const number = `-?\d+(?:\.\d+)?`
	groups := strings.NewReplacer("{limit}", "(?P<limit>"+number+")", "{given}", "(?P<given>"+number+")", "{code}", "(?P<code>"+ownCodes+")",
		"{field}", `(?P<field>[\w.\[\]]+)`, "{use}", `(?P<use>max_\w+_tokens)`, "{wait}", "(?P<wait>(?:"+number+" ?[a-z]*)+)")
	for i := range signs {
		p[i] = regexp.MustCompile(groups.Replace(signs[i].words))
	}
	return p
})

// read returns what the first sign with a code says, and the groups of all signs that
// were found; of two with the same group the first one counts.
func read(text string) (code bulkhead.Code, groups map[string]string) {
	groups = map[string]string{}
	for i, p := range patterns() {
		m := p.FindStringSubmatch(text)
		if m == nil {
			continue
		}
		if code == "" {
			code = signs[i].code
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
	maxText  = 8 << 10 // bytes of an error that signs are searched in
	maxValue = 1 << 10 // bytes of one of its texts
	maxNest  = 8
)

// flatten writes the JSON of an error as lines "name=value", whatever its form:
// an object, a list of them, a text, JSON within a text. Elements have the name of their
// list. Left out is what a server repeats of the request.
func flatten(out *strings.Builder, name string, raw []byte, depth int) {
	if name == "input" || rawjson.IsNull(raw) || depth > maxNest || out.Len() > maxText {
		return
	}
	text, ok := rawjson.String(raw)
	if ok && strings.HasPrefix(text, "{") {
		raw, ok = []byte(text), false
	}
	switch {
	case ok:
	case rawjson.EachMember(raw, func(key []byte, start, end int) bool {
		flatten(out, string(key), raw[start:end], depth+1)
		return true
	}) == nil:
		return
	case rawjson.EachElement(raw, func(value []byte) bool { flatten(out, name, value, depth+1); return true }) == nil:
		return
	default:
		text = string(raw[:min(len(raw), maxValue)])
	}
	text = strings.ReplaceAll(text[:min(len(text), maxValue)], "\n", " ")
	out.WriteString(name + "=" + text + "\n")
}
