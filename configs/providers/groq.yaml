# Source: https://console.groq.com/docs/openai
title: Groq
key_env: GROQ_API_KEY
base_url_envs: [GROQ_BASE_URL, GROQ_API_BASE]
adapter: openai
base_url: https://api.groq.com/openai/v1
note: "Rejects logprobs, logit_bias and n above 1."
default_model: openai/gpt-oss-120b
