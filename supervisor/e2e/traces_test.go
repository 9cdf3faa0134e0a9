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
	clientSpan = "00f067aa0ba902b7"
	serverSpan = "POST /v1/chat/completions"
	modelSpan  = "chat upstream-model"
)

func traceparent(trace int, flags string) string {
	return fmt.Sprintf("00-%032x-%s-%s", trace, clientSpan, flags)
}

// admitted returns the names of the spans that every admitted request has in its worker, and more.
func admitted(more ...string) []string {
	return append(more, "worker", "prepare", "queue", "journal", "journal", "respond")
}

// says checks names, types and values of attributes against the published conventions.
func (s span) says(t *testing.T, want ...otel.KeyValue) {
	t.Helper()
	for _, a := range want {
		if got := s.has[string(a.Key)]; got != a.Value.AsInterface() {
			t.Errorf("%s: %s is %#v, want %#v", s.Name, a.Key, got, a.Value.AsInterface())
		}
	}
}

// TestTraces: a collector gets the steps of the requests that clients sample, and of all errors, and no text of a client.
func TestTraces(t *testing.T) {
	t.Parallel()
	const card = "4111111111111111"
	c, up := startCollector(t), startUpstream(t)
	n := startServer(t, c.config(0))
	k := n.createTenant("bank", "{}", up)
	n.addProvider("bank", "dead", &testbed.Upstream{URL: "http://127.0.0.1:1"}, "")
	n.addProvider("bank", "ours", up, ", hosting: own")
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
	served := n.chat(200, k.Key, chatBody("confidential", streamed(true)), "Traceparent", traceparent(1, "01"), "Tracestate", "a=confidential", "X-Bulkhead-User", "confidential")
	starred := n.chat(200, k.Key, chatBodyFor("any/"+card, "x"), "Traceparent", traceparent(2, "01"), "Tracestate", "a=confidential")
	unsampled := []testbed.Response{n.chat(200, k.Key, chatBody("x")), n.chat(200, k.Key, chatBody("x"), "Traceparent", traceparent(3, "00"))}
	spare := n.chat(200, k.Key, chatBodyFor("spare", "x"))
	cut := n.chat(200, k.Key, chatBody("[[up cut=1]]", streamed(true)), "Traceparent", traceparent(4, "00"))
	unknown, stranger := n.chat(404, k.Key, chatBodyFor("confidential", "x")), n.chat(401, "confidential", chatBody("x"))

	spans := c.trace(t, served, admitted(serverSpan, modelSpan, "first token")...)
	server, worker, model := spans[serverSpan], spans["worker"], spans[modelSpan]
	server.says(t, semconv.HTTPRequestMethodPost, semconv.HTTPRoute("/v1/chat/completions"), semconv.HTTPResponseStatusCode(200),
		semconv.ServiceName("bulkhead"), semconv.ServiceInstanceID("node-1"), otel.String("bulkhead.request.id", served.RequestID()))
	model.says(t, semconv.GenAIOperationNameChat, semconv.GenAIProviderNameOpenAI, semconv.GenAIRequestModel("upstream-model"),
		semconv.GenAIUsageInputTokens(3), semconv.GenAIUsageOutputTokens(5), otel.String("bulkhead.tenant", "bank"))
	if first, _ := model.has[string(semconv.GenAIResponseTimeToFirstChunkKey)].(float64); first <= 0 || model.Status != nil ||
		server.Kind != tracepb.Span_SPAN_KIND_SERVER || model.Kind != tracepb.Span_SPAN_KIND_CLIENT {
		t.Errorf("%v\n%v", server, model)
	}
	if server.parent != clientSpan || worker.parent != server.id || model.parent != worker.id || spans["first token"].parent != model.id {
		t.Errorf("the spans are no tree: %v", spans)
	}
	if times := []uint64{worker.StartTimeUnixNano, spans["queue"].EndTimeUnixNano, model.StartTimeUnixNano, spans["first token"].EndTimeUnixNano,
		model.EndTimeUnixNano, spans["journal"].EndTimeUnixNano, worker.EndTimeUnixNano}; !slices.IsSorted(times) {
		t.Errorf("the steps are out of order: %v", times)
	}
	if foreign, own := up.Calls()[0].Header, up.Calls()[1].Header; foreign.Get("Traceparent") != fmt.Sprintf("00-%032x-%s-01", 1, model.id) ||
		foreign.Get("Tracestate") != "" || own.Get("Tracestate") != "a=confidential" {
		t.Errorf("a foreign provider got %v, an own one %v", foreign, own)
	}

	first := c.trace(t, spare, admitted(serverSpan, "chat first", "journal", modelSpan)...)["chat first"]
	first.says(t, semconv.ErrorTypeKey.String("upstream_unreachable"))
	if s := c.trace(t, cut, admitted(modelSpan)...)["worker"]; s.parent != clientSpan || s.Status.GetCode() != tracepb.Status_STATUS_CODE_ERROR {
		t.Errorf("a stream that broke off: %v", s)
	}
	c.trace(t, unknown, serverSpan, "worker", "prepare")["worker"].says(t, semconv.ErrorTypeKey.String("model_not_found"))
	c.trace(t, stranger, "HTTP")["HTTP"].says(t, semconv.HTTPResponseStatusCode(401))
	c.trace(t, starred, admitted(serverSpan, "chat [CARD_1]")...)

	for _, m := range []interface {
		Name() string
		Unit() string
	}{genaiconv.ClientOperationDuration{}, genaiconv.ServerRequestDuration{}, genaiconv.ServerTimeToFirstToken{}, genaiconv.ClientTokenUsage{}} {
		c.histogram(t, m.Name(), m.Unit(), func(p *metricpb.HistogramDataPoint, has map[string]any) bool {
			return has[string(semconv.GenAIOperationNameKey)] == "chat" && has[string(semconv.GenAIRequestModelKey)] == "upstream-model" && p.GetSum() > 0 &&
				(m.Unit() == "s" || has[string(semconv.GenAITokenTypeKey)] == "output" && p.Count == 4 && p.GetSum() == 4*5)
		})
	}
	n.stop() // so that everything is exported
	for _, a := range unsampled {
		c.trace(t, a)
	}
	for _, text := range []string{"confidential", card, k.Key} {
		if c.has(text) == nil {
			t.Errorf("the collector has %q", text)
		}
	}
}

