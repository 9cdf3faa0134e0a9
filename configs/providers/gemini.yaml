# Source: https://ai.google.dev/gemini-api/docs/models
title: Google AI Studio
key_env: GEMINI_API_KEY
base_url_envs: [GOOGLE_GEMINI_BASE_URL, GEMINI_API_BASE]
adapter: gemini
base_url: https://generativelanguage.googleapis.com/v1beta
cancel: generated
models:
  - {name: gemini-3.8-flash, context: 1048576, max_output: 65536, capabilities: [tools, images, pdf, reasoning, audio, video]}
  - {name: gemini-2.5-pro, context: 1048576, max_output: 65536, capabilities: [tools, images, pdf, reasoning, audio, video]}
