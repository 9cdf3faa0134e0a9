// Package tokens estimates token counts without a tokenizer.
//
// The worker must reserve a prompt's tokens before the provider has counted them, and it cannot
// have the tokenizer of every model. It therefore starts with a generous bound that is derived from
// the size of the body, and tightens the bound with the counts that providers report. Estimates
// are used for reservations, and for billing only if a provider reports no usage.
package tokens

import (
	"hash/maphash"
	"math"
	"math/bits"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

const (
	// maxEstimatorMapEntries is the maximum number of entries in each map of an Estimator.
	maxEstimatorMapEntries = 4096

	// learnedTokenRatioTTL is how long a learned ratio of reported to estimated tokens stays valid after the last
	// response. It keeps a single wrong report from making all later requests exceed their limits.
	learnedTokenRatioTTL = 10 * time.Minute

	// tokenRatioDecayDivisor sets how slowly a learned token ratio falls: after a lower observation, it moves by
	// 1/tokenRatioDecayDivisor of the difference.
	tokenRatioDecayDivisor = 64

	// The upper bound for a prompt's tokens is safetyMarginFactor times the expected count, plus safetyMarginTokens.
	safetyMarginFactor = 1.25
	safetyMarginTokens = 64

	// Before the first response, a prompt is bounded by initialEstimateMultiplier times its size-based estimate,
	// plus chatTemplateTokens. Text has at most one token per two bytes, except for rare scripts and
	// long numbers, and the provider's chat template adds some tokens.
	initialEstimateMultiplier = 2
	chatTemplateTokens        = 512

	// maxProviderAddedTokens is how many tokens a prompt may gain from objects that the provider stores
	// and from tools that it runs.
	maxProviderAddedTokens = 32 << 10
)

// Estimator learns from the prompt token counts that providers report, so that later reservations
// are only slightly larger than the actual charge. It is safe for concurrent use.
//
// It remembers the exact count of recent bodies, which applies to an identical body. For other
// bodies it remembers, per provider, model and size class, the highest ratio of reported tokens to
// the size-based estimate (scan.Summary.EstimateTokens).
type Estimator struct {
	seed maphash.Seed

	mu sync.Mutex
	// recentTokensByHash and olderTokensByHash map the hash of a body or response ID to its token count.
	// When the recent map is full, it replaces the older one, so the newest entries are never evicted.
	recentTokensByHash map[uint64]int64
	olderTokensByHash  map[uint64]int64
	ratios             map[promptClass]reportedToEstimatedRatio
}

// reportedToEstimatedRatio is the number of reported tokens per estimated token. It rises at once and falls slowly.
type reportedToEstimatedRatio struct {
	value     float64
	updatedAt time.Time
}

// promptClass groups prompts that are expected to have a similar ratio of provider-reported tokens to estimated
// tokens.
type promptClass struct {
	provider, model       string
	tokenCountSizeClass   int  // size class: the bit length of the estimated token count
	mediaTokenSizeClass   int  // size class: the bit length of the estimated media token count
	providerMayAddContent bool // the provider may add stored objects or tool results to the prompt
}

// Prompt identifies a request's prompt at one provider and model.
type Prompt struct {
	hash                    uint64 // hash of provider, model and request body
	class                   promptClass
	estimatedTokens         int64 // size-based estimate in tokens
	hasRepeatableTokenCount bool  // an identical body has the same count, because it includes no external content
}

// NewEstimator returns an Estimator without any observations.
func NewEstimator() *Estimator {
	return &Estimator{seed: maphash.MakeSeed(), recentTokensByHash: map[uint64]int64{}, ratios: map[promptClass]reportedToEstimatedRatio{}}
}

// HashBody returns the hash of a request body for use with Prompt.
func (e *Estimator) HashBody(body []byte) uint64 { return maphash.Bytes(e.seed, body) }

// Prompt returns the Prompt of a request to a provider's model. bodyHash is the result of
// HashBody, and summary describes the same body.
func (e *Estimator) Prompt(provider, model string, bodyHash uint64, summary *scan.Summary) Prompt {
	var h maphash.Hash
	h.SetSeed(e.seed)
	h.WriteString(provider)
	h.WriteByte(0)
	h.WriteString(model)
	h.WriteByte(0)
	maphash.WriteComparable(&h, bodyHash)

	estimate := summary.EstimateTokens()
	expandable := summary.StoredObjectField != "" || summary.HasHostedTools
	return Prompt{
		hash: h.Sum64(),
		class: promptClass{
			provider:              provider,
			model:                 model,
			tokenCountSizeClass:   bits.Len64(uint64(estimate)),
			mediaTokenSizeClass:   bits.Len64(uint64(summary.MediaTokens)),
			providerMayAddContent: expandable,
		},
		estimatedTokens:         estimate,
		hasRepeatableTokenCount: !expandable && !summary.HasMediaURLs,
	}
}

// Bound returns the upper bound and the likely number of tokens that the provider counts for p.
// A provider may exceed both; Observe then widens the bounds of later prompts immediately.
func (e *Estimator) Bound(p Prompt, now time.Time) (upper, likely int64) {
	e.mu.Lock()
	defer e.mu.Unlock()

	upper, likely = p.estimatedTokens*initialEstimateMultiplier+chatTemplateTokens, p.estimatedTokens
	if p.class.providerMayAddContent {
		upper += maxProviderAddedTokens
	}

	if r, ok := e.ratios[p.class]; ok && now.Sub(r.updatedAt) <= learnedTokenRatioTTL {
		likely = int64(math.Ceil(float64(p.estimatedTokens) * r.value))

		// The margin allows for text with shorter tokens than the observed prompts had.
		learned := int64(float64(max(likely, p.estimatedTokens))*safetyMarginFactor) + safetyMarginTokens
		if !p.class.providerMayAddContent || learned > upper {
			upper = learned
		}
		if count, ok := e.lookupLocked(p.hash); ok && p.hasRepeatableTokenCount {
			upper, likely = min(upper, count), min(likely, count)
		}
	}

	if p.class.providerMayAddContent { // the provider may add more to this prompt than to earlier ones
		likely = upper
	}
	return upper, likely
}

// Estimate returns the most likely token count of p: the count of an identical prompt if one was
// observed, and otherwise the size-based estimate.
func (e *Estimator) Estimate(p Prompt) int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	if count, ok := e.lookupLocked(p.hash); ok && p.hasRepeatableTokenCount {
		return count
	}
	return p.estimatedTokens
}

