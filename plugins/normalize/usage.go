// Package normalize converts providers' usage reports and error responses to Bulkhead's types.
//
// It is driven by two tables, one of usage field names and one of error patterns. All adapters
// share them, because servers copy each other's field names and other gateways pass on the names
// of the provider behind them. If counts contradict each other, the larger plausible one is used,
// so that usage is not underbilled. A provider's error text is never copied to the client.
package normalize

import (
	"cmp"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// UsageReports accumulates the usage that a provider reports for one response, possibly over
// several events. Set the exported fields before the first call of Add.
type UsageReports struct {
	Endpoint bulkhead.Endpoint

	// HourCache is true if the request asks for one-hour caching. Cache writes are then counted
	// as one-hour writes, unless the provider breaks them down.
	HourCache bool

	mergedUsage         bulkhead.Usage // token counts of all usage reports so far, merged
	hasAnyTokenCount    bool           // at least one count was reported, possibly 0
	hasImplausibleCount bool           // a reported count was invalid or contradicted another
	serviceTier         string         // the most recently reported service tier
}

// standardPriceServiceTier is the internal name for any service tier that a provider bills at its standard price. It
// distinguishes such a tier from "", which means that the provider reported none.
const standardPriceServiceTier = "usual"

// parseTier converts a provider's service tier to its name in price books. Google prefixes its
// names with ON_DEMAND, and Amazon wraps them in an object.
func parseTier(value []byte) string {
	if len(value) > 0 && value[0] == '{' {
		value = rawjson.Find(value, "type")
	}
	word, _ := rawjson.String(value)
	word = strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(word), "on_demand"), "_")
	if slices.Contains([]string{"", "auto", "default", "standard", "global", "not_available"}, word) {
		return standardPriceServiceTier
	}
	return word
}

// Tier returns the response's service tier as price books name it, or "" for the default tier.
func (r *UsageReports) Tier() string {
	return strings.TrimPrefix(r.serviceTier, standardPriceServiceTier)
}

// Add processes one field of a response, an event or a choice. It ignores fields that do not
// report usage.
func (r *UsageReports) Add(name, value []byte) {
	complete := true
	switch string(name) {
	case "service_tier", "serviceTier": // OpenAI and Amazon report it outside the usage object
		if !rawjson.IsNull(value) {
			r.serviceTier = parseTier(value)
		}
		return
	case "usage": // OpenAI and most others; Moonshot puts it in the last choice (earendil-works/pi issue 2017)
	case "x_groq": // Groq's streams: vercel/ai issue 1651
	case "meta": // Cohere
	case "usageMetadata": // Gemini: ai.google.dev/api/generate-content
	case "timings": // llama.cpp: tools/server/README.md; older versions count only a part of the prompt
		complete = false
	case "message": // the first event of an Anthropic stream; its 1 to 4 output tokens are a placeholder
		value = rawjson.RemoveMember(rawjson.Find(value, "usage"), "output_tokens")
	default:
		return
	}
	if rawjson.IsNull(value) {
		return
	}

	var c usageCounts
	c.parseObject(value, nestedUsageObject, 0)
	u, valid := c.normalize(r.Endpoint)
	r.serviceTier = cmp.Or(c.serviceTier, r.serviceTier)
	r.hasAnyTokenCount = r.hasAnyTokenCount || c.hasAnyTokenCount
	r.hasImplausibleCount = r.hasImplausibleCount || !valid
	if r.HourCache && c.byKind[cacheWriteWithOneHourTTL]+c.byKind[cacheWriteWithFiveMinuteTTL] == 0 && r.mergedUsage.CacheWrite == 0 {
		reclassifyTokens(&u.CacheWriteHour, &u.CacheWrite, u.CacheWrite)
	}
	if r.mergedUsage == (bulkhead.Usage{}) {
		r.mergedUsage = u
		return
	}
	r.mergedUsage = mergeUsage(r.mergedUsage, u, complete, complete && c.byKind[promptTokenCount]+c.byKind[totalTokenCount] == 0)
}

// AddChoices calls Add for each field of each choice in the "choices" array of a response.
func (r *UsageReports) AddChoices(list []byte) {
	// A malformed array reports no usage, so the error is ignored.
	_ = rawjson.EachElement(list, func(choice []byte) bool {
		return rawjson.EachMember(choice, func(name []byte, start, end int) bool {
			r.Add(name, choice[start:end])
			return true
		}) == nil
	})
}

// Sum returns the token counts that result from merging all of the provider's usage reports so far, or
// zero counts if there were none.
func (r *UsageReports) Sum() bulkhead.Usage { return r.mergedUsage }

// Usage returns the plausible part of all reports, or nil if there were none, and whether a count
// was implausible. The prompt or output count is 0 if no report included it.
func (r *UsageReports) Usage() (u *bulkhead.Usage, invalid bool) {
	if !r.hasAnyTokenCount {
		return nil, r.hasImplausibleCount
	}
	sum := r.mergedUsage
	return &sum, r.hasImplausibleCount
}

// mergeUsage combines two usage reports of one response. The later counts replace the earlier ones
// if the later report is complete and has both prompt and output tokens, or if its classes are
// disjoint, as Anthropic's are. Otherwise the larger counts are used. A count that is 0 in the later
// report keeps its earlier value.
func mergeUsage(earlier, later bulkhead.Usage, complete, disjoint bool) bulkhead.Usage {
	hasBothSides := complete && later.InputTokens() > 0 && later.OutputTokens() > 0
	laterWins := disjoint || hasBothSides
	pick := func(a, b int64) int64 {
		if laterWins && b > 0 {
			return b
		}
		return max(a, b)
	}

	a, b := earlier.Collapsed(), later.Collapsed()
	read := pick(a.CacheRead, b.CacheRead)
	written := pick(a.CacheWrite, b.CacheWrite)
	input := pick(a.InputTokens(), b.InputTokens())
	if disjoint {
		input = pick(a.Input, b.Input) + read + written
	}
	u := toDisjointTokenCounts(input, read, written, pick(a.OutputTokens(), b.OutputTokens()), pick(a.Reasoning, b.Reasoning))

	for c := bulkhead.ClassReasoning + 1; c < bulkhead.NumClasses; c++ {
		n := pick(*earlier.Counter(c), *later.Counter(c))
		if c.Kind() == bulkhead.NonTokenUnits {
			*u.Counter(c) = n
		} else {
			reclassifyTokens(u.Counter(c), u.Counter(c.PriceFallback()), n)
		}
	}
	return u
}

// toDisjointTokenCounts converts overlapping counts to disjoint classes. input includes the cache tokens
// read and written, and output includes reasoning.
func toDisjointTokenCounts(input, read, written, output, reasoning int64) bulkhead.Usage {
	input, output = min(input, bulkhead.MaxTokens), min(output, bulkhead.MaxTokens)
	read = min(read, input)
	written = min(written, input-read)
	reasoning = min(reasoning, output)
	return bulkhead.Usage{
		Input:      input - read - written,
		CacheRead:  read,
		CacheWrite: written,
		Output:     output - reasoning,
		Reasoning:  reasoning,
	}
}
