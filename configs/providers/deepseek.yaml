# Source: https://api-docs.deepseek.com/quick_start/pricing
title: DeepSeek
key_env: DEEPSEEK_API_KEY
base_url_envs: [DEEPSEEK_BASE_URL, DEEPSEEK_API_BASE]
adapter: openai
base_url: https://api.deepseek.com/v1
options: {responses: "off", thinking_field: reasoning_content}
default_model: deepseek-flash
