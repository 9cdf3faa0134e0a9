package wire

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// NewLogLine converts a record of a request log to the form in which the admin API returns it.
func NewLogLine(record *receipt.Record) LogLine {
	return LogLine{
		RequestID: record.Request,
		Tenant:    record.Tenant,
		Project:   record.Project,
		Env:       record.Env,
		Account:   record.Account,
		KeyID:     record.Key,
		KeyOwner:  record.KeyOwner,
		User:      record.User,
		Feature:   record.Feature,
		Epoch:     record.Epoch,
		Seq:       record.Seq,

		Endpoint:      record.Endpoint,
		Model:         record.Model,
		Provider:      record.Provider,
		UpstreamModel: record.UpstreamModel,
		Stream:        record.Stream,
		Clamped:       record.Clamped,
		Found:         record.Masked,
		Instructions:  record.Instructions,
		Status:        record.Status,
		Outcome:       record.Outcome,
		Code:          record.Code,
		Attempts:      record.Attempt,
		Details:       record.Details,

		InputTokens:      record.Usage.InputTokens(),
		OutputTokens:     record.Usage.OutputTokens(),
		CacheReadTokens:  record.Usage.CacheRead,
		CacheWriteTokens: record.Usage.CacheWrite,
		ReasoningTokens:  record.Usage.Reasoning,
		Usage:            usageCountsByBillingCategory(&record.Usage),

		Cost:       record.Cost,
		Currency:   record.Currency,
		Estimated:  record.Estimated,
		Suspect:    record.Suspect,
		Unknown:    record.Unknown,
		UpperBound: record.UpperBound,
		Unpriced:   record.Unpriced,
		PriceBook:  record.PriceBook,

		StartedAt: FormatMillis(record.StartedAt),
		SettledAt: FormatMillis(record.SettledAt),
		Day:       record.Day,
		QueueMS:   record.QueueMS,
		FirstMS:   record.FirstMS,
		LatencyMS: record.LatencyMS,
	}
}

// usageCountsByBillingCategory returns the nonzero counters of usage, keyed by names such as "input" and "output".
func usageCountsByBillingCategory(usage *bulkhead.Usage) map[string]int64 {
	counts := map[string]int64{}
	for class := range bulkhead.Class(bulkhead.NumClasses) {
		if count := *usage.Counter(class); count != 0 {
			counts[class.Name()] = count
		}
	}
	return counts
}
