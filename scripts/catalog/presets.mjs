// Says where the models of each preset in configs/providers come from.
//
//   piAI         the file in pi-ai whose chat models the preset gets
//   genaiPrices  the provider in genai-prices that has their detailed prices
//   exclude      a pattern for models that the preset's adapter cannot call
//   snapshots    also lists the dated snapshots of each model, such as gpt-5-2025-08-07
//   models       additional models, and facts from the provider's own documentation, which take precedence over both lists
//
// A model in `models` is always written, even without a price. Prices are never entered by hand.
//
// The other hosted presets have no catalog, because a model has no single list price there. OpenRouter and Hugging Face
// choose an upstream for each request, Databricks charges by region and contract, and NVIDIA publishes no prices.

const embedding = { type: "embedding" };
const image = { type: "image" };
const transcription = { type: "transcription" };
const chat = (context, max_output, ...capabilities) => ({ context, max_output, capabilities });

const claude = chat(1000000, 128000, "tools", "images", "pdf", "reasoning");
const gemini = chat(1048576, 65536, "tools", "images", "pdf", "reasoning", "audio", "video");
const geminiModels = { "gemini-3.8-flash": gemini, "gemini-2.5-pro": gemini };
const openAIEmbeddings = { "text-embedding-3-large": embedding, "text-embedding-3-small": embedding, "text-embedding-ada-002": embedding };

export const presets = {
  anthropic: {
    piAI: "anthropic",
    genaiPrices: "anthropic",
    models: {
      "claude-opus-5-5": claude,
      "claude-sonnet-5-5": claude,
      "claude-haiku-5-5": claude,
      "claude-sonnet-4-5": {},
      "claude-sonnet-4-5-20250929": {},
    },
  },
  azure: { piAI: "azure", genaiPrices: "azure", models: openAIEmbeddings },
  bedrock: { piAI: "amazon-bedrock", genaiPrices: "aws" },
  cerebras: { piAI: "cerebras", genaiPrices: "cerebras" },
  cohere: {
    genaiPrices: "cohere",
    models: {
      "command-a-03-2025": chat(256000, 8000, "tools"),
      "command-r-08-2024": {},
      "command-r-plus-08-2024": {},
      "command-r7b-12-2024": {},
      "embed-v4.0": embedding,
    },
  },
  deepseek: { piAI: "deepseek", genaiPrices: "deepseek", models: { "deepseek-v4-pro": chat(1000000, 384000, "tools", "reasoning") } },
  fireworks: { piAI: "fireworks", genaiPrices: "fireworks" },
  gemini: {
    piAI: "google",
    genaiPrices: "google",
    exclude: /^deep-research/,
    models: { ...geminiModels, "gemini-embedding-001": embedding },
  },
  groq: {
    piAI: "groq",
    genaiPrices: "groq",
    models: {
      "openai/gpt-oss-120b": chat(131072, 65536, "tools", "reasoning"),
      "llama-3.3-70b-versatile": chat(131072, 32768, "tools"),
      "llama-3.1-8b-instant": {},
    },
  },
  mistral: {
    piAI: "mistral",
    genaiPrices: "mistral",
    models: { "mistral-large-latest": chat(262144, 262144, "tools", "images", "pdf"), "mistral-embed": embedding },
  },
  moonshot: {
    piAI: "moonshotai",
    genaiPrices: "moonshotai",
    models: { "kimi-k3": chat(1048576, 1048576, "tools", "images", "reasoning", "video") },
  },
  openai: {
    piAI: "openai",
    genaiPrices: "openai",
    snapshots: true,
    models: {
      "gpt-6.1-sol": chat(1050000, 128000, "tools", "images", "pdf", "reasoning"),
      "gpt-5": chat(400000, 128000, "tools", "images", "reasoning"),
      "gpt-4o-mini": chat(128000, 16384, "tools", "images", "pdf"),
      "gpt-4.1-nano": {},
      "o4-mini": {},
      "gpt-audio": {},
      "gpt-audio-mini": {},
      "gpt-image-1.5": image,
      "gpt-image-2": image,
      "gpt-image-2.5-flare": image,
      "gpt-image-2.5-sunburst": image,
      "gpt-4o-transcribe": transcription,
      "gpt-4o-mini-transcribe": transcription,
      "gpt-transcribe": transcription,
      "whisper-1": transcription,
      ...openAIEmbeddings,
    },
  },
  perplexity: { genaiPrices: "perplexity", models: { "sonar-pro": chat(200000, 8192, "images") } },
  together: { piAI: "together", genaiPrices: "together" },
  vertex: { piAI: "google-vertex", genaiPrices: "google", models: geminiModels },
  xai: { piAI: "xai", genaiPrices: "x-ai", models: { "grok-4.7": chat(500000, 500000, "tools", "images", "pdf", "reasoning") } },
};
