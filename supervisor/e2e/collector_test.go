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

// collector receives OTLP/HTTP and keeps all of it.
type collector struct {
	url string

	mu      sync.Mutex
	raw     []byte
	spans   map[string][]span // by trace id
	metrics map[string]*metricpb.Metric
}

// span is a span with its ids in hex, and its attributes together with those of its resource.
type span struct {
	*tracepb.Span
	id, parent string
	has        map[string]any
}

func attributes(list []*commonpb.KeyValue) map[string]any {
	m := map[string]any{}
	for _, a := range list {
		v := a.Value.ProtoReflect()
		m[a.Key] = v.Get(v.WhichOneof(v.Descriptor().Oneofs().Get(0))).Interface()
	}
	return m
}

func startCollector(t testing.TB) *collector {
	c := &collector{spans: map[string][]span{}, metrics: map[string]*metricpb.Metric{}}
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // the node has ended
		}
		traces, metrics := &collecttraces.ExportTraceServiceRequest{}, &collectmetrics.ExportMetricsServiceRequest{}
		if err := proto.Unmarshal(body, map[string]proto.Message{"/v1/traces": traces, "/v1/metrics": metrics}[r.URL.Path]); err != nil {
			t.Errorf("%s: %v", r.URL, err)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.raw = append(c.raw, body...)
		for _, of := range traces.ResourceSpans {
			for _, s := range of.ScopeSpans[0].Spans {
				id := hex.EncodeToString(s.TraceId)
				c.spans[id] = append(c.spans[id], span{s, hex.EncodeToString(s.SpanId), hex.EncodeToString(s.ParentSpanId), attributes(slices.Concat(s.Attributes, of.Resource.Attributes))})
			}
		}
		for _, of := range metrics.ResourceMetrics {
			for _, m := range of.ScopeMetrics[0].Metrics {
				c.metrics[m.Name] = m
			}
		}
	}))
	t.Cleanup(s.Close)
	c.url = s.URL
	return c
}

// config is the section of a node that traces one of so many requests.
func (c *collector) config(oneIn int) string {
	return fmt.Sprintf("telemetry: {endpoint: %q, trace_one_in: %d, interval: 1s}", c.url, oneIn)
}

func (c *collector) all() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.raw
}

func (c *collector) has(text string) error {
	if !bytes.Contains(c.all(), []byte(text)) {
		return fmt.Errorf("the collector lacks %q", text)
	}
	return nil
}

// trace waits until the trace of an answer has exactly the spans of these names, and returns them by name.
func (c *collector) trace(t testing.TB, a testbed.Response, names ...string) map[string]span {
	t.Helper()
	named := map[string]span{}
	eventually(t, "the trace is whole", func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		var have []string
		for _, s := range c.spans[a.Header.Get("Traceresponse")[3:35]] {
			have, named[s.Name] = append(have, s.Name), s
		}
		if slices.Sort(have); !slices.Equal(have, slices.Sorted(slices.Values(names))) {
			return fmt.Errorf("it has %q, want %q", have, names)
		}
		return nil
	})
	return named
}

// histogram waits for a point of the metric that is as wanted.
func (c *collector) histogram(t testing.TB, name, unit string, wanted func(*metricpb.HistogramDataPoint, map[string]any) bool) {
	t.Helper()
	eventually(t, name, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		m := c.metrics[name]
		for _, p := range m.GetHistogram().GetDataPoints() {
			if m.Unit == unit && wanted(p, attributes(p.Attributes)) {
				return nil
			}
		}
		return fmt.Errorf("it is %v", m)
	})
}
