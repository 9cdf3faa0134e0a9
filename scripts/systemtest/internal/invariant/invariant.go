// Package invariant checks Bulkhead's guarantees against the histories that a chaos test records:
// the responses that clients received, the calls that the provider charged, the tenants' request
// logs, and the operations on API keys.
//
// The checks are pure functions that return one error per violation. Their unit tests show that
// each kind of violation is detected, without which a passing chaos test would prove nothing.
package invariant

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// Call is one attempt of a request that reached the provider.
type Call struct {
	Tenant        string
	RequestID     string
	Attempt       int
	Node          string // the host that sent it
	ArrivalMicros int64  // when the call reached the provider, in Unix microseconds
	Charged       bool   // the provider responded with status 200
	Tokens        int64  // input and output tokens that the provider reported
}

// String returns the attempt's ID as the provider sees it.
func (c Call) String() string { return attemptID(c.RequestID, c.Attempt) }

func attemptID(requestID string, attempt int) string { return requestID + "-" + strconv.Itoa(attempt) }

// parseAttemptID is the inverse of attemptID. It returns zero values for a malformed ID.
func parseAttemptID(id string) (requestID string, attempt int) {
	dash := strings.LastIndexByte(id, '-')
	attempt, err := strconv.Atoi(id[dash+1:])
	if dash < 0 || err != nil {
		return "", 0
	}
	return id[:dash], attempt
}

// ReadCalls reads the mock provider's call log and groups the calls by tenant, which the tests use
// as each call's label. hostsByIP maps callers' IP addresses to node names, and may be nil.
func ReadCalls(path string, hostsByIP map[string]string) (map[string][]Call, error) {
	lines, err := record.ReadLines[record.ProviderCall](path)
	if err != nil {
		return nil, err
	}
	calls := map[string][]Call{}
	for _, line := range lines {
		requestID, attempt := parseAttemptID(line.ClientRequestID)
		calls[line.Label] = append(calls[line.Label], Call{
			Tenant:        line.Label,
			RequestID:     requestID,
			Attempt:       attempt,
			Node:          hostsByIP[line.Peer],
			ArrivalMicros: line.ArrivalMicros,
			Charged:       line.Status == http.StatusOK,
			Tokens:        int64(line.InputTokens + line.OutputTokens),
		})
	}
	return calls, nil
}

// Values of a log record's fields.
const (
	// OutcomeServed is the outcome of a request that succeeded.
	OutcomeServed = "served"

	// CodeOutcomeUnknown marks a request that was in flight during a crash, and that a restarted worker
	// logged without knowing its result.
	CodeOutcomeUnknown = "outcome_unknown"
)

// Log is a tenant's request log, indexed by request ID. A correct log has one record per ID.
type Log map[string][]testbed.LogRecord

// NewLog indexes records by request ID.
func NewLog(records []testbed.LogRecord) Log {
	log := Log{}
	for _, r := range records {
		log[r.RequestID] = append(log[r.RequestID], r)
	}
	return log
}

// Totals are the sums that a tenant's request log and the ledger (the cluster's billing totals) must
// agree on.
type Totals struct{ Requests, Served, InputTokens, OutputTokens int64 }

// Totals sums up all records.
func (l Log) Totals() Totals {
	var totals Totals
	for _, records := range l {
		for _, r := range records {
			totals.Requests++
			totals.InputTokens += r.InputTokens
			totals.OutputTokens += r.OutputTokens
			if r.Outcome == OutcomeServed {
				totals.Served++
			}
		}
	}
	return totals
}

// LedgerTotals returns the totals in a row of the usage report.
func LedgerTotals(row testbed.UsageRow) Totals {
	return Totals{Requests: row.Requests, Served: row.Served, InputTokens: row.InputTokens, OutputTokens: row.OutputTokens}
}
