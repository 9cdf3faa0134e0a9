package call

import (
	"hash/maphash"
	"math"
	"math/bits"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// learned remembers how many prompt tokens providers counted, so that the next
// reservations hold little more than what will be charged. It is safe for concurrent use.
//
// Of a body it keeps the count itself: an identical one gets the same. Of all others it
// keeps, by provider, model and size, the highest count for each token of the worker's
// own estimate (scan.Summary.Tokens).
type learned struct {
	seed maphash.Seed

	mu     sync.Mutex
	recent map[uint64]int64 // counts by body; when full, it replaces older, so that the newest entries always stay
	older  map[uint64]int64
	ratios map[alike]ratio
}

// ratio is the highest count for each estimated token: it rises at once and falls slowly.
type ratio struct {
	tokens float64
	at     time.Time // of the last answer
}

const (
	// learnedSize is the maximum number of entries in each map.
	learnedSize = 4096
	// learnedFor is how long a ratio holds without an answer. So one wrong report cannot
	// refuse all later requests.
	learnedFor = 10 * time.Minute
	// margin is how much more than seen a prompt may take.
	margin, marginTokens = 1.25, 64
	// firstRatio and templateTokens bound a prompt before the first answer: text has up
	// to half a token for each byte, but for rare scripts and long numbers, and the
	// provider's chat template adds some.
	firstRatio, templateTokens = 2, 512
	// addedTokens is how many tokens a prompt may gain from content that the provider
	// stores, and from tools that it runs.
	addedTokens = 32 << 10
)

func newLearned() *learned {
	return &learned{seed: maphash.MakeSeed(), recent: map[uint64]int64{}, ratios: map[alike]ratio{}}
}

// prompt is a request's prompt as one target counts it.
type prompt struct {
	body     uint64 // hash of provider, model and request body
	alike    alike
	estimate int64 // tokens
	added    int64 // tokens that the provider may add from elsewhere
	fixed    bool  // an identical body has the same count: nothing comes from elsewhere
}

// alike is what prompts of about the same count have in common.
type alike struct {
	provider, model string
	tokens, media   int  // their binary digits
	grows           bool // the provider may add to them from elsewhere
}

// sum returns the hash of a request body for prompt.
func (l *learned) sum(body []byte) uint64 { return maphash.Bytes(l.seed, body) }

// prompt describes the prompt doc for a provider's model. sum is that of the whole body.
func (l *learned) prompt(provider, model string, sum uint64, doc *scan.Summary) prompt {
	var h maphash.Hash
	h.SetSeed(l.seed)
	h.WriteString(provider)
	h.WriteByte(0)
	h.WriteString(model)
	h.WriteByte(0)
	maphash.WriteComparable(&h, sum)
	p := prompt{body: h.Sum64(), estimate: doc.EstimateTokens()}
	grows := doc.StoredObjectField != "" || doc.HasHostedTools
	p.alike = alike{provider, model, bits.Len64(uint64(p.estimate)), bits.Len64(uint64(doc.MediaTokens)), grows}
	p.fixed = !grows && !doc.HasMediaURLs
	if grows {
		p.added = addedTokens
	}
	return p
}

// bound returns how many tokens a provider may count for p, and how many it probably
// will. A provider may exceed both: such a report widens the next bounds at once.
func (l *learned) bound(p prompt, now time.Time) (most, likely int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	most, likely = p.estimate*firstRatio+templateTokens+p.added, p.estimate
	if r, ok := l.ratios[p.alike]; ok && now.Sub(r.at) <= learnedFor {
		likely = int64(math.Ceil(float64(p.estimate) * r.tokens))
		// Other text may have shorter tokens than what was seen.
		if n := int64(float64(max(likely, p.estimate))*margin) + marginTokens; p.added == 0 || n > most {
			most = n
		}
		if count, ok := l.count(p.body); ok && p.fixed {
			most, likely = min(most, count), min(likely, count)
		}
	}
	if p.added > 0 { // the next prompt may gain more than the last
		likely = most
	}
	return most, likely
}

func (l *learned) count(body uint64) (int64, bool) {
	n, ok := l.recent[body]
	if !ok {
		n, ok = l.older[body]
	}
	return n, ok
}

// estimate returns how many tokens a provider that has not told them probably counted for p.
func (l *learned) estimate(p prompt) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n, ok := l.count(p.body); ok && p.fixed {
		return n
	}
	return p.estimate
}

// learn stores a provider's count for p.
func (l *learned) learn(p prompt, tokens int64, now time.Time) {
	if tokens <= 0 || p.estimate <= 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	seen := float64(tokens) / float64(p.estimate)
	if old, ok := l.ratios[p.alike]; ok && old.tokens > seen {
		seen = old.tokens - (old.tokens-seen)/64
	}
	if len(l.ratios) >= learnedSize {
		clear(l.ratios)
	}
	l.ratios[p.alike] = ratio{seen, now}
	l.store(p.body, tokens)
}

func (l *learned) store(hash uint64, tokens int64) {
	if len(l.recent) >= learnedSize {
		l.older, l.recent = l.recent, make(map[uint64]int64, learnedSize)
	}
	l.recent[hash] = tokens
}

// answered stores the tokens of a conversation up to the response with a provider's id.
func (l *learned) answered(id string, tokens int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.store(maphash.String(l.seed, id), tokens)
}

// conversation returns the tokens of the conversation up to s.
func (l *learned) conversation(s *stored) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n, ok := l.count(maphash.String(l.seed, s.id)); ok {
		return n
	}
	return s.tokens
}
