// Package fakeprovider is a model provider that keeps its own billing records, so that tests can
// compare them with Bulkhead's ledger. It implements OpenAI's Chat Completions and Responses APIs
// and Anthropic's Messages API, fails in the ways that real providers do, and produces invoices.
//
// It follows the providers' documented billing rules. OpenAI's prompt_tokens include cached tokens,
// and its completion_tokens include reasoning. Anthropic's input_tokens exclude cache reads and
// cache writes, and a one-hour cache write costs more than a five-minute one. The package imports
// nothing from the gateway, so that the two cannot share a mistake.
package fakeprovider
