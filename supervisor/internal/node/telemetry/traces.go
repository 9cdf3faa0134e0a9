package telemetry

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"strings"

	commonpb "go.opentelemetry.io/proto/slim/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/slim/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Limits on the traces that are queued between two exports.
const (
	maxTracesPerSamplingReason  = 100     // maximum number of traced requests per tenant and samplingReason
	maxQueuedSpanBytesPerTenant = 2 << 20 // maximum size in bytes of one tenant's queued spans
	// When all queues together exceed this size, each tenant is limited to an equal share of it.
	maxTotalQueuedSpanBytes = 16 << 20
	exportBatchBytes        = 1 << 20 // an export request is sent as soon as it reaches this size
)

// tenantAttribute is the span attribute that names the tenant. Workers cannot set it.
const tenantAttribute = "bulkhead.tenant"

// samplingReason is the reason for which a request is traced. Each reason has its own quota, so that a
// flood of rejected requests does not displace the traces of failures.
type samplingReason int

const (
	tracedBecauseSampled  samplingReason = iota // selected by the client or by random sampling
	tracedBecauseRejected                       // the status was 4xx
	tracedBecauseFailed                         // the status was 5xx, or the request was retried
	numSamplingReasons
)

// traceQueue holds a tenant's spans for the next export.
type traceQueue struct {
	requestsByReason [numSamplingReasons]int // number of requests traced since the last export, by samplingReason
	traceCount       int                     // number of partial traces in encodedSpans
	encodedSpans     []byte                  // concatenated ScopeSpans messages, which protobuf decodes as one
}

// queueLocked returns the tenant's queue, creating it if necessary. The caller must hold t.mu.
func (t *Telemetry) queueLocked(tenant bulkhead.TenantID) *traceQueue {
	if t.traceQueues[tenant] == nil {
		t.traceQueues[tenant] = &traceQueue{}
	}
	return t.traceQueues[tenant]
}

// tryConsumeTraceQuota counts a request against the tenant's quota for the reason, and reports whether the
// request may be traced.
func (t *Telemetry) tryConsumeTraceQuota(tenant bulkhead.TenantID, reason samplingReason) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	queue := t.queueLocked(tenant)
	queue.requestsByReason[reason]++
	if queue.requestsByReason[reason] > maxTracesPerSamplingReason {
		t.droppedTraces.WithLabelValues(dropReasonQuota).Inc()
		return false
	}
	return true
}

// Begin implements gateway.Observer. It returns the trace context of the gateway's span and the ID
// of the client's span, if any. It follows the sampling decision in the client's traceparent header
// as long as the tenant's quota allows.
func (t *Telemetry) Begin(tenant bulkhead.TenantID, traceparent string) (trace control.TraceContext, parentSpan uint64) {
	if t.traceExporter == nil {
		return control.TraceContext{}, 0
	}

	// Trace and span IDs must not be zero, so the lowest bit of a random ID is set.
	trace = control.ParseTraceContext(traceparent)
	if trace.Trace == "" {
		trace.Trace = fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64()|1)
		trace.Sampled = rand.Float64() < t.sampleRatio
	}
	parentSpan = trace.Span
	trace.Span = rand.Uint64() | 1
	trace.Sampled = trace.Sampled && t.tryConsumeTraceQuota(tenant, tracedBecauseSampled)
	return trace, parentSpan
}

// enqueue adds the spans of trace to the next export if the tenant's queue has room. trace may come
// from an untrusted worker.
func (t *Telemetry) enqueue(tenant bulkhead.TenantID, trace control.Trace, kind tracepb.Span_SpanKind) {
	traceID, err := hex.DecodeString(trace.ID)
	if err != nil || len(traceID) != 16 || [16]byte(traceID) == [16]byte{} {
		return
	}
	var scope tracepb.ScopeSpans
	for _, span := range trace.Spans {
		if span.ID != 0 { // an invalid ID could make the collector reject the spans of other tenants too
			scope.Spans = append(scope.Spans, encodeSpan(tenant, traceID, span, kind))
		}
	}
	encoded, err := proto.Marshal(&scope)

	t.mu.Lock()
	defer t.mu.Unlock()
	queue := t.queueLocked(tenant)
	newSize := len(queue.encodedSpans) + len(encoded)
	exceedsFairShare := t.queuedBytes > maxTotalQueuedSpanBytes && newSize > maxTotalQueuedSpanBytes/len(t.traceQueues)
	if err != nil || newSize > maxQueuedSpanBytesPerTenant || exceedsFairShare {
		t.droppedTraces.WithLabelValues(dropReasonQuota).Inc()
		return
	}
	queue.encodedSpans = append(queue.encodedSpans, encoded...)
	queue.traceCount++
	t.queuedBytes += len(encoded)
}

