package call

import (
	"math/rand/v2"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
)

// The names of a request's phases, which become the names of its spans.
const (
	phasePrepare = "prepare" // authenticating, parsing, applying policies and routing
	phaseQueue   = "queue"   // waiting until rate and concurrency limits admit the request
	phaseJournal = "journal" // waiting for a usage record to become durable
	phaseAttempt = "attempt" // waiting for a provider
	phaseBackoff = "backoff" // pausing before a retry
	phaseRespond = "respond" // sending the end of the response
	phaseEnd     = "end"     // marks the end of the request
)

// typicalPhasesPerRequest is the number of phases of a request that succeeds at its first attempt.
const typicalPhasesPerRequest = 7

// timeline divides the duration of a request into phases, for metrics and traces.
type timeline struct {
	arrival          time.Time
	phases           []phase
	lastAttemptIndex int // index in phases of the latest attempt
}

// phase is a period of a request. It lasts until the next phase starts.
type phase struct {
	name   string
	offset time.Duration // start of the phase, measured from the request's arrival
	spanID uint64
	target *target            // set only for attempts
	result *accounting.Result // set only for attempts that have ended
}

func newTimeline(arrival time.Time) timeline {
	t := timeline{arrival: arrival, phases: make([]phase, 0, typicalPhasesPerRequest)}
	t.startPhaseAt(phasePrepare, 0)
	return t
}

// newSpanID returns a random span ID. Zero is not a valid ID.
func newSpanID() uint64 { return rand.Uint64() | 1 }

// startPhase begins a phase now.
func (t *timeline) startPhase(name string) { t.startPhaseAt(name, time.Since(t.arrival)) }

// startPhaseAt begins a phase at the given offset from the request's arrival.
func (t *timeline) startPhaseAt(name string, offset time.Duration) {
	t.phases = append(t.phases, phase{name: name, offset: offset, spanID: newSpanID()})
}

func (t *timeline) startAttempt(target *target) {
	t.lastAttemptIndex = len(t.phases)
	t.startPhase(phaseAttempt)
	t.phases[t.lastAttemptIndex].target = target
}

// endAttempt records the result of the latest attempt, unless it already has one, and starts the
// phase in which that result is written to the journal.
func (t *timeline) endAttempt(result *accounting.Result) {
	if attempt := &t.phases[t.lastAttemptIndex]; attempt.result == nil {
		attempt.result = result
	}
	t.startPhase(phaseJournal)
}

// finalPhase returns the last entry in the timeline of a finished request. Its offset is the request's total
// duration.
func (t *timeline) finalPhase() phase { return t.phases[len(t.phases)-1] }
