# Source: https://platform.claude.com/docs/en/about-claude/models/overview
title: Anthropic
key_env: ANTHROPIC_API_KEY
base_url_envs: [ANTHROPIC_BASE_URL, ANTHROPIC_API_BASE]
adapter: anthropic
base_url: https://api.anthropic.com
cancel: generated
default_model: claude-haiku-5-5
