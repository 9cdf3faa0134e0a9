package anthropic_test

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/plugintest"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

func TestAdapterPassesConformanceSuiteInProcess(t *testing.T) {
	plugintest.Run(t, func(*testing.T) provider.Adapter { return anthropic.New() }, conformanceOptions())
}

func TestAdapterPassesConformanceSuiteAsPluginProcess(t *testing.T) {
	if testing.Short() {
		t.Skip("links a program; `make smoke` runs it")
	}
	bin := plugintest.Build(t, "github.com/bulkhead-ai/bulkhead/plugins/anthropic/bulkhead-provider-anthropic")
	a := plugintest.Start(t, plugintest.Config(t, bin))
	plugintest.Run(t, func(*testing.T) provider.Adapter { return a }, conformanceOptions())
}

// These responses follow platform.claude.com/docs/en/build-with-claude/streaming and
// .../prompt-caching, with added pings and unknown block types.
const (
	completeMessage = `{"id":"msg_01XFDUDYJgAACzvnptvVoYEL","type":"message","role":"assistant","model":"claude-opus-4-7","content":[{"type":"text","text":"Hello!"}],` +
		`"stop_reason":"end_turn","stop_sequence":null,"usage":{"input_tokens":12,"cache_creation_input_tokens":248,"cache_read_input_tokens":1800,` +
		`"cache_creation":{"ephemeral_5m_input_tokens":148,"ephemeral_1h_input_tokens":100},"output_tokens":6,"service_tier":"standard"}}`
	startEvent = `event: message_start
data: {"type":"message_start","message":{"id":"msg_014p7gG3wDgGV9EUtLvnow3U","type":"message","role":"assistant","model":"claude-opus-4-7","stop_sequence":null,"usage":{"input_tokens":472,"output_tokens":2},"content":[],"stop_reason":null}}

event: ping
data: {"type": "ping"}

`
	thinkingEvents = `event: content_block_start
data: {"type":"content_block_start","index":0,"content_block":{"type":"thinking","thinking":"","signature":""}}

event: content_block_delta
data: {"type":"content_block_delta","index":0,"delta":{"type":"thinking_delta","thinking":"The user wants the weather in San Francisco."}}

event: content_block_delta
data: {"type":"content_block_delta","index":0,"delta":{"type":"signature_delta","signature":"EqQBCgIYAhIM1gbcDa9GJwZA2b3h"}}

event: content_block_stop
data: {"type":"content_block_stop","index":0}

`
	toolUseEvents = `event: content_block_start
data: {"type":"content_block_start","index":1,"content_block":{"type":"text","text":""}}

event: content_block_delta
data: {"type":"content_block_delta","index":1,"delta":{"type":"text_delta","text":"Okay, let's check the weather for San Francisco, CA:"}}

event: content_block_stop
data: {"type":"content_block_stop","index":1}

event: content_block_start
data: {"type":"content_block_start","index":2,"content_block":{"type":"tool_use","id":"toolu_01T1x1fJ34qAmk2tNTrN7Up6","name":"get_weather","input":{}}}

event: content_block_delta
data: {"type":"content_block_delta","index":2,"delta":{"type":"input_json_delta","partial_json":""}}

event: content_block_delta
data: {"type":"content_block_delta","index":2,"delta":{"type":"input_json_delta","partial_json":"{\"location\":\"San Fra"}}

event: content_block_delta
data: {"type":"content_block_delta","index":2,"delta":{"type":"input_json_delta","partial_json":"ncisco, CA\"}"}}

event: content_block_stop
data: {"type":"content_block_stop","index":2}

`
	endEvents = `event: message_delta
data: {"type":"message_delta","delta":{"stop_reason":"tool_use","stop_sequence":null},"usage":{"output_tokens":30}}

event: message_stop
data: {"type":"message_stop"}

`
)

func conformanceOptions() plugintest.Options {
	o := plugintest.Options{UsageField: "input_tokens"}
	for _, e := range []bulkhead.Endpoint{bulkhead.Messages, bulkhead.ChatCompletions, bulkhead.Responses} {
		o.Exchanges = append(o.Exchanges,
			plugintest.Exchange{Name: string(e[:4]) + " plain", Call: plugintest.Sample(e, false), Upstream: completeMessage, Usage: &bulkhead.Usage{Input: 12, CacheRead: 1800, CacheWrite: 148, CacheWriteHour: 100, Output: 6}},
			plugintest.Exchange{Name: string(e[:4]) + " stream", Call: plugintest.Sample(e, true), Upstream: startEvent + thinkingEvents + toolUseEvents + endEvents, Usage: &bulkhead.Usage{Input: 472, Output: 30}})
	}
	return o
}
