package call

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/queue"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

const (
	// defaultMaxOutput is how many output tokens a model is taken to generate at most for
	// one answer if its target does not tell.
	defaultMaxOutput = 16 << 10
	// firstOutput is how many output tokens of an answer are reserved for a stream, which
	// extends its reservation while it flows.
	firstOutput = 4096
	// leastOutput is the lowest ceiling of output tokens that providers accept (OpenAI's
	// Responses). A request that wants more is refused where less is left.
	leastOutput = 16
	// maxChanged is the length of target.changed in bytes.
	maxChanged = 256
)

// target is a provider's model that may serve the request.
type target struct {
	manifest.Target
	place    int     // in the route
	pattern  string  // Model as the route has it, if it has a star there
	rank     float64 // lower ones come first; see health
	provider *control.Provider
	key      int                   // index of the credential for the next attempt
	tariff   control.PriceSchedule // empty = unpriced
	tier     string                // in which the provider says that it serves the present attempt; "" = the usual one
	prompt   prompt

	adapter provider.Adapter
	info    provider.Info
	call    provider.Call
	out     *provider.Request
	changed string // as in receipt.Details
}

// targets returns the targets of the request's model. If the request refers to content
// that the provider stores, providers shared with other environments are left out.
// So are targets that cannot serve the request, if there is another one.
func (q *request) targets() ([]target, error) {
	err := q.tailor()
	if q.endpoint.HasID() && !slices.ContainsFunc(q.route.Targets, q.at) { // the route has changed
		q.route.Targets, err = []manifest.Target{{Provider: q.stored.provider, Model: q.doc.Model}}, nil
	}
	if err != nil {
		return nil, err
	}
	fetch := q.route.Permissions[manifest.MediaURLs]
	out, shared, walled, foreign := make([]target, 0, len(q.route.Targets)), false, false, false
	for i, t := range q.route.Targets {
		pattern := ""
		if q.route.Wildcard != "" {
			pattern, t.Model = t.Model, strings.Replace(t.Model, "*", q.route.Wildcard, 1)
		}
		p := q.view.Provider(t.Provider)
		switch {
		case p == nil || !q.at(t):
		case q.masks.RequiresOwnProvider() && !p.SelfHosted:
			foreign = true
		case q.doc.HasMediaURLs && (fetch == manifest.Refuse || p.Private && fetch != manifest.Allow):
			walled = true
		case q.doc.StoredObjectField != "" && !q.view.HasExclusiveProvider(q.key, p):
			shared = true
		default:
			out = append(out, target{
				Target: t, place: i, pattern: pattern, provider: p, tariff: q.view.PriceSchedule(t.Provider, t.Model, q.start),
				prompt: q.h.learned.prompt(t.Provider, t.Model, q.sum, &q.doc),
			})
		}
	}
	if able := slices.DeleteFunc(slices.Clone(out), q.beyond); len(able) > 0 {
		out = able
	}
	switch {
	case len(out) > 0:
		return out, q.view.CheckPromptSize(q.key, q.h.learned.estimate(out[0].prompt))
	case foreign:
		return nil, bulkhead.NewError(bulkhead.CodeContentBlocked, "A policy lets this request go to own providers only, because of what it holds, and the model has none.")
	case walled:
		return nil, bulkhead.NewError(bulkhead.CodeParameterNotAllowed, "The provider of this model may not fetch anything from an address. Send the content itself.").WithParam(manifest.MediaURLs)
	case shared:
		return nil, bulkhead.NewError(bulkhead.CodeParameterNotAllowed,
			"The provider of this model is shared with other tenants, so objects stored there cannot be referenced by ID. Send the content itself.").WithParam(q.doc.StoredObjectField)
	case q.endpoint.HasID():
		return nil, errNoResponse("")
	case q.stored != nil:
		return nil, bulkhead.NewError(bulkhead.CodeParameterNotAllowed, "The model's route no longer leads to the provider that has this response.").WithParam(q.needs)
	default:
		return nil, bulkhead.NewError(bulkhead.CodeNoProvider, "No provider of this model is configured.")
	}
}

// beyond reports whether the request needs more than t's model can do.
func (q *request) beyond(t target) bool {
	media := q.doc.MediaTokens
	if q.stored != nil {
		media -= q.stored.tokens // of a conversation, most likely text
	}
	return t.Context > 0 && q.h.learned.estimate(t.prompt) > t.Context ||
		slices.Contains(t.Unsupported, "vision") && media > 0 ||
		slices.Contains(t.Unsupported, "tools") && slices.ContainsFunc(q.doc.Fields, func(f scan.Field) bool { return string(f.Key) == "tools" })
}

