package normalize

import (
	"bytes"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// usageFieldKind says which quantity a field of a provider's usage object holds. An "included" count is
// part of the prompt or output count, and an "extra" count is in addition to it.
type usageFieldKind uint8

// The kinds of fields in a provider's usage object. Those before numNumericFieldKinds hold a plain number. The
// others hold an object, an array or a string.
const (
	promptTokenCount             usageFieldKind = iota // prompt tokens, usually including cached tokens
	uncachedPromptTokenCount                           // prompt tokens, without cache reads and writes that are reported separately
	providerToolPromptTokenCount                       // extra prompt tokens of tools that the provider ran
	audioInput                                         // audio tokens included in the prompt
	imageInput                                         // image tokens included in the prompt
	audioOutput                                        // audio tokens included in the output
	imageOutput                                        // image tokens included in the output
	cacheReadIncludedInPrompt                          // tokens read from the cache, included in the prompt
	cacheReadExcludedFromPrompt                        // tokens read from the cache, in addition to the prompt
	cacheWriteIncludedInPrompt                         // tokens written to the cache, included in the prompt
	cacheWriteExcludedFromPrompt                       // tokens written to the cache, in addition to the prompt
	cacheWriteWithOneHourTTL                           // cache writes with a time to live of one hour
	cacheWriteWithFiveMinuteTTL                        // cache writes with a time to live of five minutes
	outputTokenCount                                   // generated tokens
	reasoningIncludedInOutput                          // reasoning tokens included in the output
	reasoningExcludedFromOutput                        // reasoning tokens in addition to the output
	totalTokenCount                                    // all prompt and output tokens
	webSearches                                        // web searches
	audioSeconds                                       // seconds of audio
	searchUnits                                        // Cohere's billing unit for reranking
	numNumericFieldKinds

	nestedUsageObject            // a nested JSON object with more usage fields
	promptDetails                // an object that breaks down the prompt tokens
	outputDetails                // an object that breaks down the output tokens
	promptBreakdown              // an array that breaks down the prompt tokens; see usageCounts.parseLabeledTokenCounts
	cacheReadBreakdown           // an array that splits the tokens read from the cache by media type
	outputBreakdown              // an array that breaks down the output tokens
	cacheWriteBreakdown          // an array that splits the tokens written to the cache by time to live
	perModelCallUsageArray       // an array of usage objects, one for each model call that the provider made
	promptIncludesCacheIndicator // a string that says whether the prompt count includes cached tokens
	serviceTier                  // the service tier in which the request was served
)

// usageFields is a read-only table of the fields that providers use in usage objects. If an object
// has two fields of the same kind, the larger count is used. Some servers deviate in whether a
// count is included or extra; usageCounts.normalize detects that from the total.
var usageFields = [...]struct {
	name string
	kind usageFieldKind
}{
	// OpenAI chat and most others: platform.openai.com/docs/api-reference/chat/object
	{"prompt_tokens", promptTokenCount},
	{"completion_tokens", outputTokenCount},
	{"total_tokens", totalTokenCount},
	{"prompt_tokens_details", promptDetails},
	{"completion_tokens_details", outputDetails},
	{"cached_tokens", cacheReadIncludedInPrompt}, // at the top level at Moonshot: promptfoo/promptfoo PR 10132
	{"cache_write_tokens", cacheWriteIncludedInPrompt},
	{"reasoning_tokens", reasoningIncludedInOutput}, // at the top level at SGLang: sgl-project/sglang PR 15562
	{"audio_tokens", audioInput},
	{"image_tokens", imageInput},

	// OpenAI responses: openai/openai-python, types/responses/response_usage.py
	{"input_tokens", uncachedPromptTokenCount},
	{"output_tokens", outputTokenCount},
	{"input_tokens_details", promptDetails},
	{"output_tokens_details", outputDetails},

	// DeepSeek: api-docs.deepseek.com/guides/kv_cache
	{"prompt_cache_hit_tokens", cacheReadIncludedInPrompt},

	// Mistral: vercel/ai PR 14889
	{"num_cached_tokens", cacheReadIncludedInPrompt},
	{"prompt_token_details", promptDetails},

	// Perplexity: docs.perplexity.ai/guides/pricing
	{"citation_tokens", providerToolPromptTokenCount},

	// LiteLLM and new-api: docs.litellm.ai/docs/completion/prompt_caching; QuantumNous/new-api, dto/openai_response.go
	{"cache_creation_tokens", cacheWriteIncludedInPrompt},
	{"cached_creation_tokens", cacheWriteIncludedInPrompt},
	{"usage_semantic", promptIncludesCacheIndicator},

	// Anthropic: platform.claude.com/docs/en/build-with-claude/prompt-caching.
	// LiteLLM and Qwen use these names, but include the counts in prompt_tokens.
	{"cache_read_input_tokens", cacheReadExcludedFromPrompt},
	{"cache_creation_input_tokens", cacheWriteExcludedFromPrompt},
	{"cache_creation", nestedUsageObject},
	{"ephemeral_1h_input_tokens", cacheWriteWithOneHourTTL},
	{"ephemeral_5m_input_tokens", cacheWriteWithFiveMinuteTTL},
	{"thinking_tokens", reasoningIncludedInOutput},
	{"server_tool_use", nestedUsageObject},
	{"web_search_requests", webSearches},
	// Anthropic reports the tokens of its internal model calls (context compaction, advisor models) only
	// in this field: platform.claude.com/docs/en/build-with-claude/compaction
	{"iterations", perModelCallUsageArray},

	// Gemini: ai.google.dev/api/generate-content#UsageMetadata
	{"promptTokenCount", promptTokenCount},
	{"toolUsePromptTokenCount", providerToolPromptTokenCount},
	{"cachedContentTokenCount", cacheReadIncludedInPrompt},
	{"candidatesTokenCount", outputTokenCount},
	{"thoughtsTokenCount", reasoningExcludedFromOutput},
	{"totalTokenCount", totalTokenCount},
	{"promptTokensDetails", promptBreakdown},
	{"cacheTokensDetails", cacheReadBreakdown},
	{"candidatesTokensDetails", outputBreakdown},

	// Bedrock: docs.aws.amazon.com/bedrock/latest/APIReference/API_runtime_TokenUsage.html
	{"inputTokens", uncachedPromptTokenCount},
	{"outputTokens", outputTokenCount},
	{"totalTokens", totalTokenCount},
	{"cacheReadInputTokens", cacheReadExcludedFromPrompt},
	{"cacheWriteInputTokens", cacheWriteExcludedFromPrompt},
	{"cacheDetails", cacheWriteBreakdown},

	// Ollama, also behind Open WebUI: ollama/ollama, docs/api.md
	{"prompt_eval_count", promptTokenCount},
	{"eval_count", outputTokenCount},

	// llama.cpp's timings: ggml-org/llama.cpp, tools/server/README.md
	{"prompt_n", uncachedPromptTokenCount},
	{"cache_n", cacheReadExcludedFromPrompt},
	{"predicted_n", outputTokenCount},

	{"usage", nestedUsageObject}, // inside Groq's x_groq

	// Anthropic's tier, fast mode and inference region, and Vertex AI's traffic type
	{"service_tier", serviceTier},
	{"speed", serviceTier},
	{"inference_geo", serviceTier},
	{"trafficType", serviceTier},

	{"seconds", audioSeconds}, // whisper-1: openai/openai-python, types/audio/transcription.py

	// Cohere: docs.cohere.com/reference/rerank
	{"billed_units", nestedUsageObject},
	{"search_units", searchUnits},
}

// usageCounts holds the numbers of one usage object as the provider reported them.
type usageCounts struct {
	byKind                  [numNumericFieldKinds]int64 // count of each usageFieldKind; 0 if it was not reported
	promptExcludesCache     bool                        // the object declares that the prompt count excludes cached tokens
	hasAnyTokenCount        bool                        // at least one count was reported, possibly 0
	hasInvalidField         bool                        // a field had an invalid value and was ignored
	serviceTier             string                      // service tier; empty if none was reported
	internalModelCallsUsage bulkhead.Usage              // total usage of the provider's internal model calls ("iterations")
}

// maxUsageNestingDepth is the nesting depth up to which objects inside a usage object are parsed.
const maxUsageNestingDepth = 3

// parseObject adds the fields of the JSON object raw to c. kind is the kind of the field that holds
// the object.
func (c *usageCounts) parseObject(raw []byte, kind usageFieldKind, depth int) {
	if rawjson.IsNull(raw) || depth > maxUsageNestingDepth {
		return
	}
	err := rawjson.EachMember(raw, func(name []byte, start, end int) bool {
		for i := range usageFields {
			if usageFields[i].name == string(name) {
				c.parseField(usageFields[i].kind, raw[start:end], kind, depth)
				break
			}
		}
		return true
	})
	if err != nil {
		c.hasInvalidField = true
	}
}

// parseField adds one field of the given kind to c. parent is the kind of the enclosing object.
func (c *usageCounts) parseField(kind usageFieldKind, value []byte, parent usageFieldKind, depth int) {
	switch kind {
	case promptIncludesCacheIndicator:
		c.promptExcludesCache = string(value) == `"anthropic"`
	case serviceTier:
		c.setTier(parseTier(value))
	case nestedUsageObject, promptDetails, outputDetails:
		c.parseObject(value, kind, depth+1)
	case promptBreakdown, cacheReadBreakdown, outputBreakdown, cacheWriteBreakdown:
		if !rawjson.IsNull(value) {
			c.parseLabeledTokenCounts(value, kind)
		}
	case perModelCallUsageArray:
		c.parsePerModelCallUsage(value, depth)
	case audioInput, imageInput:
		// An audio or image count is input or output depending on the details object that contains it.
		switch parent {
		case promptDetails:
			c.parseCount(kind, value)
		case outputDetails:
			c.parseCount(mediaOutputKindForInputKind(kind), value)
		}
	default:
		c.parseCount(kind, value)
	}
}

// mediaOutputKindForInputKind maps audioInput to audioOutput and imageInput to imageOutput.
func mediaOutputKindForInputKind(input usageFieldKind) usageFieldKind {
	return input - audioInput + audioOutput
}

// parseCount parses value as the count of the given kind, unless it is null.
func (c *usageCounts) parseCount(kind usageFieldKind, value []byte) {
	if rawjson.IsNull(value) {
		return
	}
	n, ok := rawjson.TokenCount(bytes.TrimSuffix(value, []byte(".0"))) // some servers write every number as a float
	if !ok {
		c.hasInvalidField = true
		return
	}
	c.byKind[kind] = max(c.byKind[kind], n)
	c.hasAnyTokenCount = true
}

// setTier records a service tier. Anthropic reports several fields at once; a special tier or speed
// takes precedence over the default tier and over the region "us".
func (c *usageCounts) setTier(name string) {
	replaceable := c.serviceTier == standardPriceServiceTier || c.serviceTier == "us"
	takesPrecedence := replaceable && name != standardPriceServiceTier
	if c.serviceTier == "" || takesPrecedence {
		c.serviceTier = name
	}
}

// parsePerModelCallUsage sets c.internalModelCallsUsage to the sum of a JSON array of usage objects.
func (c *usageCounts) parsePerModelCallUsage(list []byte, depth int) {
	var sum bulkhead.Usage
	err := rawjson.EachElement(list, func(raw []byte) bool {
		var iteration usageCounts
		iteration.parseObject(raw, nestedUsageObject, depth+1)
		u, valid := iteration.normalize(bulkhead.Messages)
		sum.Add(u)
		c.hasInvalidField = c.hasInvalidField || !valid
		return true
	})
	if err != nil {
		c.hasInvalidField = true
	}
	c.internalModelCallsUsage = sum
}

// fieldKindByTokenLabel maps the labels by which Gemini and Bedrock split a token count, a media type or a
// cache lifetime, to the kind of count. The table is read-only. Tokens with any other
// label are text.
var fieldKindByTokenLabel = map[string]usageFieldKind{
	"AUDIO": audioInput,
	"IMAGE": imageInput,
	"VIDEO": imageInput,
	"1h":    cacheWriteWithOneHourTTL,
	"5m":    cacheWriteWithFiveMinuteTTL,
}

// parseLabeledTokenCounts adds a JSON array of objects that each hold a label and a token count, as Gemini
// and Bedrock report them. listKind says which count the array breaks down.
func (c *usageCounts) parseLabeledTokenCounts(list []byte, listKind usageFieldKind) {
	err := rawjson.EachElement(list, func(entry []byte) bool {
		var kind usageFieldKind
		var n int64
		err := rawjson.EachMember(entry, func(_ []byte, start, end int) bool {
			if label, ok := rawjson.String(entry[start:end]); ok {
				kind = fieldKindByTokenLabel[label]
			} else if n, ok = rawjson.TokenCount(entry[start:end]); !ok {
				c.hasInvalidField = true
			}
			return true
		})

		switch {
		case err != nil:
			c.hasInvalidField = true
		case kind == promptTokenCount: // text, or an unknown label
		case listKind == outputBreakdown && kind <= imageInput:
			c.byKind[mediaOutputKindForInputKind(kind)] += n
		case listKind == cacheReadBreakdown: // cached media is priced as a cache read
			c.byKind[kind] -= n
		default:
			c.byKind[kind] += n
		}
		return true
	})
	if err != nil {
		c.hasInvalidField = true
	}
}

// normalize converts the counts to disjoint usage classes. Where servers differ in whether one
// count includes another, the total decides; if the counts still contradict each other, the larger
// is used. valid is false if a field was invalid or there was a contradiction.
func (c *usageCounts) normalize(endpoint bulkhead.Endpoint) (u bulkhead.Usage, valid bool) {
	cacheReads := max(c.byKind[cacheReadIncludedInPrompt], c.byKind[cacheReadExcludedFromPrompt])
	cacheWrites := max(c.byKind[cacheWriteIncludedInPrompt], c.byKind[cacheWriteExcludedFromPrompt],
		c.byKind[cacheWriteWithOneHourTTL]+c.byKind[cacheWriteWithFiveMinuteTTL])
	if endpoint == bulkhead.Embeddings {
		return toDisjointTokenCounts(max(c.byKind[promptTokenCount], c.byKind[uncachedPromptTokenCount],
			c.byKind[totalTokenCount]), cacheReads,
			cacheWrites, 0, 0), !c.hasInvalidField
	}

	in := c.totalPromptTokens(cacheReads + cacheWrites)
	out, hidden, consistent := c.totalOutputTokens(in)
	u = toDisjointTokenCounts(in, cacheReads, cacheWrites, out, hidden)
	reclassifyTokens(&u.CacheWriteHour, &u.CacheWrite, c.byKind[cacheWriteWithOneHourTTL])
	reclassifyTokens(&u.AudioInput, &u.Input, c.byKind[audioInput])
	reclassifyTokens(&u.ImageInput, &u.Input, c.byKind[imageInput])
	reclassifyTokens(&u.AudioOutput, &u.Output, c.byKind[audioOutput])
	reclassifyTokens(&u.ImageOutput, &u.Output, c.byKind[imageOutput])
	if c.internalModelCallsUsage != (bulkhead.Usage{}) && c.internalModelCallsUsage.Total() > u.Total() {
		u = c.internalModelCallsUsage
	}

	u.WebSearches = c.byKind[webSearches]
	u.AudioSeconds = c.byKind[audioSeconds]
	u.SearchUnits = c.byKind[searchUnits]
	return u, consistent && !c.hasInvalidField
}

// reclassifyTokens reclassifies up to n tokens: it subtracts them from the count *from and adds them to *to.
func reclassifyTokens(to, from *int64, n int64) {
	n = max(min(n, *from), 0)
	*to += n
	*from -= n
}

// totalPromptTokens returns the size of the whole prompt, including the cacheTokens that were read
// from or written to the cache.
func (c *usageCounts) totalPromptTokens(cacheTokens int64) int64 {
	in := max(c.byKind[promptTokenCount], c.byKind[uncachedPromptTokenCount])
	out := c.byKind[outputTokenCount]
	thinking := max(c.byKind[reasoningIncludedInOutput], c.byKind[reasoningExcludedFromOutput])
	unexplained := max(c.byKind[totalTokenCount]-in-c.byKind[providerToolPromptTokenCount]-out, 0) // tokens that appear only in the total

	onlyExtraCacheFields := c.byKind[cacheReadIncludedInPrompt]+c.byKind[cacheWriteIncludedInPrompt] == 0
	totalAllowsExtra := c.byKind[promptTokenCount] == 0 || c.byKind[totalTokenCount] == 0 || unexplained >= cacheTokens
	namesImplyExtra := onlyExtraCacheFields && totalAllowsExtra
	cacheIsExtra := c.promptExcludesCache || namesImplyExtra

	switch {
	case in == 0 && unexplained > 0: // the prompt count is missing
		in = unexplained
		if thinking > out {
			in = max(in-thinking, 0)
		}
		cacheIsExtra = false
	case out == 0 && thinking == 0: // no output was reported, so the rest of the total is output
	case unexplained > 0 && unexplained == c.byKind[audioInput]:
		// Mistral excludes audio from the prompt count. A recorded response had 6 prompt_tokens,
		// 375 audio_tokens, 2 completion_tokens and 383 total_tokens.
		in += unexplained
	case unexplained > 0:
		explainedByCache := unexplained == cacheTokens && unexplained != thinking
		explainedByBoth := unexplained == cacheTokens+thinking
		cacheIsExtra = cacheIsExtra || explainedByCache || explainedByBoth
	}

	if cacheIsExtra || cacheTokens > in {
		in += cacheTokens
	}
	return in + c.byKind[providerToolPromptTokenCount]
}

// totalOutputTokens returns the number of generated tokens and how many of them are hidden
// reasoning, given a prompt of in tokens. consistent is false if the counts contradict each other.
func (c *usageCounts) totalOutputTokens(in int64) (out, hidden int64, consistent bool) {
	out = c.byKind[outputTokenCount]
	hidden = max(c.byKind[reasoningIncludedInOutput], c.byKind[reasoningExcludedFromOutput])
	unexplained := max(c.byKind[totalTokenCount]-in-out, 0) // tokens that appear only in the total
	switch {
	case out == 0 && hidden == 0: // the output count is missing
		return unexplained, 0, true
	case hidden == 0: // Gemini's OpenAI-compatible API omits reasoning: mozilla-ai/any-llm issue 1290
		return out + unexplained, unexplained, true
	case unexplained >= hidden: // xAI excludes reasoning from the output count: docs.x.ai
		return out + unexplained, unexplained, unexplained == hidden
	case c.byKind[reasoningExcludedFromOutput] > 0 && c.byKind[totalTokenCount] == 0,
		hidden/2 > out: // Perplexity's deep research excludes reasoning from both the output count and the total
		return out + hidden, hidden, true
	}
	all := max(out, hidden, out+unexplained)
	return all, hidden + all - max(out, hidden), hidden <= out && unexplained == 0
}
