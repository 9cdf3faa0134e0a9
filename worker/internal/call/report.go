package call

import (
	"encoding/binary"
	"encoding/json"
	"math"
	"net/http"
	"strings"
	"sync"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// maxMetricsReportSectionBytes is the number of bytes that each part of a monitoring report (the metric samples, and
// each kind of trace) may take, so that no part can crowd out the others.
const maxMetricsReportSectionBytes = control.MaxReport / 5

// TakeReport returns the metric samples and traces collected since the previous call. StatusChanged
// signals when there are any.
func (c *Caller) TakeReport() control.Report {
	r := &c.reporter
	r.mu.Lock()
	defer r.mu.Unlock()
	report := r.pending
	r.pending, r.sizes = control.Report{}, telemetryReportSizes{}
	return report
}

// telemetryReporter collects the metric samples and traces for the next report to the supervisor. It is safe for
// concurrent use.
type telemetryReporter struct {
	mu      sync.Mutex
	pending control.Report
	sizes   telemetryReportSizes
}

// telemetryReportSizes holds the bytes used so far by each part of the pending report of metrics and traces.
type telemetryReportSizes struct {
	metricSampleBytes int
	sampledTraceBytes int // bytes used by traces of successful requests that were sampled
	refusedTraceBytes int // bytes used by traces of requests that ended with a client error
	failedTraceBytes  int // bytes used by traces of requests with a server error or a failover
}

// add adds the metric samples of a request that has ended, and its trace if the request was sampled or had
// an error.
func (r *telemetryReporter) add(req *request) {
	r.mu.Lock()
	defer r.mu.Unlock()

	failed := req.receipt.Status >= http.StatusInternalServerError
	for i, p := range req.timeline.phases {
		if p.result != nil {
			failed = failed || i != req.timeline.lastAttemptIndex
			r.addMetricSamplesLocked(req, i)
		}
	}

	switch {
	case req.in.GatewayTrace.Trace == "":
		// Tracing is off.
	case failed:
		r.addTraceLocked(req, &r.sizes.failedTraceBytes)
	case req.receipt.Code != "":
		r.addTraceLocked(req, &r.sizes.refusedTraceBytes)
	case req.in.GatewayTrace.Sampled:
		r.addTraceLocked(req, &r.sizes.sampledTraceBytes)
	}
}

// addTraceLocked adds the trace of req to the pending monitoring report. *partSize is the number of bytes that
// traces of the same kind (sampled, refused or failed) already take. If there is no room for more of that kind, it
// counts the trace as dropped.
func (r *telemetryReporter) addTraceLocked(req *request, partSize *int) {
	if *partSize < maxMetricsReportSectionBytes {
		encoded, _ := json.Marshal(req.buildTrace()) // cannot fail for strings and finite numbers
		*partSize += len(encoded)
		if *partSize < maxMetricsReportSectionBytes {
			r.pending.Traces = append(r.pending.Traces, encoded)
			return
		}
	}
	if r.pending.Dropped < math.MaxUint16 {
		r.pending.Dropped++
	}
}

// addMetricSamplesLocked adds the metric samples of one attempt to call a provider. i is the index of that attempt
// in req.timeline.phases.
func (r *telemetryReporter) addMetricSamplesLocked(req *request, i int) {
	if r.sizes.metricSampleBytes >= maxMetricsReportSectionBytes {
		return
	}
	if r.pending.Samples == nil {
		r.pending.Samples = map[string][]byte{}
	}

	timeline := &req.timeline
	attempt := timeline.phases[i]
	t, result := attempt.target, attempt.result
	labels := []string{
		otelOperationName(req.in.Endpoint), otelProviderName(t.provider), t.spec.Provider, t.routing.Model, otelErrorType(result.Code),
	}
	series := strings.Join(labels, "\n")

	samples, exists := r.pending.Samples[series]
	if !exists {
		r.sizes.metricSampleBytes += len(series)
	}
	sizeBefore := len(samples)

	samples = appendMetricSample(samples, control.AttemptTime, (timeline.phases[i+1].offset - attempt.offset).Microseconds())
	if i == timeline.lastAttemptIndex {
		samples = appendMetricSample(samples, control.RequestTime, timeline.finalPhase().offset.Microseconds())
	}
	if req.receipt.Stream && result.FirstByte > 0 {
		samples = appendMetricSample(samples, control.FirstTokenTime, result.FirstByte.Microseconds())
	}
	if result.Usage != nil {
		samples = appendMetricSample(samples, control.InputTokens, result.Usage.InputTokens())
		samples = appendMetricSample(samples, control.OutputTokens, result.Usage.OutputTokens())
	}

	r.pending.Samples[series] = samples
	r.sizes.metricSampleBytes += len(samples) - sizeBefore
}

// appendMetricSample appends one sample in the encoding of control.Report.Samples.
func appendMetricSample(dst []byte, measure control.Measure, value int64) []byte {
	return binary.AppendUvarint(append(dst, byte(measure)), uint64(value))
}
