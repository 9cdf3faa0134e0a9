# Source: https://docs.perplexity.ai
title: Perplexity
key_env: PERPLEXITY_API_KEY
base_url_envs: [PERPLEXITY_BASE_URL, PERPLEXITY_API_BASE]
adapter: openai
base_url: https://api.perplexity.ai
options: {responses: "off"}
note: "Each request searches the web, which costs beside the tokens."
models:
  - {name: sonar-pro, context: 200000, max_output: 8192, capabilities: [images]}
