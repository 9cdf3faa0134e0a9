# Source: https://docs.ollama.com/api/openai-compatibility
title: Ollama
adapter: openai
base_url: "http://{host}:11434/v1"
cancel: nothing
note: "Silently truncates prompts to the loaded context window; set OLLAMA_CONTEXT_LENGTH."
