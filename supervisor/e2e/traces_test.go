//go:build sdk

package e2e_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	otel "go.opentelemetry.io/otel/attribute"
	semconv "go.opentelemetry.io/otel/semconv/v1.41.0"
	"go.opentelemetry.io/otel/semconv/v1.41.0/genaiconv"
	metricpb "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
	tracepb "go.opentelemetry.io/proto/slim/otlp/trace/v1"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

const (
	clientSpanID   = "00f067aa0ba902b7"
	serverSpanName = "POST /v1/chat/completions"
	modelSpanName  = "chat upstream-model"
)

func traceparent(trace int, flags string) string {
	return fmt.Sprintf("00-%032x-%s-%s", trace, clientSpanID, flags)
}

// workerSpanNames returns the spans that the worker emits for every admitted request, plus more.
func workerSpanNames(more ...string) []string {
	return append(more, "worker", "prepare", "queue", "journal", "journal", "respond")
}

// checkAttributes compares the span's attributes with want by name, type and value.
func (s span) checkAttributes(t *testing.T, want ...otel.KeyValue) {
	t.Helper()
	for _, a := range want {
		if got := s.attributes[string(a.Key)]; got != a.Value.AsInterface() {
			t.Errorf("%s: %s is %#v, want %#v", s.Name, a.Key, got, a.Value.AsInterface())
		}
	}
}

// The collector receives spans for sampled and for failed requests, following OpenTelemetry's
// semantic conventions, and never any text that a client supplied.
func TestTracesDescribeRequestsButContainNoClientSuppliedText(t *testing.T) {
	t.Parallel()
	const card = "4111111111111111"
	c, upstream := startCollector(t), startUpstream(t)
	n := startServer(t, c.nodeConfig(0))
	key := n.createTenant("bank", "{}", upstream)
	n.addProvider("bank", "dead", &testbed.Upstream{URL: "http://127.0.0.1:1"}, "")
	n.addProvider("bank", "ours", upstream, ", hosting: own")
	n.apply(`kind: Route
metadata: {name: spare, tenant: bank}
spec: {targets: [{provider: dead, model: first}, {provider: up, model: upstream-model}]}
---
kind: Route
metadata: {name: "any/*", tenant: bank}
spec: {targets: [{provider: ours, model: "*"}]}
---
kind: Project
metadata: {name: app, tenant: bank}
spec: {environments: {prod: {log_content: masked}}}`)

	served := n.chat(200, key.Key, chatBody("confidential", streamJSONField(true)),
		"Traceparent", traceparent(1, "01"), "Tracestate", "a=confidential", "X-Bulkhead-User", "confidential")
	starred := n.chat(200, key.Key, chatBodyFor("any/"+card, "x"), "Traceparent", traceparent(2, "01"), "Tracestate", "a=confidential")
	unsampled := []testbed.Response{
		n.chat(200, key.Key, chatBody("x")),
		n.chat(200, key.Key, chatBody("x"), "Traceparent", traceparent(3, "00")),
	}
	spare := n.chat(200, key.Key, chatBodyFor("spare", "x"))
	cut := n.chat(200, key.Key, chatBody("[[up cut=1]]", streamJSONField(true)), "Traceparent", traceparent(4, "00"))
	unknown := n.chat(404, key.Key, chatBodyFor("confidential", "x"))
	stranger := n.chat(401, "confidential", chatBody("x"))

	spans := c.waitForTrace(t, served, workerSpanNames(serverSpanName, modelSpanName, "first token")...)
	server := spans[serverSpanName]
	worker := spans["worker"]
	model := spans[modelSpanName]
	server.checkAttributes(t, semconv.HTTPRequestMethodPost, semconv.HTTPRoute("/v1/chat/completions"), semconv.HTTPResponseStatusCode(200),
		semconv.ServiceName("bulkhead"), semconv.ServiceInstanceID("node-1"), otel.String("bulkhead.request.id", served.RequestID()))
	model.checkAttributes(t, semconv.GenAIOperationNameChat, semconv.GenAIProviderNameOpenAI, semconv.GenAIRequestModel("upstream-model"),
		semconv.GenAIUsageInputTokens(3), semconv.GenAIUsageOutputTokens(5), otel.String("bulkhead.tenant", "bank"))
	timeToFirstChunk, _ := model.attributes[string(semconv.GenAIResponseTimeToFirstChunkKey)].(float64)
	if timeToFirstChunk <= 0 || model.Status != nil || server.Kind != tracepb.Span_SPAN_KIND_SERVER ||
		model.Kind != tracepb.Span_SPAN_KIND_CLIENT {
		t.Errorf("%v\n%v", server, model)
	}
	if server.parentID != clientSpanID || worker.parentID != server.id || model.parentID != worker.id || spans["first token"].parentID != model.id {
		t.Errorf("the spans have the wrong parents: %v", spans)
	}
	times := []uint64{
		worker.StartTimeUnixNano, spans["queue"].EndTimeUnixNano, model.StartTimeUnixNano, spans["first token"].EndTimeUnixNano,
		model.EndTimeUnixNano, spans["journal"].EndTimeUnixNano, worker.EndTimeUnixNano,
	}
	if !slices.IsSorted(times) {
		t.Errorf("the steps are out of order: %v", times)
	}
	external, own := upstream.Calls()[0].Header, upstream.Calls()[1].Header
	if external.Get("Traceparent") != fmt.Sprintf("00-%032x-%s-01", 1, model.id) ||
		external.Get("Tracestate") != "" || own.Get("Tracestate") != "a=confidential" {
		t.Errorf("an external provider received %v, a self-hosted one %v", external, own)
	}

	first := c.waitForTrace(t, spare, workerSpanNames(serverSpanName, "chat first", "journal", modelSpanName)...)["chat first"]
	first.checkAttributes(t, semconv.ErrorTypeKey.String("upstream_unreachable"))
	s := c.waitForTrace(t, cut, workerSpanNames(modelSpanName)...)["worker"]
	if s.parentID != clientSpanID || s.Status.GetCode() != tracepb.Status_STATUS_CODE_ERROR {
		t.Errorf("span of a broken stream: %v", s)
	}
	c.waitForTrace(t, unknown, serverSpanName, "worker", "prepare")["worker"].checkAttributes(t, semconv.ErrorTypeKey.String("model_not_found"))
	c.waitForTrace(t, stranger, "HTTP")["HTTP"].checkAttributes(t, semconv.HTTPResponseStatusCode(401))
	c.waitForTrace(t, starred, workerSpanNames(serverSpanName, "chat [CARD_1]")...)

	for _, m := range []interface {
		Name() string
		Unit() string
	}{genaiconv.ClientOperationDuration{}, genaiconv.ServerRequestDuration{}, genaiconv.ServerTimeToFirstToken{}, genaiconv.ClientTokenUsage{}} {
		c.waitForHistogram(t, m.Name(), m.Unit(), func(p *metricpb.HistogramDataPoint, has map[string]any) bool {
			isChat := has[string(semconv.GenAIOperationNameKey)] == "chat" && has[string(semconv.GenAIRequestModelKey)] == "upstream-model"
			countsOutputTokens := has[string(semconv.GenAITokenTypeKey)] == "output" && p.Count == 4 && p.GetSum() == 4*5
			return isChat && p.GetSum() > 0 && (m.Unit() == "s" || countsOutputTokens)
		})
	}
	n.stop() // This flushes the exporter.
	for _, a := range unsampled {
		c.waitForTrace(t, a)
	}
	for _, text := range []string{"confidential", card, key.Key} {
		if c.checkContains(text) == nil {
			t.Errorf("the collector has %q", text)
		}
	}
}

