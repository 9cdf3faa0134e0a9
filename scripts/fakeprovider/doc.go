// Package fakeprovider is a provider of models that keeps books of its own. It speaks OpenAI's Chat
// Completions and Responses and Anthropic's Messages, fails in the ways that providers do, and
// writes the invoice.
//
// It charges as the providers' documents say, with arithmetic that it shares with nobody: OpenAI's
// prompt_tokens include the cached ones and completion_tokens those of reasoning; Anthropic's
// input_tokens include neither what was read from a cache nor what was written to it, and a write
// costs more if it lasts an hour. Nothing here imports the gateway that it judges.
package fakeprovider
