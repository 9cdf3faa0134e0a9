package telemetry

import (
	"context"
	"encoding/hex"
	"math"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
	commonpb "go.opentelemetry.io/proto/slim/otlp/common/v1"
	metricpb "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
)

// exportMetrics sends the counters, gauges and histograms that Gather returns to the collector.
func (t *Telemetry) exportMetrics(ctx context.Context) {
	families, _ := t.Gather() // on error, export the metrics that could be gathered
	scope := &metricpb.ScopeMetrics{Scope: &commonpb.InstrumentationScope{Name: "bulkhead"}}
	for _, family := range families {
		metric := encodeMetric(family, uint64(t.startedAt.UnixNano()), uint64(time.Now().UnixNano()))
		if metric.Data != nil {
			scope.Metrics = append(scope.Metrics, metric)
		}
	}
	resource := &metricpb.ResourceMetrics{Resource: t.resource, ScopeMetrics: []*metricpb.ScopeMetrics{scope}}
	t.metricExporter.send(ctx, &metricpb.MetricsData{ResourceMetrics: []*metricpb.ResourceMetrics{resource}})
}

// toDottedName converts a Prometheus name to an OpenTelemetry name. It drops the unit suffix and
// replaces underscores with dots, except within the two terms that contain underscores in both forms.
var toDottedName = strings.NewReplacer("gen_ai", "gen_ai", "time_to_first_token", "time_to_first_token", "_seconds", "", "_", ".")

// semanticConventionName returns the name and unit that the OpenTelemetry semantic conventions define
// for a Prometheus metric or label. Names that the conventions do not cover are returned unchanged.
func semanticConventionName(prometheusName string) (name, unit string) {
	if !strings.HasPrefix(prometheusName, "gen_ai_") && prometheusName != "error_type" {
		return prometheusName, ""
	}
	name = toDottedName.Replace(prometheusName)
	if strings.HasSuffix(prometheusName, "_seconds") {
		return name, "s"
	}
	return name, "{token}"
}

// encodeMetric converts a Prometheus metric family to an OTLP metric that is cumulative from start
// to now, both in Unix nanoseconds. Summaries are not supported; their result has no Data.
func encodeMetric(family *dto.MetricFamily, start, now uint64) *metricpb.Metric {
	var numbers []*metricpb.NumberDataPoint
	var histograms []*metricpb.HistogramDataPoint
	for _, series := range family.Metric {
		attributes := encodeLabels(series.Label)
		if series.Histogram != nil {
			point := &metricpb.HistogramDataPoint{Attributes: attributes, StartTimeUnixNano: start, TimeUnixNano: now}
			fillHistogram(point, series.Histogram)
			histograms = append(histograms, point)
			continue
		}
		// A series is either a counter or a gauge, and the getter of the other returns 0.
		value := &metricpb.NumberDataPoint_AsDouble{AsDouble: series.Counter.GetValue() + series.Gauge.GetValue()}
		numbers = append(numbers, &metricpb.NumberDataPoint{
			Attributes:        attributes,
			StartTimeUnixNano: start,
			TimeUnixNano:      now,
			Value:             value,
		})
	}

	const cumulative = metricpb.AggregationTemporality_AGGREGATION_TEMPORALITY_CUMULATIVE
	name, unit := semanticConventionName(family.GetName())
	metric := &metricpb.Metric{Name: name, Unit: unit, Description: family.GetHelp()}
	switch family.GetType() {
	case dto.MetricType_COUNTER:
		metric.Data = &metricpb.Metric_Sum{Sum: &metricpb.Sum{DataPoints: numbers, IsMonotonic: true, AggregationTemporality: cumulative}}
	case dto.MetricType_GAUGE:
		metric.Data = &metricpb.Metric_Gauge{Gauge: &metricpb.Gauge{DataPoints: numbers}}
	case dto.MetricType_HISTOGRAM:
		metric.Data = &metricpb.Metric_Histogram{Histogram: &metricpb.Histogram{DataPoints: histograms, AggregationTemporality: cumulative}}
	}
	return metric
}

// encodeLabels converts the nonempty Prometheus labels to OTLP attributes.
func encodeLabels(labels []*dto.LabelPair) []*commonpb.KeyValue {
	var attributes []*commonpb.KeyValue
	for _, label := range labels {
		if label.GetValue() != "" {
			name, _ := semanticConventionName(label.GetName())
			attributes = append(attributes, stringAttribute(name, label.GetValue()))
		}
	}
	return attributes
}

// fillHistogram copies the buckets and exemplars of a Prometheus histogram to point. Prometheus bucket
// counts are cumulative, whereas OTLP counts each bucket separately.
func fillHistogram(point *metricpb.HistogramDataPoint, histogram *dto.Histogram) {
	var previousCount uint64
	for _, bucket := range histogram.Bucket {
		if exemplar := bucket.Exemplar; exemplar != nil {
			traceID, _ := hex.DecodeString(exemplar.Label[0].GetValue()) // End sets a valid trace ID as the only label
			point.Exemplars = append(point.Exemplars, &metricpb.Exemplar{
				TraceId:      traceID,
				TimeUnixNano: uint64(exemplar.Timestamp.AsTime().UnixNano()),
				Value:        &metricpb.Exemplar_AsDouble{AsDouble: exemplar.GetValue()},
			})
		}
		if !math.IsInf(bucket.GetUpperBound(), 1) {
			point.ExplicitBounds = append(point.ExplicitBounds, bucket.GetUpperBound())
			point.BucketCounts = append(point.BucketCounts, bucket.GetCumulativeCount()-previousCount)
			previousCount = bucket.GetCumulativeCount()
		}
	}
	point.BucketCounts = append(point.BucketCounts, histogram.GetSampleCount()-previousCount) // the +Inf bucket
	point.Count = histogram.GetSampleCount()
	point.Sum = histogram.SampleSum
}
