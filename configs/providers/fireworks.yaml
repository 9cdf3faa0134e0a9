# Source: https://docs.fireworks.ai/tools-sdks/openai-compatibility
title: Fireworks AI
key_env: FIREWORKS_API_KEY
base_url_envs: [FIREWORKS_BASE_URL, FIREWORKS_API_BASE]
adapter: openai
base_url: https://api.fireworks.ai/inference/v1
default_model: accounts/fireworks/models/glm-5p3-flash
