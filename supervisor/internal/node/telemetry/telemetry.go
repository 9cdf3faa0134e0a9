// Package telemetry records request metrics for Prometheus and exports traces and all of a node's
// metrics to an OpenTelemetry collector over OTLP/HTTP.
//
// Spans are queued in memory and exported in the background, so no request waits for the collector.
// Clients and workers are not trusted: the label values and the queued traces that one tenant can
// cause are bounded, so that a tenant cannot displace the data of another. Traces that exceed these
// bounds or that the collector rejects are dropped and counted.
package telemetry

import (
	"context"
	"fmt"
	"maps"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	resourcepb "go.opentelemetry.io/proto/slim/otlp/resource/v1"
	"go.uber.org/zap"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
)

const (
	traceExportInterval = time.Second
	finalExportTimeout  = 2 * time.Second // how long Close waits for the last export
)

// Config configures a Telemetry. All fields are required.
type Config struct {
	configs.Telemetry
	Node     string
	Version  string
	Registry *prometheus.Registry // the node's registry; Open registers further metrics with it
	Log      *zap.Logger
}

// Telemetry collects and exports the traces and metrics of a node. It is safe for concurrent use.
type Telemetry struct {
	instruments
	cfg            Config
	traceExporter  *exporter // nil if traces are not exported
	metricExporter *exporter // nil if metrics are not exported
	sampleRatio    float64   // fraction of the requests without a trace context that are traced
	resource       *resourcepb.Resource
	startedAt      time.Time
	stop           context.CancelFunc
	exportLoops    sync.WaitGroup

	tenantLabelLimiter labelLimiter // limits the values of the tenant label
	workerLabelLimiter labelLimiter // limits the label values that workers supply, such as model names

	mu          sync.Mutex
	traceQueues map[bulkhead.TenantID]*traceQueue // traces collected since the last export
	queuedBytes int                               // total size of all queues
}

// Open returns a Telemetry that exports until it is closed. The standard OpenTelemetry environment
// variables take precedence over cfg; docs/operate/monitoring.md lists them.
func Open(cfg Config) (*Telemetry, error) {
	t := &Telemetry{
		instruments:        newInstruments(cfg),
		cfg:                cfg,
		sampleRatio:        sampleRatio(cfg),
		resource:           newResource(cfg),
		startedAt:          time.Now(),
		tenantLabelLimiter: labelLimiter{maxValues: cfg.Tenants},
		workerLabelLimiter: labelLimiter{maxValues: maxWorkerLabelValues},
		traceQueues:        map[bulkhead.TenantID]*traceQueue{},
	}

	// Create the series that unauthenticated clients can affect, so that they exist from the start.
	t.requestDuration.WithLabelValues("")
	t.droppedTraces.WithLabelValues(dropReasonQuota)

	var err error
	t.traceExporter, err = newExporter(cfg, "traces", t.exportFailures.WithLabelValues("traces"))
	if err != nil {
		return nil, fmt.Errorf("set up the export of traces: %w", err)
	}
	t.metricExporter, err = newExporter(cfg, "metrics", t.exportFailures.WithLabelValues("metrics"))
	if err != nil {
		return nil, fmt.Errorf("set up the export of metrics: %w", err)
	}

	ctx, stop := context.WithCancel(context.Background())
	t.stop = stop
	if t.traceExporter != nil {
		t.exportLoops.Go(func() { exportPeriodically(ctx, traceExportInterval, t.exportTraces) })
	}
	if t.metricExporter != nil {
		t.exportLoops.Go(func() { exportPeriodically(ctx, metricExportInterval(cfg), t.exportMetrics) })
	}
	return t, nil
}

// Close exports the remaining data, waiting for up to two seconds. It is idempotent.
func (t *Telemetry) Close() {
	t.stop()
	t.exportLoops.Wait()
}

// sampleRatio returns the fraction of requests to trace, from the environment or else from cfg.
func sampleRatio(cfg Config) float64 {
	if ratio, err := strconv.ParseFloat(os.Getenv("OTEL_TRACES_SAMPLER_ARG"), 64); err == nil {
		return ratio
	}
	if cfg.TraceOneIn > 0 {
		return 1 / float64(cfg.TraceOneIn)
	}
	return 0
}

// metricExportInterval returns the time between metric exports, from the environment or else from cfg.
func metricExportInterval(cfg Config) time.Duration {
	if millis, _ := strconv.ParseInt(os.Getenv("OTEL_METRIC_EXPORT_INTERVAL"), 10, 32); millis > 0 {
		return time.Duration(millis) * time.Millisecond
	}
	return cfg.Interval
}

// newResource returns the OpenTelemetry resource that identifies this node in exported data.
func newResource(cfg Config) *resourcepb.Resource {
	attributes := map[string]string{"service.name": "bulkhead", "service.version": cfg.Version, "service.instance.id": cfg.Node}
	maps.Copy(attributes, parseKeyValues(os.Getenv("OTEL_RESOURCE_ATTRIBUTES")))
	if name := os.Getenv("OTEL_SERVICE_NAME"); name != "" {
		attributes["service.name"] = name
	}

	resource := &resourcepb.Resource{}
	for name, value := range attributes {
		resource.Attributes = append(resource.Attributes, stringAttribute(name, value))
	}
	return resource
}

// exportPeriodically calls export after every interval and once more when ctx is canceled. The
// context passed to export is canceled finalExportTimeout after ctx.
func exportPeriodically(ctx context.Context, interval time.Duration, export func(context.Context)) {
	exportCtx, cancel := context.WithCancel(context.Background())
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(finalExportTimeout, cancel) })
	defer stop()

	for {
		select {
		case <-time.After(interval):
			export(exportCtx)
		case <-ctx.Done():
			export(exportCtx)
			return
		}
	}
}
