# Source: https://developers.openai.com/api/docs/models
title: OpenAI
key_env: OPENAI_API_KEY
base_url_envs: [OPENAI_BASE_URL, OPENAI_API_BASE]
adapter: openai
base_url: https://api.openai.com/v1
cancel: generated
default_model: gpt-4o-mini
