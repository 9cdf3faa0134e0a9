package call

import (
	"math"

	"github.com/bulkhead-ai/bulkhead"
)

// maxTokensPerMediaUnit holds the most tokens that one image, second of audio or character takes on a model
// that is priced by tokens. The figures are those of OpenAI's gpt-image-1 in high quality,
// gpt-4o-transcribe and gpt-4o-mini-tts (platform.openai.com/docs/pricing and the guides).
var maxTokensPerMediaUnit = [bulkhead.NumClasses]bulkhead.Usage{
	bulkhead.ClassImages:       {ImageOutput: 6240},
	bulkhead.ClassAudioSeconds: {AudioInput: 10, Output: 8},
	bulkhead.ClassCharacters:   {AudioOutput: 2},
}

// audioDurationSafetyFactor is how many times longer than the scanner's estimate an audio file may be. Speech
// can be compressed to about 1,000 bytes per second.
const audioDurationSafetyFactor = 8

// maxNonTokenUnits returns the most non-token billing units (images, seconds of audio or characters, depending on
// the endpoint) that the request can be charged for.
func (req *request) maxNonTokenUnits() int64 {
	if req.endpointSpec.Unit == bulkhead.ClassAudioSeconds {
		return req.body.summary.Units * audioDurationSafetyFactor
	}
	return req.body.summary.Units
}

// addNonTokenUnits adds the request's non-token billing units, such as images or seconds of audio, to the usage that
// t reported. It estimates the whole usage if t reported nothing. It reports whether the usage has units
// afterwards.
func (req *request) addNonTokenUnits(t *target, usage *bulkhead.Usage) bool {
	unit := req.endpointSpec.Unit
	expected := req.usageForUnits(t, req.body.summary.Units)
	if *usage == (bulkhead.Usage{}) {
		*usage = expected
	} else if *usage.Counter(unit) == 0 {
		*usage.Counter(unit) = *expected.Counter(unit)
	}

	// These endpoints generate images or audio, so the tokens that they report as output are not text tokens.
	switch unit {
	case bulkhead.ClassImages:
		usage.ImageOutput += usage.Output
		usage.Output = 0
	case bulkhead.ClassCharacters:
		usage.AudioOutput += usage.Output
		usage.Output = 0
	}
	return *usage.Counter(unit) > 0
}

// usageForUnits returns the usage for which t charges n non-token units, such as images: the units themselves,
// or the equivalent tokens if t's prices have no rate per unit.
func (req *request) usageForUnits(t *target, n int64) (usage bulkhead.Usage) {
	unit := req.endpointSpec.Unit
	if unit == 0 {
		return usage
	}
	if len(t.prices) == 0 || t.prices.MaxRates(math.MaxInt64, false)[unit] > 0 {
		*usage.Counter(unit) = n
		return usage
	}

	usage = maxTokensPerMediaUnit[unit]
	for class := range bulkhead.Class(bulkhead.NumClasses) {
		*usage.Counter(class) *= n
	}
	return usage
}
