package telemetry

import (
	"slices"
	"strings"
	"sync"

	dto "github.com/prometheus/client_model/go"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	// overflowLabel replaces the label values that exceed a cardinality limit.
	overflowLabel = "(other)"
	// maxLabelOrSpanNameBytes limits the length of label values, span names and attribute names.
	maxLabelOrSpanNameBytes = 512
	// maxWorkerLabelValues bounds the cardinality of the metric labels that workers supply: the number of
	// currencies and of combinations of operation, provider, model and error type.
	maxWorkerLabelValues = 512
	// maxLabelsPerTenant limits how many distinct values one tenant may add to a labelLimiter.
	maxLabelsPerTenant = 128
)

// labelLimiter bounds the cardinality of a metric label. It admits values in the order in which they
// first appear, up to a limit.
type labelLimiter struct {
	maxValues int

	mu                 sync.Mutex
	admittedValues     map[string]bool
	valueCountByTenant map[bulkhead.TenantID]int // number of admitted values that each tenant has added
}

// valueFor returns value if it is already admitted or can be admitted for the tenant, and
// overflowLabel otherwise.
func (l *labelLimiter) valueFor(tenant bulkhead.TenantID, value string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if value == "" || value == overflowLabel || l.admittedValues[value] {
		return value
	}
	full := len(l.admittedValues) >= l.maxValues || l.valueCountByTenant[tenant] >= maxLabelsPerTenant
	if full || value != truncateUTF8(value, maxLabelOrSpanNameBytes) {
		return overflowLabel
	}

	if l.admittedValues == nil {
		l.admittedValues = map[string]bool{}
		l.valueCountByTenant = map[bulkhead.TenantID]int{}
	}
	l.admittedValues[value] = true
	l.valueCountByTenant[tenant]++
	return value
}

// Gather implements prometheus.Gatherer. It returns the node's metrics, with the series of all tenants
// beyond the first Config.Tenants merged under the label value "(other)". Ratios are merged by taking
// the maximum, so that alerts still fire; all other values are summed.
func (t *Telemetry) Gather() ([]*dto.MetricFamily, error) {
	families, err := t.cfg.Registry.Gather()
	for _, family := range families {
		t.mergeOverflowSeries(family)
	}
	return families, err
}

// mergeOverflowSeries merges the series of the tenants that exceed the cardinality limit.
func (t *Telemetry) mergeOverflowSeries(family *dto.MetricFamily) {
	merged := map[string]*dto.Metric{}
	family.Metric = slices.DeleteFunc(family.Metric, func(metric *dto.Metric) bool {
		if !slices.ContainsFunc(metric.Label, t.isTenantOverCardinalityLimit) {
			return false
		}
		key := replaceTenantLabelsWithOverflow(metric)
		target := merged[key]
		switch {
		case target == nil:
			merged[key] = metric
			return false
		case metric.Counter != nil:
			target.Counter = &dto.Counter{Value: new(target.Counter.GetValue() + metric.Counter.GetValue())}
		case strings.HasSuffix(family.GetName(), "_ratio"):
			target.Gauge = &dto.Gauge{Value: new(max(target.Gauge.GetValue(), metric.Gauge.GetValue()))}
		default:
			target.Gauge = &dto.Gauge{Value: new(target.Gauge.GetValue() + metric.Gauge.GetValue())}
		}
		return true
	})
}

// isTenantOverCardinalityLimit reports whether label names a tenant that exceeds the cardinality limit.
func (t *Telemetry) isTenantOverCardinalityLimit(label *dto.LabelPair) bool {
	return label.GetName() == "tenant" &&
		t.tenantLabelLimiter.valueFor(bulkhead.TenantID(label.GetValue()), label.GetValue()) == overflowLabel
}

// replaceTenantLabelsWithOverflow replaces the tenant-specific label values of metric with overflowLabel. It returns
// a key that identifies the resulting series within its family.
func replaceTenantLabelsWithOverflow(metric *dto.Metric) string {
	metric.Label = slices.Clone(metric.Label) // the original slice belongs to the collector
	var key strings.Builder
	for i, label := range metric.Label {
		switch label.GetName() {
		case "tenant", "provider", "model", "claim":
			metric.Label[i] = &dto.LabelPair{Name: label.Name, Value: new(overflowLabel)}
		}
		key.WriteString(metric.Label[i].GetValue() + "\n")
	}
	return key.String()
}
