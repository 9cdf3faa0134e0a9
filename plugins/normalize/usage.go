// Package normalize reads what providers report in words of their own: how many tokens an
// answer has cost, and why a request failed.
//
// The tables are common to all adapters, because servers borrow each other's names, and
// gateways pass on those of the provider behind them. Numbers that contradict are read as the
// larger sound value. No text of a provider reaches a client.
package normalize

import (
	"cmp"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// UsageReports collects what a provider reports of the usage of one answer.
type UsageReports struct {
	Endpoint  bulkhead.Endpoint
	HourCache bool           // the request wants its prompt cached for an hour: written tokens are, unless the provider says how many
	sum       bulkhead.Usage // what all reports so far say together
	any       bool           // there was a count, perhaps 0
	suspect   bool           // a count was not believable
	tier      string         // in the last report of one
}

// usual stands for the service tier that needs no name.
const usual = "usual"

// tierOf returns the service tier that a provider names, as price books do: Google's names begin with
// ON_DEMAND, Amazon's are in an object.
func tierOf(value []byte) string {
	if len(value) > 0 && value[0] == '{' {
		value = rawjson.Find(value, "type")
	}
	word, _ := rawjson.String(value)
	word = strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(word), "on_demand"), "_")
	if slices.Contains([]string{"", "auto", "default", "standard", "global", "not_available"}, word) {
		return usual
	}
	return word
}

// Tier returns the service tier of the answer, as price books name it; "" = the usual one.
func (r *UsageReports) Tier() string { return strings.TrimPrefix(r.tier, usual) }

// Add takes a member of an answer, of an event, or of a choice in it. It ignores members
// that do not report usage.
func (r *UsageReports) Add(name, value []byte) {
	whole := true
	switch string(name) {
	case "service_tier", "serviceTier": // OpenAI's and Amazon's, beside the usage
		if !rawjson.IsNull(value) {
			r.tier = tierOf(value)
		}
		return
	case "usage": // OpenAI and nearly all others; in the last choice: Moonshot, earendil-works/pi issue 2017
	case "x_groq": // Groq's streams: vercel/ai issue 1651
	case "meta": // Cohere
	case "usageMetadata": // Gemini: ai.google.dev/api/generate-content
	case "timings": // llama.cpp: tools/server/README.md; older versions count only a part of the prompt
		whole = false
	case "message": // at the start of Anthropic's streams, with 1 to 4 output tokens that count nothing yet
		value = rawjson.RemoveMember(rawjson.Find(value, "usage"), "output_tokens")
	default:
		return
	}
	if rawjson.IsNull(value) {
		return
	}
	var c counts
	c.read(value, details, 0)
	u, sound := c.usage(r.Endpoint)
	r.tier = cmp.Or(c.tier, r.tier)
	r.any, r.suspect = r.any || c.any, r.suspect || !sound
	if r.HourCache && c.n[writtenHour]+c.n[writtenShort] == 0 && r.sum.CacheWrite == 0 {
		move(&u.CacheWriteHour, &u.CacheWrite, u.CacheWrite)
	}
	if r.sum == (bulkhead.Usage{}) {
		r.sum = u
		return
	}
	r.sum = merge(r.sum, u, whole, whole && c.n[prompt]+c.n[total] == 0)
}

// AddChoices takes the members of the choices of a plain answer.
func (r *UsageReports) AddChoices(list []byte) {
	// What is no list of objects reports nothing.
	_ = rawjson.EachElement(list, func(choice []byte) bool {
		return rawjson.EachMember(choice, func(name []byte, start, end int) bool {
			r.Add(name, choice[start:end])
			return true
		}) == nil
	})
}

// Sum returns the counts of all reports so far; 0 where there was none.
func (r *UsageReports) Sum() bulkhead.Usage { return r.sum }

// Usage returns the sound part of all reports, or nil if there was none. It is 0 for the
// prompt, or for the output, if no report has counted it.
func (r *UsageReports) Usage() (u *bulkhead.Usage, suspect bool) {
	if !r.any {
		return nil, r.suspect
	}
	sum := r.sum
	return &sum, r.suspect
}

// merge returns what an earlier and a later report of an answer say together. The later
// one replaces counts if it is whole and has counted both prompt and output, or if it counts
// each class apart, as Anthropic does; otherwise the larger counts are right. What it leaves
// out, or gives as 0, stays.
func merge(earlier, later bulkhead.Usage, whole, apart bool) bulkhead.Usage {
	whole = apart || whole && later.InputTokens() > 0 && later.OutputTokens() > 0
	pick := func(a, b int64) int64 {
		if whole && b > 0 {
			return b
		}
		return max(a, b)
	}
	a, b := earlier.Collapsed(), later.Collapsed()
	read, written, input := pick(a.CacheRead, b.CacheRead), pick(a.CacheWrite, b.CacheWrite), pick(a.InputTokens(), b.InputTokens())
	if apart {
		input = pick(a.Input, b.Input) + read + written
	}
	u := divide(input, read, written, pick(a.OutputTokens(), b.OutputTokens()), pick(a.Reasoning, b.Reasoning))
	for c := bulkhead.ClassReasoning + 1; c < bulkhead.NumClasses; c++ {
		n := pick(*earlier.Counter(c), *later.Counter(c))
		if c.Kind() == bulkhead.NonTokenUnits {
			*u.Counter(c) = n
		} else {
			move(u.Counter(c), u.Counter(c.PriceFallback()), n)
		}
	}
	return u
}

// divide returns the usage of a prompt of input tokens and of output generated tokens, of
// which the others are parts.
func divide(input, read, written, output, reasoning int64) bulkhead.Usage {
	input, output = min(input, bulkhead.MaxTokens), min(output, bulkhead.MaxTokens)
	read = min(read, input)
	written = min(written, input-read)
	reasoning = min(reasoning, output)
	return bulkhead.Usage{Input: input - read - written, CacheRead: read, CacheWrite: written, Output: output - reasoning, Reasoning: reasoning}
}
