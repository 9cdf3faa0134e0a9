package e2e_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	collectmetrics "go.opentelemetry.io/proto/slim/otlp/collector/metrics/v1"
	collecttraces "go.opentelemetry.io/proto/slim/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/slim/otlp/common/v1"
	metricpb "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
	tracepb "go.opentelemetry.io/proto/slim/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// otlpCollector is an OTLP/HTTP receiver that stores everything it receives.
type otlpCollector struct {
	url string

	mu             sync.Mutex
	exportBodies   []byte
	spansByTraceID map[string][]span // by trace ID in hex
	metricsByName  map[string]*metricpb.Metric
}

// span is a received span with hex IDs, and with its resource's attributes merged into its own.
type span struct {
	*tracepb.Span
	id, parentID string
	attributes   map[string]any
}

func attributeMap(list []*commonpb.KeyValue) map[string]any {
	m := map[string]any{}
	for _, a := range list {
		v := a.Value.ProtoReflect()
		m[a.Key] = v.Get(v.WhichOneof(v.Descriptor().Oneofs().Get(0))).Interface()
	}
	return m
}

func startCollector(t testing.TB) *otlpCollector {
	c := &otlpCollector{spansByTraceID: map[string][]span{}, metricsByName: map[string]*metricpb.Metric{}}
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // The node has stopped.
		}
		traces, metrics := &collecttraces.ExportTraceServiceRequest{}, &collectmetrics.ExportMetricsServiceRequest{}
		message := map[string]proto.Message{"/v1/traces": traces, "/v1/metrics": metrics}[r.URL.Path]
		if err := proto.Unmarshal(body, message); err != nil {
			t.Errorf("%s: %v", r.URL, err)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.exportBodies = append(c.exportBodies, body...)
		for _, of := range traces.ResourceSpans {
			for _, s := range of.ScopeSpans[0].Spans {
				id := hex.EncodeToString(s.TraceId)
				c.spansByTraceID[id] = append(c.spansByTraceID[id], span{
					Span:       s,
					id:         hex.EncodeToString(s.SpanId),
					parentID:   hex.EncodeToString(s.ParentSpanId),
					attributes: attributeMap(slices.Concat(s.Attributes, of.Resource.Attributes)),
				})
			}
		}
		for _, of := range metrics.ResourceMetrics {
			for _, m := range of.ScopeMetrics[0].Metrics {
				c.metricsByName[m.Name] = m
			}
		}
	}))
	t.Cleanup(s.Close)
	c.url = s.URL
	return c
}

// nodeConfig returns the node configuration that exports to c and traces one in oneIn requests.
func (c *otlpCollector) nodeConfig(oneIn int) string {
	return fmt.Sprintf("telemetry: {endpoint: %q, trace_one_in: %d, interval: 1s}", c.url, oneIn)
}

// rawExports returns the concatenated bodies of all exports.
func (c *otlpCollector) rawExports() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.exportBodies
}

// checkContains returns an error unless some export contains text.
func (c *otlpCollector) checkContains(text string) error {
	if !bytes.Contains(c.rawExports(), []byte(text)) {
		return fmt.Errorf("no export contains %q", text)
	}
	return nil
}

// waitForTrace waits until the trace of a response has exactly the named spans, and returns them
// by name.
func (c *otlpCollector) waitForTrace(t testing.TB, a testbed.Response, names ...string) map[string]span {
	t.Helper()
	named := map[string]span{}
	eventually(t, "the trace is complete", func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		var have []string
		for _, s := range c.spansByTraceID[a.Header.Get("Traceresponse")[3:35]] {
			have = append(have, s.Name)
			named[s.Name] = s
		}
		slices.Sort(have)
		if !slices.Equal(have, slices.Sorted(slices.Values(names))) {
			return fmt.Errorf("it has %q, want %q", have, names)
		}
		return nil
	})
	return named
}

// waitForHistogram waits until the named histogram has the unit and a data point that satisfies wanted.
func (c *otlpCollector) waitForHistogram(t testing.TB, name, unit string, wanted func(*metricpb.HistogramDataPoint, map[string]any) bool) {
	t.Helper()
	eventually(t, name, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		m := c.metricsByName[name]
		for _, p := range m.GetHistogram().GetDataPoints() {
			if m.Unit == unit && wanted(p, attributeMap(p.Attributes)) {
				return nil
			}
		}
		return fmt.Errorf("it is %v", m)
	})
}