// translate lets the target's adapter build the provider's request. A positive
// maxOutput is the maximum of output tokens that the limits allow.
func (q *request) translate(t *target, maxOutput int64) error {
	ctx := q.ctx
	if t.adapter == nil {
		a, err := q.h.cfg.Adapters.Adapter(ctx, t.provider)
		if err != nil {
			return adapterError(err)
		}
		t.adapter, t.info = a, a.Info()
	}
	if !slices.Contains(t.info.Endpoints, q.endpoint) {
		return bulkhead.NewError(bulkhead.CodeUnsupportedEndpoint, "The provider of this model does not serve this endpoint.")
	}
	t.call = provider.Call{
		Endpoint: q.endpoint, Model: t.Model, Body: q.body, Stream: q.doc.Stream,
		IncludeUsage: q.doc.IncludeUsage || !q.doc.Stream, MaxOutput: maxOutput, Options: t.provider.Options, Header: q.in.Header,
		ContentType: q.in.ContentType, Method: q.in.Method,
	}
	if q.endpoint.HasID() {
		t.call.ID = q.stored.id
	}
	out, err := t.adapter.Request(ctx, &t.call)
	if err != nil {
		return adapterError(err)
	}
	if !provider.IsSafePath(out.Path) { // clients can choose a model's name where a route has a star
		return bulkhead.NewError(bulkhead.CodeModelNotFound, bulkhead.CodeModelNotFound.Message()).WithParam("model")
	}
	changed := strings.Join(slices.Concat(q.strips, out.Changed), " ")
	t.changed = changed[:min(len(changed), maxChanged)]
	if t.out = out; q.endpoint.HasID() {
		out.Query = q.query()
	}
	return nil
}

func adapterError(err error) *bulkhead.Error {
	var e *bulkhead.Error
	if errors.As(err, &e) {
		return e
	}
	return bulkhead.NewError(bulkhead.CodeAdapterFailed, "The provider's adapter failed.").WithCause(err)
}

// run admits the request and serves it. It returns an error only if the request was not
// admitted.
func (q *request) run(targets []target) error {
	defer q.h.health.release(q)
	q.h.health.rank(q, targets)
	q.h.health.order(q, targets)
	first, err := q.firstUsable(targets)
	if err != nil {
		return err
	}
	targets = targets[first:]
	ticket := queue.Ticket{
		Key: string(q.key.ID), Priority: q.view.Priority(q.key), Deadline: q.start.Add(q.h.cfg.QueueTimeout),
		Resources: q.h.cfg.Accountant.QueueResources(limits.Scope{Project: q.key.Project, Env: q.key.Env, Account: q.key.Account, Key: q.key.ID}),
	}
	q.step("queue", nil)
	var turn time.Duration
	entry, err := q.h.cfg.Accountant.Admit(q.ctx, ticket, func() accounting.Plan {
		turn = time.Since(q.start)
		q.details.SkippedTargets = q.h.health.order(q, targets) // again: the request may have waited
		return q.plan(targets)
	})
	if err != nil {
		return err
	}
	q.step("journal", nil)
	q.steps[len(q.steps)-1].at = turn
	defer q.outlive()()
	encoded := q.endpoint == bulkhead.Embeddings && string(rawjson.Find(q.body, "encoding_format")) == `"base64"`
	a := &attempts{request: q, entry: entry, targets: targets, encoded: encoded, started: sse.ErrorWriter{Format: q.shape, Request: q.head.Request}}
	a.run()
	return nil
}

// firstUsable returns the index of the first target whose adapter accepts the request.
// If there is none, it returns the first adapter's error.
func (q *request) firstUsable(targets []target) (int, error) {
	var first error
	for i := range targets {
		err := q.translate(&targets[i], 0)
		if err == nil {
			return i, nil
		}
		if first == nil {
			first = err
		}
	}
	return 0, first
}

// plan returns what to reserve for the request, over all targets. The books call it each
// time the request's turn comes, because other answers teach more about its prompt.
func (q *request) plan(targets []target) accounting.Plan {
	ask := limits.Request{
		Scope: limits.Scope{Project: q.key.Project, Env: q.key.Env, Account: q.key.Account, Key: q.key.ID},
		Now:   time.Now(), Choices: q.doc.Outputs(), Priced: true,
	}
	if q.spec.Free {
		return accounting.Plan{Attempt: q.lineFor(&targets[0]), Limits: ask}
	}
	count := q.doc.Units
	if q.spec.Unit == bulkhead.ClassAudioSeconds {
		count *= longSound
	}
	for i := range targets {
		c := &targets[i]
		input, likely := q.h.learned.bound(c.prompt, ask.Now)
		if c.out != nil && c.out.InputBound > 0 {
			input, likely = c.out.InputBound, c.out.InputBound
		}
		units := q.charged(c, count)
		input, likely = input+units.InputTokens(), likely+units.InputTokens()
		ask.InputTokens, ask.LikelyInput = max(ask.InputTokens, input), max(ask.LikelyInput, likely)
		most := q.mostOutput(c)
		least := min(most, max(q.doc.MinOutput, leastOutput))
		if q.doc.Stream {
			most = max(least, min(most, firstOutput))
		}
		ask.OutputTokens = max(ask.OutputTokens, most*q.doc.Outputs()+units.OutputTokens())
		ask.MinOutput = max(ask.MinOutput, least*q.doc.Outputs()+units.OutputTokens())
		if len(c.tariff) == 0 {
			ask.Priced = false
			continue
		}
		dearest := c.tariff.MaxRates(input, q.usualTier())
		ask.PriceIn = max(ask.PriceIn, dearest.MaxRate(bulkhead.PromptTokens))
		ask.PriceOut = max(ask.PriceOut, dearest.MaxRate(bulkhead.GeneratedTokens))
		if units.Total() == 0 {
			ask.FixedCost = max(ask.FixedCost, dearest.Cost(units))
		}
	}
	if q.doc.HasPrediction {
		ask.PriceIn = max(ask.PriceIn, ask.PriceOut) // what is predicted wrongly is charged as output
	}
	return accounting.Plan{Attempt: q.lineFor(&targets[0]), Limits: ask}
}

