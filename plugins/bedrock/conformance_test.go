package bedrock_test

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/bedrock"
	"github.com/bulkhead-ai/bulkhead/plugins/plugintest"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

func TestAdapterPassesConformanceSuiteInProcess(t *testing.T) {
	plugintest.Run(t, func(*testing.T) provider.Adapter { return bedrock.New() }, conformanceOptions())
}

func TestAdapterPassesConformanceSuiteAsPluginProcess(t *testing.T) {
	if testing.Short() {
		t.Skip("links a program; `make smoke` runs it")
	}
	bin := plugintest.Build(t, "github.com/bulkhead-ai/bulkhead/plugins/bedrock/bulkhead-provider-bedrock")
	a := plugintest.Start(t, plugintest.Config(t, bin))
	plugintest.Run(t, func(*testing.T) provider.Adapter { return a }, conformanceOptions())
}

// conformanceOptions returns Converse and ConverseStream exchanges that follow
// docs.aws.amazon.com/bedrock/latest/APIReference.
func conformanceOptions() plugintest.Options {
	o := plugintest.Options{UsageField: "inputTokens", Exchanges: claudeExchanges()}
	for _, e := range []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Responses, bulkhead.Messages} {
		o.Exchanges = append(o.Exchanges, plugintest.Exchange{
			Name: string(e[:4]) + " plain", Call: plugintest.Sample(e, false),
			Upstream: `{"metrics":{"latencyMs":1275},"output":{"message":{"content":[{"text":"Here is a list of 3 pop songs."}],"role":"assistant"}},` +
				`"stopReason":"end_turn","usage":{"inputTokens":125,"outputTokens":60,"totalTokens":185}}`,
			Usage: &bulkhead.Usage{Input: 125, Output: 60},
		}, plugintest.Exchange{
			Name: string(e[:4]) + " stream", Call: plugintest.Sample(e, true), Secret: "contentBlock",
			Upstream: formatEvents(
				"messageStart", `{"role":"assistant"}`,
				"contentBlockDelta", `{"contentBlockIndex":0,"delta":{"text":"The most popular song "}}`,
				"contentBlockDelta", `{"contentBlockIndex":0,"delta":{"text":"on WZPZ is Elemental Hotel."}}`,
				"contentBlockStop", `{"contentBlockIndex":0}`,
				"messageStop", `{"stopReason":"end_turn"}`,
				"metadata", `{"metrics":{"latencyMs":1},"usage":{"cacheDetails":[{"inputTokens":50,"ttl":"1h"}],"cacheReadInputTokens":20,"cacheWriteInputTokens":50,"inputTokens":30,"outputTokens":10,"totalTokens":110}}`),
			Usage: &bulkhead.Usage{Input: 30, CacheRead: 20, CacheWriteHour: 50, Output: 10},
		})
	}
	return o
}

// formatEvents formats pairs of event name and payload as the worker passes them to the adapter.
func formatEvents(list ...string) (out string) {
	for i := 0; i < len(list); i += 2 {
		out += "event: " + list[i] + "\ndata: " + list[i+1] + "\n\n"
	}
	return out
}
