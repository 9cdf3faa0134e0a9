# Source: https://docs.perplexity.ai
title: Perplexity
key_env: PERPLEXITY_API_KEY
base_url_envs: [PERPLEXITY_BASE_URL, PERPLEXITY_API_BASE]
adapter: openai
base_url: https://api.perplexity.ai
options: {responses: "off"}
note: "Each request also has a search fee, so the catalog has no price."
default_model: sonar-pro