// usualTier reports whether the client asks for no service tier that costs more than usual. Who asks
// for none gets what the provider's account is set to.
func (q *request) usualTier() (usual bool) {
	for _, f := range q.doc.Fields {
		switch string(f.Key) {
		case "service_tier":
			tier, _ := rawjson.String(q.body[f.Start:f.End])
			usual = slices.Contains([]string{"default", "flex", "standard", "standard_only"}, tier)
		case "speed": // Anthropic's fast mode
			return false
		}
	}
	return usual
}

// mostOutput returns the most output tokens that t may generate for one answer. A client's
// ceiling above what the model can generate does not count.
func (q *request) mostOutput(t *target) int64 {
	n := t.MaxOutput
	switch {
	case n == 0 && q.doc.StandardMaxOutput > 0:
		n = q.doc.StandardMaxOutput
	case n == 0:
		n = max(defaultMaxOutput, q.doc.MaxOutput)
	case q.doc.StandardMaxOutput > 0:
		n = min(n, q.doc.StandardMaxOutput)
	}
	return max(n, q.doc.MinOutput)
}

// lineFor returns the receipt of an attempt at t, as far as it is known before the
// attempt.
func (q *request) lineFor(t *target) accounting.Attempt {
	l, tariff, book := q.line, t.tariff, q.view.Config.Prices.Version
	l.Provider, l.UpstreamModel = t.Provider, t.Model
	if q.spec.Free {
		tariff = control.PriceSchedule{{}}
	}
	if len(tariff) > 0 && tariff[0].PriceBook != "" {
		book, _, _ = strings.Cut(tariff[0].PriceBook, "#")
	}
	d := q.details
	d.Changed = t.changed
	return accounting.Attempt{Receipt: l, Details: d, Prices: tariff, Currency: q.view.Config.Prices.Currency, PriceBook: book, Started: q.start, Idempotency: q.claim}
}

// rateHeaders sets the response headers for the limits with the fewest requests and
// tokens left, and for the nearest of all limits.
func (q *request) rateHeaders() {
	if q.key == nil {
		return
	}
	r := q.h.cfg.Accountant.LimitSummary(limits.Scope{Project: q.key.Project, Env: q.key.Env, Account: q.key.Account, Key: q.key.ID})
	if r.Requests.Max > 0 {
		q.setRate("Requests", &r.Requests)
	}
	if r.Tokens.Max > 0 {
		q.setRate("Tokens", &r.Tokens)
	}
	if c := r.MostUtilized; c.Kind != 0 {
		q.header.Set("X-Bulkhead-Limit", c.HeaderValue(q.h.cfg.Tenant, c.Remaining(), time.Now(), c.Reset))
	}
}

func (q *request) setRate(what string, c *limits.Status) {
	h, limit, remaining := q.header, strconv.FormatInt(c.Max, 10), strconv.FormatInt(c.Remaining(), 10)
	if q.shape == bulkhead.Anthropic {
		h.Set("Anthropic-Ratelimit-"+what+"-Limit", limit)
		h.Set("Anthropic-Ratelimit-"+what+"-Remaining", remaining)
		h.Set("Anthropic-Ratelimit-"+what+"-Reset", time.Now().Add(c.Reset).UTC().Format(time.RFC3339))
		return
	}
	h.Set("X-Ratelimit-Limit-"+what, limit)
	h.Set("X-Ratelimit-Remaining-"+what, remaining)
	h.Set("X-Ratelimit-Reset-"+what, c.Reset.Round(time.Millisecond).String())
}

// background returns the context for settling a request. It does not end when the
// client disconnects.
func background() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), settleTimeout)
}

// settleTimeout is the longest time for settling a request.
const settleTimeout = 10 * time.Second
