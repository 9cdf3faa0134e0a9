# Source: https://docs.mistral.ai/api/endpoint/chat
title: Mistral
adapter: openai
base_url: https://api.mistral.ai/v1
options: {responses: "off", max_tokens_field: max_tokens}
models:
  - {name: mistral-large-latest, context: 262144, max_output: 262144, capabilities: [tools, images, pdf]}