// encodeSpan converts span to OTLP. The tenant attribute is always set from tenant, never from span.
// Attributes with a zero value or of a type other than string and number are omitted.
func encodeSpan(tenant bulkhead.TenantID, traceID []byte, span control.Span, kind tracepb.Span_SpanKind) *tracepb.Span {
	out := &tracepb.Span{
		TraceId:           traceID,
		SpanId:            binary.BigEndian.AppendUint64(nil, span.ID),
		Name:              truncateUTF8(span.Name, maxLabelOrSpanNameBytes),
		Kind:              kind,
		StartTimeUnixNano: uint64(span.Start),
		EndTimeUnixNano:   uint64(max(span.Start, span.End)),
		Attributes:        []*commonpb.KeyValue{stringAttribute(tenantAttribute, string(tenant))},
	}
	if span.Parent != 0 {
		out.ParentSpanId = binary.BigEndian.AppendUint64(nil, span.Parent)
	}

	for name, value := range span.Attributes {
		text, _ := value.(string)
		number, _ := value.(float64)
		isZero := text == "" && number == 0
		if isZero || name == tenantAttribute {
			continue
		}
		attribute := stringAttribute(name, text)
		switch {
		case name == "error.type":
			out.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR}
		case name == "gen_ai.operation.name":
			out.Kind = tracepb.Span_SPAN_KIND_CLIENT
		case name == "gen_ai.response.time_to_first_chunk":
			attribute.Value.Value = &commonpb.AnyValue_DoubleValue{DoubleValue: number}
		case number != 0:
			attribute.Value.Value = &commonpb.AnyValue_IntValue{IntValue: int64(number)}
		}
		out.Attributes = append(out.Attributes, attribute)
	}
	return out
}

// stringAttribute returns an OTLP attribute. Overlong names and values are truncated.
func stringAttribute(name, value string) *commonpb.KeyValue {
	return &commonpb.KeyValue{
		Key:   truncateUTF8(name, maxLabelOrSpanNameBytes),
		Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: truncateUTF8(value, control.MaxAttribute)}},
	}
}

// truncateUTF8 returns the first n bytes of s with invalid UTF-8 sequences removed.
func truncateUTF8(s string, n int) string { return strings.ToValidUTF8(s[:min(len(s), n)], "") }

// exportTraces sends all queued spans to the collector and resets the tenants' quotas.
func (t *Telemetry) exportTraces(ctx context.Context) {
	t.mu.Lock()
	queues := t.traceQueues
	t.traceQueues = map[bulkhead.TenantID]*traceQueue{}
	t.queuedBytes = 0
	t.mu.Unlock()

	var batch traceQueue
	for tenant, queue := range queues {
		batch.encodedSpans = append(batch.encodedSpans, queue.encodedSpans...)
		batch.traceCount += queue.traceCount
		delete(queues, tenant) // free the memory while the export is in progress
		if len(batch.encodedSpans) >= exportBatchBytes {
			t.sendTraces(ctx, batch)
			batch = traceQueue{}
		}
	}
	if len(batch.encodedSpans) > 0 {
		t.sendTraces(ctx, batch)
	}
}

// sendTraces sends one batch of spans and counts them as dropped if the collector does not accept them.
func (t *Telemetry) sendTraces(ctx context.Context, batch traceQueue) {
	scope := &tracepb.ScopeSpans{Scope: &commonpb.InstrumentationScope{Name: "bulkhead"}}
	scope.ProtoReflect().SetUnknown(batch.encodedSpans) // includes the encoded spans without decoding them
	resource := &tracepb.ResourceSpans{Resource: t.resource, ScopeSpans: []*tracepb.ScopeSpans{scope}}
	if !t.traceExporter.send(ctx, &tracepb.TracesData{ResourceSpans: []*tracepb.ResourceSpans{resource}}) {
		t.droppedTraces.WithLabelValues(dropReasonCollector).Add(float64(batch.traceCount))
	}
}
