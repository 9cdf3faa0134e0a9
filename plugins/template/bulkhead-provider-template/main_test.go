package main

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/plugintest"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// Replace the exchanges with responses recorded from your provider.
func TestAdapterPassesConformanceSuite(t *testing.T) {
	o := plugintest.Options{UsageField: "input_tokens"}
	for _, e := range (adapter{}).Info().Endpoints {
		o.Exchanges = append(o.Exchanges, plugintest.Exchange{
			Name: string(e[:4]) + " plain", Call: plugintest.Sample(e, false),
			Upstream: `{"text":"Hello.","end":"done","usage":{"input_tokens":9,"output_tokens":2}}`, Usage: &bulkhead.Usage{Input: 9, Output: 2},
		}, plugintest.Exchange{
			Name: string(e[:4]) + " stream", Call: plugintest.Sample(e, true),
			Upstream: "data: {\"text\":\"Hel\"}\n\ndata: {\"text\":\"lo.\"}\n\ndata: {\"end\":\"full\",\"usage\":{\"input_tokens\":9,\"output_tokens\":2}}\n\n", Usage: &bulkhead.Usage{Input: 9, Output: 2},
		})
	}
	plugintest.Run(t, func(*testing.T) provider.Adapter { return adapter{} }, o)
}
