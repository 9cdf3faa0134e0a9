package invariant

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// maxProviderCallNetworkDelayMicros is how long after the first provider call of a tenant's new worker a call of its
// previous worker may still arrive, because it was sent earlier and delayed in the network or in a
// queue.
const maxProviderCallNetworkDelayMicros = 250_000

// CheckFencing verifies that a tenant had one active worker at a time. An epoch is the number of one run
// of the tenant's worker. The rules are that each epoch calls the provider from one node, no call of an
// epoch arrives after the first call of a later epoch, and calls without a log record come from the node
// that owned the tenant at that time.
func CheckFencing(calls []Call, log Log) []error {
	calls = slices.Clone(calls)
	slices.SortStableFunc(calls, func(a, b Call) int { return cmp.Compare(a.ArrivalMicros, b.ArrivalMicros) })

	timeline, violations := buildEpochTimeline(calls, log)
	for _, call := range calls {
		if err := timeline.checkCallNotFromReplacedWorker(call, log); err != nil {
			violations = append(violations, err)
		}
	}
	return violations
}

// epochPeriod is the period from the first to the last provider call of one epoch (one run of a tenant's worker).
type epochPeriod struct {
	epoch               uint64
	firstCall, lastCall Call
}

// wasSentAfterStart reports whether call reached the provider so long after the first call of the
// epoch s that network delay cannot explain it, so that it must have been sent after that epoch began.
func (s epochPeriod) wasSentAfterStart(call Call) bool {
	return call.ArrivalMicros > s.firstCall.ArrivalMicros+maxProviderCallNetworkDelayMicros
}

// millisAfterStart returns how many milliseconds after the first provider call of the epoch s the
// given call arrived.
func (s epochPeriod) millisAfterStart(call Call) int64 {
	return (call.ArrivalMicros - s.firstCall.ArrivalMicros) / 1000
}

// epochTimeline holds the active period of each epoch (run of a tenant's worker), oldest first.
type epochTimeline []epochPeriod

// epochThatLoggedOutcome returns the epoch (run of the tenant's worker) that wrote the outcome of call to the
// request log. ok is false if no known outcome was logged.
func epochThatLoggedOutcome(call Call, log Log) (epoch uint64, ok bool) {
	for _, r := range log[call.RequestID] {
		if r.Attempts == call.Attempt && r.Code != CodeOutcomeUnknown {
			return r.Epoch, true
		}
	}
	return 0, false
}

// buildEpochTimeline derives the active period of each epoch (run of the tenant's worker) from the provider
// calls, which are sorted by arrival. It also returns a violation for each call that a second node made
// during an epoch.
func buildEpochTimeline(calls []Call, log Log) (epochTimeline, []error) {
	callsByEpoch := map[uint64][]Call{}
	for _, call := range calls {
		if epoch, ok := epochThatLoggedOutcome(call, log); ok {
			callsByEpoch[epoch] = append(callsByEpoch[epoch], call)
		}
	}

	var timeline epochTimeline
	var violations []error
	for _, epoch := range slices.Sorted(maps.Keys(callsByEpoch)) {
		epochCalls := callsByEpoch[epoch]
		owner := nodeWithMostCalls(epochCalls)
		first := slices.IndexFunc(epochCalls, func(call Call) bool { return call.Node == owner })
		span := epochPeriod{epoch: epoch, firstCall: epochCalls[first]}

		// A worker may also log calls that the tenant's previous node sent. Those arrive before or just after
		// the worker's own first call, so only later calls from another node are violations.
		for _, call := range epochCalls {
			if call.Node == owner {
				span.lastCall = call
			} else if span.wasSentAfterStart(call) {
				violations = append(violations, fmt.Errorf("%s: epoch %d called the provider from %s (%s) and from %s (%s)",
					call.Tenant, epoch, owner, span.firstCall.RequestID, call.Node, call.RequestID))
			}
		}
		timeline = append(timeline, span)
	}
	return timeline, violations
}

// nodeWithMostCalls returns the node that sent most of the calls, which must not be empty.
func nodeWithMostCalls(calls []Call) string {
	counts := map[string]int{}
	for _, call := range calls {
		counts[call.Node]++
	}
	return slices.MaxFunc(slices.Sorted(maps.Keys(counts)), func(a, b string) int { return counts[a] - counts[b] })
}

// checkCallNotFromReplacedWorker returns an error if call reached the provider after a newer worker had
// replaced its sender.
func (t epochTimeline) checkCallNotFromReplacedWorker(call Call, log Log) error {
	if epoch, ok := epochThatLoggedOutcome(call, log); ok {
		next := slices.IndexFunc(t, func(s epochPeriod) bool { return s.epoch > epoch })
		if next >= 0 && t[next].wasSentAfterStart(call) {
			return fmt.Errorf("%s: %s of epoch %d reached the provider %d ms after the first call of epoch %d",
				call.Tenant, call, epoch, t[next].millisAfterStart(call), t[next].epoch)
		}
		return nil
	}

	// The worker that sent the call did not log its outcome. Either a later worker logged it as unknown, or
	// the record was lost with a node.
	for _, r := range log[call.RequestID] {
		i := slices.IndexFunc(t, func(s epochPeriod) bool { return s.epoch == r.Epoch })
		if i >= 0 && r.Attempts == call.Attempt && t[i].wasSentAfterStart(call) && t[i].firstCall.Node != call.Node {
			return fmt.Errorf("%s: %s, resolved by epoch %d, reached the provider %d ms after that epoch's first call",
				call.Tenant, call, r.Epoch, t[i].millisAfterStart(call))
		}
	}
	return t.checkSenderOfUnloggedCall(call)
}

// checkSenderOfUnloggedCall checks a provider call whose outcome no worker logged. The node that sent it must
// have been running the tenant's worker: in the epoch that was current when the call
// arrived, in the next one, or in an epoch between them that logged nothing.
func (t epochTimeline) checkSenderOfUnloggedCall(call Call) error {
	var current, next *epochPeriod
	for i := range t {
		if t[i].wasSentAfterStart(call) {
			current = &t[i]
		} else if next == nil {
			next = &t[i]
		}
	}
	if current == nil || current.firstCall.Node == call.Node {
		return nil
	}

	// After the last known epoch, there may have been another one that logged nothing. Chaos tests
	// avoid that case by ending with a served request for each tenant.
	currentHadEnded := current.lastCall.ArrivalMicros <= call.ArrivalMicros
	couldBeSuccessor := next == nil || next.firstCall.Node == call.Node || next.epoch > current.epoch+1
	if currentHadEnded && couldBeSuccessor {
		return nil
	}
	return fmt.Errorf("%s: %s reached the provider from %s while %s owned the tenant (epoch %d), and no epoch settled it",
		call.Tenant, call, call.Node, current.firstCall.Node, current.epoch)
}
