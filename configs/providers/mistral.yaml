# Source: https://docs.mistral.ai/api/endpoint/chat
title: Mistral
key_env: MISTRAL_API_KEY
base_url_envs: [MISTRAL_BASE_URL, MISTRAL_API_BASE]
adapter: openai
base_url: https://api.mistral.ai/v1
options: {responses: "off", max_tokens_field: max_tokens}
default_model: mistral-small-latest
