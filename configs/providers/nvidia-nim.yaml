# Source: https://docs.api.nvidia.com/nim/reference/llm-apis
title: NVIDIA NIM
adapter: openai
base_url: https://integrate.api.nvidia.com/v1
options: {responses: "off"}
note: "For a self-hosted NIM container, set base_url; its port is 8000."
