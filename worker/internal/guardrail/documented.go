package guardrail

import (
	"regexp"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// documentedRequestFields is the read-only set of request fields in the published APIs as of December
// 2026. The groups are OpenAI, Anthropic, reranking, and the sampling and formatting options of
// other servers. Fields that reach beyond the request (its priority or ID, or a server's templates
// and caches) are left out on purpose. The route permission unknown_fields governs all other fields.
var documentedRequestFields = wordSet(`
audio background best_of chunking_strategy client_metadata context_management conversation dimensions echo
encoding_format file frequency_penalty function_call functions image images include input input_fidelity
instructions known_speaker_names known_speaker_references language logit_bias logprobs mask
max_completion_tokens max_output_tokens max_tokens max_tool_calls messages metadata modalities model
moderation n output_compression output_format parallel_tool_calls partial_images prediction presence_penalty
previous_response_id prompt prompt_cache_key prompt_cache_retention quality reasoning reasoning_effort
response_format safety_identifier seed service_tier size speed stop store stream stream_format stream_options
style suffix temperature text timestamp_granularities tool_choice tools top_logprobs top_p truncation user
verbosity voice web_search_options

anthropic_beta anthropic_version betas cache_control container fallbacks inference_geo mcp_servers
output_config stop_sequences system thinking top_k

documents embedding_type input_type max_chunks_per_doc max_tokens_per_doc normalized query rank_fields
return_documents task top_n truncate

add_generation_prompt add_special_tokens allowed_token_ids bad_words continue_final_message do_sample ebnf
enable_search enable_thinking fallback format grammar guided_choice guided_grammar guided_json guided_regex
ignore_eos include_reasoning include_stop_str_in_output json_schema length_penalty max_new_tokens min_p
min_tokens mirostat mirostat_eta mirostat_tau models n_predict no_stop_trim num_predict options plugins
prompt_logprobs provider random_seed reasoning_budget reasoning_format regex repeat_last_n repeat_penalty
repetition_penalty return_token_ids route safe_prompt search_parameters separate_reasoning skip_special_tokens
spaces_between_special_tokens stop_token_ids stream_reasoning structured_outputs think thinking_budget
thinking_token_budget timings_per_token tool_stream transforms truncate_prompt_tokens typical_p usage
use_beam_search
`)

func wordSet(words string) map[string]bool {
	set := map[string]bool{}
	for word := range strings.FieldsSeq(words) {
		set[word] = true
	}
	return set
}

// riskyUnknownFieldsPermission is the name of the route permission for undocumented request fields that may make the
// provider contact an address or use another model, tool or tier. Routes strip such fields by default.
const riskyUnknownFieldsPermission = manifest.UnknownFields + "_beyond"

// providerFeatureNamePattern matches the parts of a field name that suggest other models, tools, hosts or tiers.
const providerFeatureNamePattern = `model|tool|server|plugin|search|url|host|endpoint|hook|callback|fallback|tier|priority`

// optionalFeaturePattern matches the features that a client may turn off without a permission. Hooks,
// callbacks and plugins are not among them, because a provider's own guardrails may run in those.
const optionalFeaturePattern = `(?:fallbacks?|tools?|(?:web[_-]?)?search)`

var (
	// urlOrEscapedASCIIRegexp matches a URL, and ASCII that is written as an escape sequence to evade matching.
	urlOrEscapedASCIIRegexp = regexp.MustCompile(`(?i)://|\\u00[2-7]`)

	// providerFeatureFieldRegexp matches a JSON member whose name contains one of providerFeatureNamePattern. It
	// captures the name, and the value if that is a number, a boolean or null.
	providerFeatureFieldRegexp = regexp.MustCompile(`(?i)"([^"]*(?:` + providerFeatureNamePattern + `)[^"]*)"\s*:\s*([\w.+-]*)`)

	// featureDisablingFieldRegexp matches a name and a JSON literal, joined by a colon, that turn an optional feature
	// off. It matches whole names, because a longer name can mean the opposite ("skip_tool_approval"),
	// and because 0 can also be an index or the highest priority.
	featureDisablingFieldRegexp = regexp.MustCompile(`(?i)^(?:` +
		`(?:disable|no|skip)[_-]?` + optionalFeaturePattern + `:true|` +
		`(?:(?:allow|enable|use)[_-]?)?` + optionalFeaturePattern + `:false|` +
		optionalFeaturePattern + `[_-]?(?:disabled:true|enabled:false)|` +
		`max[_-]?` + optionalFeaturePattern + `:0)$`)
)

// mayEnableProviderFeature reports whether an undocumented field may make the provider contact an address
// or use another model, tool or tier. Names are matched by substring at any depth, so the value
// decides: a member that only turns a feature off is harmless, and stripping it would lift a
// restriction that the client asked for.
func mayEnableProviderFeature(name string, value []byte) bool {
	member := `"` + name + `":` + string(value)
	if urlOrEscapedASCIIRegexp.MatchString(member) {
		return true
	}
	for {
		match := providerFeatureFieldRegexp.FindStringSubmatchIndex(member)
		if match == nil {
			return false
		}
		if !turnsFeatureOff(member[match[2]:match[3]], member[match[4]:match[5]]) {
			return true
		}
		member = member[match[1]:]
	}
}

// turnsFeatureOff reports whether a member with the given name and JSON literal disables a feature,
// as "disable_fallbacks": true, "allow_fallbacks": false and "max_fallbacks": 0 do.
func turnsFeatureOff(name, literal string) bool {
	return literal == "null" || featureDisablingFieldRegexp.MatchString(name+":"+literal)
}
