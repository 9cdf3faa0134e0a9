# Source: https://docs.together.ai/docs/inference/openai-compatibility
title: Together AI
key_env: TOGETHER_API_KEY
base_url_envs: [TOGETHER_BASE_URL, TOGETHER_API_BASE]
adapter: openai
base_url: https://api.together.xyz/v1
options: {responses: "off"}
default_model: zai-org/GLM-5.3-Flash
