package normalize

import (
	"bytes"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// meaning is what a member of a usage object counts.
type meaning uint8

const (
	prompt       meaning = iota // prompt tokens, usually with those of the cache
	promptBeside                // prompt tokens; those of the cache are beside them if they have names of their own
	toolPrompt                  // prompt tokens of tools that the provider ran, beside prompt
	sound                       // tokens of sound, among prompt
	pictures                    // tokens of pictures, among prompt
	soundOut                    // the same two, among output
	picturesOut
	cached          // tokens read from the cache, among prompt
	readBeside      // the same, beside prompt
	written         // tokens written to the cache, among prompt
	writtenBeside   // the same, beside prompt
	writtenHour     // tokens written to the cache for an hour, among written
	writtenShort    // tokens written to the cache for minutes, among written
	output          // generated tokens
	reasoning       // hidden generated tokens, among output
	reasoningBeside // the same, beside output
	total           // all tokens
	searches        // searches in the web
	seconds         // of sound
	searchUnits     // Cohere's, for reranking
	meanings        // number of those above

	details       // an object with further counts
	promptDetails // the same, of the prompt
	outputDetails // the same, of the output
	promptParts   // a list of the prompt's parts: see counts.parts
	cachedParts   // the same, of the tokens read from the cache
	outputParts   // the same, of the output
	writtenParts  // the same, of the tokens written to the cache
	rounds        // a list of usage objects: what the models were asked for one answer
	semantics     // says where the tokens of the cache are
	tier          // the service tier in which the request was served
)

// dialect is what the members of usage objects mean, in the words of all servers. If two
// names for one count stand in one object, the larger number counts. Not every server keeps
// to what is said here of "among" and "beside": see counts.usage.
var dialect = [...]struct {
	name string
	is   meaning
}{
	// OpenAI chat and most others: platform.openai.com/docs/api-reference/chat/object
	{"prompt_tokens", prompt},
	{"completion_tokens", output},
	{"total_tokens", total},
	{"prompt_tokens_details", promptDetails},
	{"completion_tokens_details", outputDetails},
	{"cached_tokens", cached}, // beside prompt_tokens at Moonshot: promptfoo/promptfoo PR 10132
	{"cache_write_tokens", written},
	{"reasoning_tokens", reasoning}, // beside completion_tokens at SGLang: sgl-project/sglang PR 15562
	{"audio_tokens", sound},
	{"image_tokens", pictures},

	// OpenAI responses: openai/openai-python, types/responses/response_usage.py
	{"input_tokens", promptBeside},
	{"output_tokens", output},
	{"input_tokens_details", promptDetails},
	{"output_tokens_details", outputDetails},

	// DeepSeek: api-docs.deepseek.com/guides/kv_cache
	{"prompt_cache_hit_tokens", cached},

	// Mistral: vercel/ai PR 14889
	{"num_cached_tokens", cached},
	{"prompt_token_details", promptDetails},

	// Perplexity: docs.perplexity.ai/guides/pricing
	{"citation_tokens", toolPrompt},

	// LiteLLM and new-api: docs.litellm.ai/docs/completion/prompt_caching; QuantumNous/new-api, dto/openai_response.go
	{"cache_creation_tokens", written},
	{"cached_creation_tokens", written},
	{"usage_semantic", semantics},

	// Anthropic: platform.claude.com/docs/en/build-with-claude/prompt-caching; LiteLLM and Qwen have them among prompt_tokens
	{"cache_read_input_tokens", readBeside},
	{"cache_creation_input_tokens", writtenBeside},
	{"cache_creation", details},
	{"ephemeral_1h_input_tokens", writtenHour},
	{"ephemeral_5m_input_tokens", writtenShort},
	{"thinking_tokens", reasoning},
	{"server_tool_use", details},
	{"web_search_requests", searches},
	{"iterations", rounds}, // compaction and advisors count here only: platform.claude.com/docs/en/build-with-claude/compaction

	// Gemini: ai.google.dev/api/generate-content#UsageMetadata
	{"promptTokenCount", prompt},
	{"toolUsePromptTokenCount", toolPrompt},
	{"cachedContentTokenCount", cached},
	{"candidatesTokenCount", output},
	{"thoughtsTokenCount", reasoningBeside},
	{"totalTokenCount", total},
	{"promptTokensDetails", promptParts},
	{"cacheTokensDetails", cachedParts},
	{"candidatesTokensDetails", outputParts},

	// Bedrock: docs.aws.amazon.com/bedrock/latest/APIReference/API_runtime_TokenUsage.html
	{"inputTokens", promptBeside},
	{"outputTokens", output},
	{"totalTokens", total},
	{"cacheReadInputTokens", readBeside},
	{"cacheWriteInputTokens", writtenBeside},
	{"cacheDetails", writtenParts},

	// Ollama, also behind Open WebUI: ollama/ollama, docs/api.md
	{"prompt_eval_count", prompt},
	{"eval_count", output},

	// llama.cpp's timings: ggml-org/llama.cpp, tools/server/README.md
	{"prompt_n", promptBeside},
	{"cache_n", readBeside},
	{"predicted_n", output},

	{"usage", details}, // inside Groq's x_groq

	// Anthropic, with speed for its fast mode, and where it ran; Vertex
	{"service_tier", tier},
	{"speed", tier},
	{"inference_geo", tier},
	{"trafficType", tier},

	{"seconds", seconds}, // whisper-1: openai/openai-python, types/audio/transcription.py

	// Cohere: docs.cohere.com/reference/rerank
	{"billed_units", details},
	{"search_units", searchUnits},
}

// counts are the numbers of one usage object, by meaning; 0 = not given.
type counts struct {
	n      [meanings]int64
	beside bool // the object says that the tokens of the cache are beside the prompt
	any    bool // there was a count, perhaps 0
	odd    bool // a member was not what it should be
	tier   string
	rounds bulkhead.Usage
}

// read adds the members of the object in raw, which is of a kind of details.
// A member that is odd is left out.
func (c *counts) read(raw []byte, kind meaning, depth int) {
	if rawjson.IsNull(raw) || depth > maxDetails {
		return
	}
	if rawjson.EachMember(raw, func(name []byte, start, end int) bool {
		for i := range dialect {
			if dialect[i].name == string(name) {
				c.member(dialect[i].is, raw[start:end], kind, depth)
				break
			}
		}
		return true
	}) != nil {
		c.odd = true
	}
}

// maxDetails is how deep objects of details lie inside each other at most.
const maxDetails = 3

func (c *counts) member(is meaning, value []byte, in meaning, depth int) {
	switch {
	case is == semantics:
		c.beside = string(value) == `"anthropic"`
	case is == tier:
		if t := tierOf(value); c.tier == "" || t != usual && (c.tier == usual || c.tier == "us") {
			c.tier = t
		}
	case is == details || is == promptDetails || is == outputDetails:
		c.read(value, is, depth+1)
	case is >= promptParts && is <= writtenParts && !rawjson.IsNull(value):
		c.parts(value, is)
	case is == rounds:
		var sum bulkhead.Usage
		c.odd = rawjson.EachElement(value, func(round []byte) bool {
			var n counts
			n.read(round, details, depth+1)
			u, sound := n.usage(bulkhead.Messages)
			sum.Add(u)
			c.odd = c.odd || !sound
			return true
		}) != nil || c.odd
		c.rounds = sum
	case (is == sound || is == pictures) && in == outputDetails:
		c.member(is+soundOut-sound, value, details, depth)
	case (is == sound || is == pictures) && in != promptDetails || rawjson.IsNull(value):
	default:
		n, ok := rawjson.TokenCount(bytes.TrimSuffix(value, []byte(".0"))) // some write every number as a float
		c.n[is], c.any, c.odd = max(c.n[is], n), c.any || ok, c.odd || !ok
	}
}

// partNames is a read-only table of the parts that counts are split into. Text is the rest.
var partNames = map[string]meaning{"AUDIO": sound, "IMAGE": pictures, "VIDEO": pictures, "1h": writtenHour, "5m": writtenShort}

// parts adds a list of objects, each with the name of a part and its tokens.
func (c *counts) parts(list []byte, of meaning) {
	c.odd = rawjson.EachElement(list, func(part []byte) bool {
		var is meaning
		var n int64
		bad := rawjson.EachMember(part, func(_ []byte, start, end int) bool {
			if name, ok := rawjson.String(part[start:end]); ok {
				is = partNames[name]
			} else if n, ok = rawjson.TokenCount(part[start:end]); !ok {
				c.odd = true
			}
			return true
		})
		switch {
		case bad != nil:
			c.odd = true
		case is == prompt:
		case of == outputParts && is <= pictures:
			c.n[is+soundOut-sound] += n
		case of == cachedParts: // they have a price of their own
			c.n[is] -= n
		default:
			c.n[is] += n
		}
		return true
	}) != nil || c.odd
}

// usage returns the counts in disjoint classes. Where servers differ in what is among what,
// the total decides; what still contradicts is read as the larger number. whole is false if
// something was odd or contradicts.
func (c *counts) usage(e bulkhead.Endpoint) (u bulkhead.Usage, whole bool) {
	hit, write := max(c.n[cached], c.n[readBeside]), max(c.n[written], c.n[writtenBeside], c.n[writtenHour]+c.n[writtenShort])
	if e == bulkhead.Embeddings {
		return divide(max(c.n[prompt], c.n[promptBeside], c.n[total]), hit, write, 0, 0), !c.odd
	}
	in := c.input(hit + write)
	out, hidden, fits := c.generated(in)
	u = divide(in, hit, write, out, hidden)
	move(&u.CacheWriteHour, &u.CacheWrite, c.n[writtenHour])
	move(&u.AudioInput, &u.Input, c.n[sound])
	move(&u.ImageInput, &u.Input, c.n[pictures])
	move(&u.AudioOutput, &u.Output, c.n[soundOut])
	move(&u.ImageOutput, &u.Output, c.n[picturesOut])
	if c.rounds != (bulkhead.Usage{}) && c.rounds.Total() > u.Total() {
		u = c.rounds
	}
	u.WebSearches, u.AudioSeconds, u.SearchUnits = c.n[searches], c.n[seconds], c.n[searchUnits]
	return u, fits && !c.odd
}

// move takes up to n tokens out of a class into one of its parts.
func move(part, class *int64, n int64) {
	n = max(min(n, *class), 0)
	*part += n
	*class -= n
}

// input returns the tokens of the whole prompt, of which cache were read from the cache or
// written to it.
func (c *counts) input(cache int64) int64 {
	in, out, think := max(c.n[prompt], c.n[promptBeside]), c.n[output], max(c.n[reasoning], c.n[reasoningBeside])
	rest := max(c.n[total]-in-c.n[toolPrompt]-out, 0) // what only the total has
	beside := c.beside || c.n[cached]+c.n[written] == 0 && (c.n[prompt] == 0 || c.n[total] == 0 || rest >= cache)
	switch {
	case in == 0 && rest > 0: // the prompt was left out
		if in = rest; think > out {
			in = max(in-think, 0)
		}
		beside = false
	case out == 0 && think == 0: // the output was left out
	case rest > 0 && rest == c.n[sound]: // Mistral: a live answer had 6 prompt_tokens, 375 audio_tokens, 2 completion_tokens, 383 total_tokens
		in += rest
	case rest > 0:
		beside = beside || rest == cache && rest != think || rest == cache+think
	}
	if beside || cache > in {
		in += cache
	}
	return in + c.n[toolPrompt]
}

// generated returns the generated tokens, and how many of them are hidden, for a prompt of
// in tokens. sound is false if the counts contradict.
func (c *counts) generated(in int64) (out, hidden int64, sound bool) {
	out, hidden = c.n[output], max(c.n[reasoning], c.n[reasoningBeside])
	rest := max(c.n[total]-in-out, 0)
	switch {
	case out == 0 && hidden == 0: // the output was left out
		return rest, 0, true
	case hidden == 0: // Gemini behind OpenAI's names: mozilla-ai/any-llm issue 1290
		return out + rest, rest, true
	case rest >= hidden: // beside the output: xAI, docs.x.ai
		return out + rest, rest, rest == hidden
	case c.n[reasoningBeside] > 0 && c.n[total] == 0,
		hidden/2 > out: // Perplexity's deep research counts it nowhere else
		return out + hidden, hidden, true
	}
	all := max(out, hidden, out+rest)
	return all, hidden + all - max(out, hidden), hidden <= out && rest == 0
}
