# Source: https://docs.x.ai/developers/models
title: xAI
key_env: XAI_API_KEY
base_url_envs: [XAI_BASE_URL, XAI_API_BASE]
adapter: openai
base_url: https://api.x.ai/v1
default_model: grok-4.7