// TestTraceAcrossNodes: the node that a client reaches and the one that runs the worker make one trace.
func TestTraceAcrossNodes(t *testing.T) {
	longParallelTest(t)
	c := startCollector(t)
	f := startCluster(t, 3, c.config(1))
	k := f.runningNode().createTenant("bank", "{}", startUpstream(t))
	f.runningNode().chat(200, k.Key, chatBody("starts the worker"))
	owner := f.workerNode("bank")
	via := f.others(owner)[0]
	spans := c.trace(t, via.chat(200, k.Key, chatBody("x")), admitted(serverSpan, modelSpan)...)
	spans[serverSpan].says(t, semconv.ServiceInstanceID(via.memberID()))
	spans["worker"].says(t, semconv.ServiceInstanceID(owner.memberID()))
	if spans["worker"].parent != spans[serverSpan].id {
		t.Errorf("the spans are no tree: %v", spans)
	}
}

// BenchmarkTelemetryCost compares the CPU time of all processes of nodes that export, with the default
// settings, and of nodes that do not. Each round starts new nodes, which serve the same requests at the
// same time. A second node that does not export shows the noise. BULKHEAD_OTHER may name another program for that one.
func BenchmarkTelemetryCost(b *testing.B) {
	const clients, each = 8, 500
	names, spent := []string{"off", "on", "other"}, map[string]float64{}
	for b.Loop() {
		c, up := startCollector(b), startUpstream(b)
		nodes, keys := map[string]*node{}, map[string]string{}
		for _, name := range names {
			b.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", map[string]string{"on": c.url}[name])
			n := newNode(b)
			n.Program = map[string]string{"other": os.Getenv("BULKHEAD_OTHER")}[name]
			n.ConfigureDev()
			n.start()
			nodes[name], keys[name] = n, n.createTenant("bank", "{}", up).Key
			n.chat(200, keys[name], chatBody("starts the worker"))
		}
		var load sync.WaitGroup
		for name, n := range nodes {
			spent[name] -= n.cpu()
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
		c.trace(b, last, admitted(serverSpan, modelSpan)...)
		for name, n := range nodes {
			spent[name] += n.cpu()
		}
		for _, n := range nodes {
			n.stop()
		}
	}
	b.ReportMetric(spent["off"]/1e3/float64(b.N*clients*each), "µs/request")
	b.ReportMetric(spent["on"]/spent["off"], "on/off")
	b.ReportMetric(spent["other"]/spent["off"], "other/off")
}

// cpu returns the nanoseconds for which the node's processes have run.
func (n *node) cpu() (sum float64) {
	for _, p := range testbed.ProcessTree(n.Process.Pid) {
		sum += float64(p.CPU)
	}
	return sum
}
