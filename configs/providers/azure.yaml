# Source: https://learn.microsoft.com/azure/ai-foundry/openai/api-version-lifecycle
title: Azure OpenAI (Foundry)
adapter: openai
base_url: "https://{resource}.openai.azure.com/openai/v1"
note: "Model names are deployment names. Catalog prices apply to deployments that are named after their model."
default_model: gpt-4o-mini
deployments: true
