package gemini_test

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/gemini"
	"github.com/bulkhead-ai/bulkhead/plugins/plugintest"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

func TestAdapterPassesConformanceSuiteInProcess(t *testing.T) {
	plugintest.Run(t, func(*testing.T) provider.Adapter { return gemini.New() }, conformanceOptions())
}

func TestAdapterPassesConformanceSuiteAsPluginProcess(t *testing.T) {
	if testing.Short() {
		t.Skip("links a program; `make smoke` runs it")
	}
	bin := plugintest.Build(t, "github.com/bulkhead-ai/bulkhead/plugins/gemini/bulkhead-provider-gemini")
	a := plugintest.Start(t, plugintest.Config(t, bin))
	plugintest.Run(t, func(*testing.T) provider.Adapter { return a }, conformanceOptions())
}

// conformanceOptions returns exchanges that follow ai.google.dev/api/generate-content and
// ai.google.dev/api/embeddings.
func conformanceOptions() plugintest.Options {
	o := plugintest.Options{UsageField: "promptTokenCount", Exchanges: []plugintest.Exchange{{
		Name: "embeddings", Call: plugintest.Sample(bulkhead.Embeddings, false),
		Upstream: `{"embeddings":[{"values":[0.1,-2e-5]},{"values":[0.3,0.25]}],"usageMetadata":{"promptTokenCount":8}}`,
		Usage:    &bulkhead.Usage{Input: 8},
	}}}
	const usage = `"usageMetadata":{"promptTokenCount":100,"cachedContentTokenCount":64,"candidatesTokenCount":10,"thoughtsTokenCount":20,"totalTokenCount":130}`
	for _, e := range []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Responses, bulkhead.Messages} {
		o.Exchanges = append(o.Exchanges, plugintest.Exchange{
			Name: string(e[:4]) + " plain", Call: plugintest.Sample(e, false),
			Upstream: `{"candidates":[{"content":{"parts":[{"text":"AI learns from data."}],"role":"model"},"finishReason":"STOP","index":0}],` + usage +
				`,"modelVersion":"gemini-2.5-flash","responseId":"mAitaLmkHPPlz7IPvtfUqQ4"}`,
			Usage: &bulkhead.Usage{Input: 36, CacheRead: 64, Output: 10, Reasoning: 20},
		}, plugintest.Exchange{
			Name: string(e[:4]) + " stream", Call: plugintest.Sample(e, true), Secret: "thoughtSignature",
			Upstream: `data: {"candidates":[{"content":{"parts":[{"text":"Let me see.","thought":true}],"role":"model"},"index":0}],"usageMetadata":{"promptTokenCount":100,"totalTokenCount":100},"responseId":"r"}` + "\n\n" +
				`data: {"candidates":[{"content":{"parts":[{"text":"AI learns patterns from data and then predicts."}],"role":"model"},"index":0}],"usageMetadata":{"promptTokenCount":100,"candidatesTokenCount":3,"thoughtsTokenCount":20,"totalTokenCount":123},"responseId":"r"}` + "\n\n" +
				`data: {"candidates":[{"content":{"parts":[{"functionCall":{"name":"f","args":{"a":1}},"thoughtSignature":"c2ln"}],"role":"model"},"index":0}],` + usage + `,"responseId":"r"}` + "\n\n" +
				`data: {"candidates":[{"content":{"parts":[{"text":""}],"role":"model"},"finishReason":"STOP","index":0}],` + usage + `,"responseId":"r"}` + "\n\n",
			Usage: &bulkhead.Usage{Input: 36, CacheRead: 64, Output: 10, Reasoning: 20},
		})
	}
	return o
}
