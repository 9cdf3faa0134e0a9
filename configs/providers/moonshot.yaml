# Source: https://platform.kimi.ai/docs/api/chat
title: Moonshot AI
key_env: MOONSHOT_API_KEY
base_url_envs: [MOONSHOT_BASE_URL, MOONSHOT_API_BASE]
adapter: openai
base_url: https://api.moonshot.ai/v1
options: {responses: "off", thinking_field: reasoning_content}
default_model: kimi-k3
