package call

import (
	"cmp"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
)

// metered is the usage to book for a response.
type metered struct {
	bulkhead.Usage
	estimated bool // a part of it is the gateway's estimate
	suspect   bool // a part of the provider's report is not believable, and left out
}

// A server such as Ollama cuts off a prompt that does not fit its context, and says nothing. That
// is so if of a text above cutPrompt bytes each token would have more than longToken.
const cutPrompt, longToken = 16 << 10, 16

// meter returns what t reported, and an estimate for what it did not count: a prompt has
// tokens, and so has an answer. output estimates the output tokens; meter calls it only if
// they are needed. An estimate replaces a count only if t's model cannot have so many.
func (a *attempts) meter(t *target, reported *bulkhead.Usage, suspect bool, output func() int64) *metered {
	if a.spec.Free {
		return &metered{}
	}
	m := &metered{estimated: reported == nil, suspect: suspect}
	if reported != nil {
		m.Usage = *reported
		m.fit(t.Context*a.doc.Outputs(), a.doc.HasHostedTools)
		a.reported(t, &m.Usage)
		if n, text := m.InputTokens(), a.doc.PromptBytes; n > 0 && text > cutPrompt && n < text/longToken && !strings.HasSuffix(t.changed, "prompt") {
			t.changed = strings.TrimSpace(t.changed + " prompt")
		}
	}
	if a.spec.Unit != 0 && a.count(t, m) {
		return m
	}
	if m.OutputTokens() == 0 && a.doc.Outputs() > 0 {
		m.Output = a.covered(output())
		m.estimated = m.estimated || m.Output > 0
	}
	answered := m.estimated || m.OutputTokens() > 0 || a.doc.Outputs() == 0
	if m.InputTokens() == 0 && answered {
		m.Input, m.estimated = a.h.learned.estimate(t.prompt), true
	}
	return m
}

// covered returns an estimate of output tokens, but under limits at most what is reserved:
// the provider was told a ceiling.
func (a *attempts) covered(output int64) int64 {
	if a.entry.Bounded() {
		return min(output, a.entry.ReservedOutput())
	}
	return output
}

// fit leaves out a side, prompt or output, with more than window tokens; 0 = unknown. With
// tools that the provider runs, prompts add up over many turns, so any count is possible.
func (m *metered) fit(window int64, tools bool) {
	if window == 0 || tools {
		return
	}
	for side, tokens := range map[bulkhead.ClassKind]int64{bulkhead.PromptTokens: m.InputTokens(), bulkhead.GeneratedTokens: m.OutputTokens()} {
		for c := range bulkhead.Class(bulkhead.NumClasses) {
			if tokens > window && c.Kind() == side {
				*m.Counter(c), m.suspect = 0, true
			}
		}
	}
}

// book settles the request with the attempt at t, whose usage is m; nil = nothing is known.
// It does not end when the client disconnects.
func (a *attempts) book(t *target, res accounting.Result, m *metered) (*accounting.Settlement, error) {
	ctx, cancel := background()
	defer cancel()
	line, err := a.entry.Settle(ctx, a.result(t, res, m))
	a.line.Code, a.line.Status = string(res.Code), res.Status
	a.step("answer", nil)
	if err == nil && line.Overrun {
		a.h.health.overran(t)
	}
	return line, err
}

// result returns res with the usage m of the attempt at t, and ends the attempt's step.
func (a *attempts) result(t *target, res accounting.Result, m *metered) accounting.Result {
	if res.Clamped, res.Changed, res.Masked, res.Tier = t.call.MaxOutput, t.changed, a.masks.Counts(), t.tier; m != nil {
		res.Usage, res.Estimated, res.Suspect = &m.Usage, m.estimated, m.suspect
	}
	a.steps[a.current].result = cmp.Or(a.steps[a.current].result, &res)
	a.step("journal", nil)
	return res
}

// generated returns the bytes of generated text in a whole response of any endpoint.
func generated(body []byte) (n int64) {
	// A response that is malformed counts up to its fault.
	_ = rawjson.EachMember(body, func(key []byte, start, end int) bool {
		switch string(key) {
		case "choices", "output", "content":
			n += rawjson.TextBytes(body[start:end], "id", "type", "role", "status", "finish_reason", "logprobs")
		}
		return true
	})
	return n
}

// bytesToTokens estimates the tokens of n bytes, for responses without a token count:
// four bytes per token, rounded up. Receipts with such an estimate have Estimated set.
func bytesToTokens(n int) int64 { return (int64(n) + 3) / 4 }
