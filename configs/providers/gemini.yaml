# Source: https://ai.google.dev/gemini-api/docs/models
title: Google AI Studio
key_env: GEMINI_API_KEY
base_url_envs: [GOOGLE_GEMINI_BASE_URL, GEMINI_API_BASE]
adapter: gemini
base_url: https://generativelanguage.googleapis.com/v1beta
cancel: generated
default_model: gemini-3.8-flash
