# Source: https://console.groq.com/docs/openai
title: Groq
key_env: GROQ_API_KEY
base_url_envs: [GROQ_BASE_URL, GROQ_API_BASE]
adapter: openai
base_url: https://api.groq.com/openai/v1
note: "It refuses logprobs, logit_bias and n above 1."
models:
  - {name: openai/gpt-oss-120b, context: 131072, max_output: 65536, capabilities: [tools, reasoning]}
  - {name: llama-3.3-70b-versatile, context: 131072, max_output: 32768, capabilities: [tools]}
