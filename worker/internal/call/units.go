package call

import (
	"math"

	"github.com/bulkhead-ai/bulkhead"
)

// unitTokens are the tokens that a model counts for one unit of an endpoint, at most, if it
// is charged by tokens: OpenAI's gpt-image-1 in high quality, gpt-4o-transcribe and
// gpt-4o-mini-tts (platform.openai.com/docs/pricing and guides).
var unitTokens = [bulkhead.NumClasses]bulkhead.Usage{
	bulkhead.ClassImages:       {ImageOutput: 6240},
	bulkhead.ClassAudioSeconds: {AudioInput: 10, Output: 8},
	bulkhead.ClassCharacters:   {AudioOutput: 2},
}

// longSound is how many times longer than scan.Summary.Units says sound may be: speech needs a
// thousand bytes a second.
const longSound = 8

// count completes what t reported with the units that it is charged for, or estimates all if
// it reported nothing. It reports whether m has units.
func (a *attempts) count(t *target, m *metered) bool {
	unit, charged := a.spec.Unit, a.charged(t, a.doc.Units)
	if m.Usage == (bulkhead.Usage{}) {
		m.Usage = charged
	} else if *m.Counter(unit) == 0 {
		*m.Counter(unit) = *charged.Counter(unit)
	}
	switch unit { // what these generate is no text
	case bulkhead.ClassImages:
		m.ImageOutput, m.Output = m.ImageOutput+m.Output, 0
	case bulkhead.ClassCharacters:
		m.AudioOutput, m.Output = m.AudioOutput+m.Output, 0
	}
	return *m.Counter(unit) > 0
}

// charged returns what t charges for n units of the endpoint: the units, or tokens if its
// price has none for units.
func (q *request) charged(t *target, n int64) (u bulkhead.Usage) {
	unit := q.spec.Unit
	if unit == 0 {
		return u
	}
	switch dearest := t.tariff.MaxRates(math.MaxInt64, false); {
	case len(t.tariff) == 0 || dearest[unit] > 0:
		*u.Counter(unit) = n
	default:
		u = unitTokens[unit]
		for c := range bulkhead.Class(bulkhead.NumClasses) {
			*u.Counter(c) *= n
		}
	}
	return u
}
