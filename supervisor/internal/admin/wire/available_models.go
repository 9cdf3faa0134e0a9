package wire

import "github.com/bulkhead-ai/bulkhead"

// The values of AvailableModel.PriceSource that do not name a source.
const (
	PriceUnpriced = "unpriced"
	PriceByModel  = "by model" // a wildcard route, whose price depends on the requested model
)

// AvailableModels lists the model names that clients can call.
type AvailableModels struct {
	Currency string           `json:"currency" doc:"ISO 4217 code of all prices."`
	Models   []AvailableModel `json:"models" doc:"Sorted by model, with one entry for each target of a route."`
}

// AvailableModel describes one target of a model name. Its prices are those of a short prompt in the standard service
// tier at the time of the request.
type AvailableModel struct {
	Model         string   `json:"model" doc:"The name that clients send, or the pattern of a wildcard route."`
	Provider      string   `json:"provider" doc:"Name of the provider or hosted model that serves it."`
	UpstreamModel string   `json:"upstream_model" doc:"The provider's name for the model."`
	Type          string   `json:"type,omitempty" doc:"chat, embedding, image or transcription. Omitted if unknown."`
	Context       int64    `json:"context,omitempty" doc:"Context window in tokens. Omitted if unknown."`
	MaxOutput     int64    `json:"max_output,omitempty" doc:"Maximum output tokens per response. Omitted if unknown."`
	Capabilities  []string `json:"capabilities,omitempty" doc:"Known capabilities: tools, images, reasoning, pdf, audio and video."`

	Input       *bulkhead.Money           `json:"input,omitempty" doc:"Price per million input tokens."`
	Output      *bulkhead.Money           `json:"output,omitempty" doc:"Price per million output tokens."`
	CacheRead   *bulkhead.Money           `json:"cache_read,omitempty" doc:"Price per million cached input tokens."`
	UnitPrices  map[string]bulkhead.Money `json:"unit_prices,omitempty" doc:"Prices of units other than tokens, such as audio_seconds."`
	PriceSource string                    `json:"price_source" doc:"A price book version, catalog@DATE, free, unpriced or by model."`
	Note        string                    `json:"note,omitempty" doc:"The catalog's remark on the price."`
}