// Observe records the number of tokens that the provider reported for p.
func (e *Estimator) Observe(p Prompt, tokens int64, now time.Time) {
	if tokens <= 0 || p.estimatedTokens <= 0 {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()

	value := float64(tokens) / float64(p.estimatedTokens)
	if old, ok := e.ratios[p.class]; ok && old.value > value {
		value = old.value - (old.value-value)/tokenRatioDecayDivisor
	}
	if len(e.ratios) >= maxEstimatorMapEntries {
		clear(e.ratios)
	}
	e.ratios[p.class] = reportedToEstimatedRatio{value: value, updatedAt: now}
	e.storeLocked(p.hash, tokens)
}

// ObserveConversation records the total tokens of a conversation up to and including the response
// that has the given ID at its provider.
func (e *Estimator) ObserveConversation(responseID string, tokens int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.storeLocked(maphash.String(e.seed, responseID), tokens)
}

// Conversation returns the count that ObserveConversation recorded for a response ID, if it has
// not been evicted.
func (e *Estimator) Conversation(responseID string) (tokens int64, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.lookupLocked(maphash.String(e.seed, responseID))
}

func (e *Estimator) lookupLocked(hash uint64) (tokens int64, ok bool) {
	tokens, ok = e.recentTokensByHash[hash]
	if !ok {
		tokens, ok = e.olderTokensByHash[hash]
	}
	return tokens, ok
}

func (e *Estimator) storeLocked(hash uint64, tokens int64) {
	if len(e.recentTokensByHash) >= maxEstimatorMapEntries {
		e.olderTokensByHash, e.recentTokensByHash = e.recentTokensByHash, make(map[uint64]int64, maxEstimatorMapEntries)
	}
	e.recentTokensByHash[hash] = tokens
}
