# Source: https://docs.cohere.com/docs/compatibility-api
title: Cohere
key_env: CO_API_KEY
base_url_envs: [CO_API_URL]
adapter: openai
base_url: https://api.cohere.ai/compatibility/v1
options: {responses: "off", stream_usage: "off"}
default_model: command-a-03-2025
