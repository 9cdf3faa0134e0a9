# Source: https://docs.x.ai/developers/models
title: xAI
key_env: XAI_API_KEY
base_url_envs: [XAI_BASE_URL, XAI_API_BASE]
adapter: openai
base_url: https://api.x.ai/v1
models:
  - {name: grok-4.7, context: 500000, max_output: 500000, capabilities: [tools, images, pdf, reasoning]}