func TestRequestForwardedBetweenNodesFormsOneTrace(t *testing.T) {
	longParallelTest(t)
	c := startCollector(t)
	cl := startCluster(t, 3, c.nodeConfig(1))
	key := cl.runningNode().createTenant("bank", "{}", startUpstream(t))
	cl.runningNode().chat(200, key.Key, chatBody("starts the worker"))
	owner := cl.workerNode("bank")
	via := cl.otherNodes(owner)[0]
	spans := c.waitForTrace(t, via.chat(200, key.Key, chatBody("x")), workerSpanNames(serverSpanName, modelSpanName)...)
	spans[serverSpanName].checkAttributes(t, semconv.ServiceInstanceID(via.ID))
	spans["worker"].checkAttributes(t, semconv.ServiceInstanceID(owner.ID))
	if spans["worker"].parentID != spans[serverSpanName].id {
		t.Errorf("the spans have the wrong parents: %v", spans)
	}
}

// BenchmarkTelemetryCost compares the total CPU time of a node that exports telemetry with that of a
// node that does not. Each round starts new nodes and loads them simultaneously. A second node without
// telemetry shows the noise; BULKHEAD_OTHER may name a different program for it.
func BenchmarkTelemetryCost(b *testing.B) {
	const clients, each = 8, 500
	names, spent := []string{"off", "on", "other"}, map[string]float64{}
	for b.Loop() {
		c, upstream := startCollector(b), startUpstream(b)
		nodes, keys := map[string]*node{}, map[string]string{}
		for _, name := range names {
			b.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", map[string]string{"on": c.url}[name])
			n := newNode(b)
			if other := os.Getenv("BULKHEAD_OTHER"); name == "other" && other != "" {
				n.Program = other
			}
			n.ConfigureDev()
			n.start()
			nodes[name], keys[name] = n, n.createTenant("bank", "{}", upstream).Key
			n.chat(200, keys[name], chatBody("starts the worker"))
		}
		var load sync.WaitGroup
		for name, n := range nodes {
			spent[name] -= n.cpuNanos()
			for range clients {
				load.Go(func() {
					for range each {
						n.chat(200, keys[name], chatBody(strings.Repeat("word ", 200)))
					}
				})
			}
		}
		load.Wait()
		last := nodes["on"].chat(200, keys["on"], chatBody("x"), "Traceparent", traceparent(1, "01"))
		c.waitForTrace(b, last, workerSpanNames(serverSpanName, modelSpanName)...)
		for name, n := range nodes {
			spent[name] += n.cpuNanos()
		}
		for _, n := range nodes {
			n.stop()
		}
	}
	b.ReportMetric(spent["off"]/1e3/float64(b.N*clients*each), "µs/request")
	b.ReportMetric(spent["on"]/spent["off"], "on/off")
	b.ReportMetric(spent["other"]/spent["off"], "other/off")
}

// cpuNanos returns the CPU time of all of the node's processes in nanoseconds.
func (n *node) cpuNanos() float64 {
	cpu, _, err := testbed.ResourceUsage(n.Process.Pid)
	requireNoError(n.t, err)
	return float64(cpu)
}
