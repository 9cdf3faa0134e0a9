package scan

import "unicode/utf8"

// fieldKind tells how the scanner treats a top-level field.
type fieldKind uint8

const (
	fieldUnknown fieldKind = iota // not a known field
	fieldModel
	fieldStream
	fieldStreamOptions
	fieldMaxOutput // a limit on output tokens
	fieldMinOutput // a number of output tokens that the response must be allowed to reach
	fieldThinking  // an object that may contain a thinking budget
	fieldPrediction
	fieldN
	fieldBestOf
	fieldServiceTier
	fieldBackground
	fieldPrompt        // the field "prompt"
	fieldPromptContent // other content that becomes part of the prompt
	fieldMedia         // media that become part of the prompt
	fieldTools
	fieldProviderObjectReference // refers to an object that the provider stores
	fieldOptions                 // an options object that may refer to data stored at the provider, or limit output tokens
	fieldHostedTools             // makes the provider run tools
	fieldNotInspected            // a known field whose value is not inspected
	fieldUpstreamOverride        // would select the upstream host or its credential
)

// maxKnownFieldNameBytes is the length in bytes of the longest name that classifyField knows.
const maxKnownFieldNameBytes = 32

// classifyField returns the kind of the field with exactly this key.
func classifyField(key []byte) fieldKind {
	switch string(key) {
	case "model":
		return fieldModel
	case "stream":
		return fieldStream
	case "stream_options":
		return fieldStreamOptions
	case "max_tokens", "max_completion_tokens", "max_output_tokens",
		"n_predict", "num_predict", "max_new_tokens": // llama.cpp, Ollama, TGI and SGLang
		return fieldMaxOutput
	case "min_tokens", "min_new_tokens", "budget_tokens", "thinking_budget", "thinking_token_budget", "thinking_budget_tokens":
		return fieldMinOutput
	case "thinking", "reasoning", "chat_template_kwargs":
		return fieldThinking
	case "prediction":
		return fieldPrediction
	case "n":
		return fieldN
	case "best_of":
		return fieldBestOf
	case "service_tier":
		return fieldServiceTier
	case "background":
		return fieldBackground
	case "prompt":
		return fieldPrompt
	case "messages", "input", "system", "instructions":
		return fieldPromptContent
	case "image", "images", "mask", "image_url":
		return fieldMedia
	case "tools", "functions":
		return fieldTools
	case "previous_response_id", "conversation", "cached_content", "preset": // preset is OpenRouter's
		return fieldProviderObjectReference
	case "container", "audio", "background_options", "prompt_cache_options", "diagnostics", "extra_body", "options":
		return fieldOptions
	case "web_search_options", "search_parameters", "enable_search", "mcp_servers", "plugins":
		return fieldHostedTools
	case "temperature", "top_p", "top_k", "stop", "stop_sequences", "seed", "user", "metadata", "safety_identifier",
		"prompt_cache_key", "tool_choice", "function_call", "parallel_tool_calls", "response_format", "text",
		"encoding_format", "dimensions", "reasoning_effort", "modalities",
		"logprobs", "top_logprobs", "logit_bias", "presence_penalty", "frequency_penalty", "store", "suffix", "echo",
		"truncation", "include", "verbosity", "max_tool_calls", "betas":
		return fieldNotInspected
	case "api_base", "api_key", "api_host", "api_type", "base_url", "custom_host", "custom_llm_provider", "endpoint_url",
		"proxy_url", "target_url", "upstream_url", "azure_endpoint", "azure_ad_token", "extra_headers",
		"litellm_params", "litellm_credential_name", "user_config", "model_list", "router_settings_override",
		"aws_access_key_id", "aws_secret_access_key", "aws_session_token", "aws_bedrock_runtime_endpoint",
		"vertex_credentials":
		return fieldUpstreamOverride
	}
	return fieldUnknown
}

// classifyFieldIgnoringCase is like classifyField, but ignores case as a lenient parser would.
func classifyFieldIgnoringCase(key []byte) fieldKind {
	var buf [maxKnownFieldNameBytes]byte
	folded, ok := foldCase(&buf, key)
	if !ok {
		return fieldUnknown
	}
	return classifyField(folded)
}

// foldCase writes key to buf in lowercase ASCII. It returns false if no parser could mistake key for
// a known name. Besides A-Z, it folds the letters that some case-insensitive comparisons equate with
// ASCII: the long s and the Kelvin sign (Go, Unicode simple folding), and the Turkish i's (Java).
func foldCase(buf *[maxKnownFieldNameBytes]byte, key []byte) ([]byte, bool) {
	if len(key) > 3*maxKnownFieldNameBytes {
		return nil, false
	}
	k := 0
	for i := 0; i < len(key); k++ {
		r, size := utf8.DecodeRune(key[i:])
		i += size
		switch {
		case k == maxKnownFieldNameBytes:
			return nil, false
		case r >= 'A' && r <= 'Z':
			r += 'a' - 'A'
		case r == 'ſ':
			r = 's'
		case r == '\u212a': // Kelvin sign
			r = 'k'
		case r == 'İ' || r == 'ı':
			r = 'i'
		case r >= utf8.RuneSelf:
			return nil, false
		}
		buf[k] = byte(r)
	}
	return buf[:k], true
}
