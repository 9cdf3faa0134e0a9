# LiteLLM configuration for `systemtest bench-peer` (see docs/about/benchmarks.md). It has one key and no
# database, and therefore no budgets and no request log.
model_list:
  - model_name: mock
    litellm_params: {model: openai/mock, api_base: os.environ/UPSTREAM, api_key: none}
general_settings: {master_key: sk-peer}
