# LiteLLM for `scripts/rig.sh peer` (docs/why.md): one key, and no database, so no budgets and no log.
model_list:
  - model_name: mock
    litellm_params: {model: openai/mock, api_base: os.environ/UPSTREAM, api_key: none}
general_settings: {master_key: sk-peer}
