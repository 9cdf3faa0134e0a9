package invariant

import (
	"fmt"
	"net/http"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
)

// History holds what the clients, the provider and the gateway's request log recorded about one tenant
// during a test, and which billing guarantees apply to that tenant.
type History struct {
	Tenant string

	// Durable is true if the gateway replicates a record of every upstream call before making it, as for a
	// dedicated tenant or a tenant with a limit. Otherwise, the loss of a node may also lose the record of a
	// call whose response no client received completely.
	Durable bool

	// TokenLimit is the most tokens that the tenant may use during the whole test. 0 means no limit.
	TokenLimit int64

	Requests []record.ClientRequest
	Calls    []Call
	Log      Log
}

// CheckBilling verifies that every acknowledged response is billed exactly once, that the log
// agrees with the provider's charges, and that the token limit was not exceeded.
func CheckBilling(h History) []error {
	var violations []error
	report := func(format string, args ...any) {
		violations = append(violations, fmt.Errorf("%s: %s", h.Tenant, fmt.Sprintf(format, args...)))
	}

	acknowledged := h.checkResponses(report)
	charged := h.checkCalls(acknowledged, report)
	for requestID, records := range h.Log {
		if len(records) > 1 {
			report("%s: logged %d times", requestID, len(records))
		}
		for _, r := range records {
			if id := attemptID(requestID, r.Attempts); r.Outcome == OutcomeServed && !charged[id] {
				report("%s: logged as served, but the provider did not charge it", id)
			}
		}
	}
	return violations
}

// checkResponses compares the responses that clients received with the gateway's request log, and reports
// each mismatch. It returns the set of request IDs whose
// response was received completely.
func (h History) checkResponses(report func(format string, args ...any)) map[string]bool {
	acknowledged := map[string]bool{}
	for _, req := range h.Requests {
		if req.Status != http.StatusOK {
			continue
		}
		records := h.Log[req.ID]
		switch {
		case req.Complete && len(records) == 0:
			report("%s: the client received the complete response, but it is missing from the log", req.ID)
		case req.Complete && records[0].Outcome != OutcomeServed:
			report("%s: the client received the complete response, but the log has %s %s", req.ID, records[0].Outcome, records[0].Code)
		case len(records) == 0 && h.Durable:
			report("%s: the response started, but it is missing from the log", req.ID)
		}
		if req.Complete {
			acknowledged[req.ID] = true
		}
	}
	return acknowledged
}

// checkCalls compares the calls that the provider charged with the gateway's request log and the tenant's
// token limit, and reports each violation. It returns the set of
// attempt IDs that the provider charged.
func (h History) checkCalls(acknowledged map[string]bool, report func(format string, args ...any)) map[string]bool {
	charged := map[string]bool{}
	var tokens int64
	for _, call := range h.Calls {
		if !call.Charged {
			continue
		}
		if charged[call.String()] {
			report("%s: sent upstream twice", call)
		}
		charged[call.String()] = true
		tokens += call.Tokens

		records := h.Log[call.RequestID]
		mustBeLogged := h.Durable || acknowledged[call.RequestID]
		switch {
		case len(records) == 1 && records[0].Attempts != call.Attempt:
			report("%s: the provider charged it, but the log has attempt %d", call, records[0].Attempts)
		case len(records) == 0 && mustBeLogged:
			report("%s: the provider charged it, but it is missing from the log", call)
		}
	}

	if h.TokenLimit > 0 && tokens > h.TokenLimit {
		report("the provider charged %d tokens, but the limit is %d", tokens, h.TokenLimit)
	}
	return charged
}
