# Source: https://developers.openai.com/api/docs/models
title: OpenAI
key_env: OPENAI_API_KEY
base_url_envs: [OPENAI_BASE_URL, OPENAI_API_BASE]
adapter: openai
base_url: https://api.openai.com/v1
cancel: generated
models:
  - {name: gpt-6.1-sol, context: 1050000, max_output: 128000, capabilities: [tools, images, pdf, reasoning]}
  - {name: gpt-5, context: 400000, max_output: 128000, capabilities: [tools, images, reasoning]}
  - {name: gpt-4o-mini, context: 128000, max_output: 16384, capabilities: [tools, images, pdf]}
