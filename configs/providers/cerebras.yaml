# Source: https://inference-docs.cerebras.ai/resources/openai
title: Cerebras
key_env: CEREBRAS_API_KEY
base_url_envs: [CEREBRAS_BASE_URL, CEREBRAS_API_BASE]
adapter: openai
base_url: https://api.cerebras.ai/v1
options: {responses: "off"}
default_model: gpt-oss-120b
