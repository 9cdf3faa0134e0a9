# Source: https://openrouter.ai/docs/api/reference/overview
title: OpenRouter
key_env: OPENROUTER_API_KEY
base_url_envs: [OPENROUTER_BASE_URL, OPENROUTER_API_BASE]
adapter: openai
base_url: https://openrouter.ai/api/v1
