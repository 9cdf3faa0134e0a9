package litellm

// providerPresetsByModelPrefix maps LiteLLM's model prefixes to a provider preset, and to the environment variable from which
// LiteLLM reads the key by default.
var providerPresetsByModelPrefix = map[string]struct{ preset, env string }{
	"anthropic":    {"anthropic", "ANTHROPIC_API_KEY"},
	"azure":        {"azure", "AZURE_API_KEY"},
	"bedrock":      {"bedrock", "AWS_BEARER_TOKEN_BEDROCK"},
	"cerebras":     {"cerebras", "CEREBRAS_API_KEY"},
	"cohere":       {"cohere", "COHERE_API_KEY"},
	"cohere_chat":  {"cohere", "COHERE_API_KEY"},
	"databricks":   {"databricks", "DATABRICKS_API_KEY"},
	"deepseek":     {"deepseek", "DEEPSEEK_API_KEY"},
	"fireworks_ai": {"fireworks", "FIREWORKS_API_KEY"},
	"gemini":       {"gemini", "GEMINI_API_KEY"},
	"groq":         {"groq", "GROQ_API_KEY"},
	"hosted_vllm":  {"vllm", ""},
	"huggingface":  {"huggingface", "HF_TOKEN"},
	"llamafile":    {"llama-cpp", ""},
	"lm_studio":    {"lm-studio", ""},
	"mistral":      {"mistral", "MISTRAL_API_KEY"},
	"moonshot":     {"moonshot", "MOONSHOT_API_KEY"},
	"nvidia_nim":   {"nvidia-nim", "NVIDIA_NIM_API_KEY"},
	"ollama":       {"ollama", ""},
	"ollama_chat":  {"ollama", ""},
	"openai":       {"openai", "OPENAI_API_KEY"},
	"openrouter":   {"openrouter", "OPENROUTER_API_KEY"},
	"perplexity":   {"perplexity", "PERPLEXITYAI_API_KEY"},
	"together_ai":  {"together", "TOGETHERAI_API_KEY"},
	"vertex_ai":    {"vertex", "VERTEX_CREDENTIALS"},
	"xai":          {"xai", "XAI_API_KEY"},
}

// supportedModelModes lists the model modes for which Bulkhead has an endpoint. The empty mode means chat.
var supportedModelModes = []string{"", "chat", "completion", "embedding", "responses", "image_generation",
	"image_edit", "audio_speech", "audio_transcription", "moderation", "rerank"}

// The fields of a deployment's litellm_params. A field in none of these lists is never copied, because it
// might be a secret.
var (
	// handledDeploymentFields are converted to provider or target settings, or need no conversion.
	handledDeploymentFields = []string{"model", "api_base", "api_version", "extra_body", "max_tokens",
		"weight", "order", "timeout", "vertex_project", "vertex_location",
		"aws_region_name", "custom_llm_provider", "litellm_credential_name", "tenant_id", "client_id",
		"use_in_pass_through", "max_retries", "drop_params"}
	// secretFields hold credentials.
	secretFields = []string{"api_key", "vertex_credentials", "aws_access_key_id", "aws_secret_access_key", "client_secret"}
	// requestParameters are copied to the route, which adds them to requests.
	requestParameters = []string{"temperature", "top_p", "top_k", "min_p", "n", "seed",
		"stop", "reasoning_effort", "thinking", "verbosity", "parallel_tool_calls",
		"response_format", "presence_penalty", "frequency_penalty", "repetition_penalty", "logit_bias",
		"logprobs", "top_logprobs", "max_completion_tokens", "service_tier",
		"modalities", "audio", "dimensions", "encoding_format", "voice", "speed", "size", "quality", "language", "prompt_cache_key"}
)

// knownTeamAndKeyFields lists the fields of teams and keys that are converted or need no conversion.
var knownTeamAndKeyFields = []string{"team_id", "team_alias", "models", "rpm_limit", "tpm_limit",
	"max_parallel_requests", "max_budget", "budget_duration", "budget_limits", "litellm_budget_table",
	"token", "key_name", "key_alias", "expires", "allowed_routes", "key_type", "blocked", "organization_id",
	"org_id", "user_id", "project_id", "created_at", "created_by", "updated_at",
	"updated_by", "settings_updated_at", "last_active", "budget_reset_at", "budget_id", "spend",
	"model_spend", "metadata", "members", "members_with_roles", "admins", "keys",
	"members_count", "keys_count", "model_id", "object_permission_id", "rotation_count", "last_rotation_at", "key_rotation_at"}

// migrationNoteBySetting maps each known global LiteLLM setting to the message that tells the user about its conversion.
// The message is empty if the setting is converted or is unnecessary in Bulkhead.
var migrationNoteBySetting = map[string]string{
	"model_list": "", "fallbacks": "", "context_window_fallbacks": "", "default_fallbacks": "",
	"model_group_alias": "", "routing_strategy": "",
	"num_retries": "", "allowed_fails": "", "cooldown_time": "", "request_timeout": "", "timeout": "", "enable_pre_call_checks": "",
	"retry_after": "", "set_verbose": "", "json_logs": "", "credential_list": "", "max_budget": "", "budget_duration": "",
	"master_key": "", "salt_key": "", "database_url": "", "database_connection_pool_limit": "", "store_model_in_db": "",
	"redis_host": "", "redis_port": "", "redis_password": "", "redis_url": "",
	"drop_params":              "requests with fields that a provider does not support are rejected, not changed",
	"cache":                    "there is no response cache",
	"cache_params":             "there is no response cache",
	"callbacks":                "use bulkhead logs and bulkhead usage export",
	"success_callback":         "use bulkhead logs and bulkhead usage export",
	"failure_callback":         "use bulkhead logs and bulkhead usage export",
	"custom_auth":              "users sign in through the node's access.issuers",
	"content_policy_fallbacks": "a response that a provider filters is returned to the client",
	"alerting":                 "see the node's metrics",
	"environment_variables":    "set the variables that credentials refer to where you run bulkhead apply",
}
