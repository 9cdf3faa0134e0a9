package call

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
)

// step is a part of a request's time. It lasts until the next one begins.
type step struct {
	name   string
	at     time.Duration // after the request's arrival
	span   uint64
	target *target            // of an attempt; nil = the step is none
	result *accounting.Result // of an attempt; nil = it has not ended
}

// step begins the next step; t is nil unless that is an attempt.
func (q *request) step(name string, t *target) {
	q.steps = append(q.steps, step{name: name, at: time.Since(q.start), span: rand.Uint64() | 1, target: t})
}

// propagate adds the attempt's trace context to t's request. The client's tracestate is text that no
// masking has seen, so only own providers get it.
func (a *attempts) propagate(t *target) {
	if c := a.in.GatewayTrace; c.Trace != "" {
		c.Span = a.steps[a.current].span
		h := map[string]string{}
		maps.Copy(h, t.out.Header) // the adapter may share its map
		h["Traceparent"], t.out.Header = c.String(), h
		if t.provider.SelfHosted && a.in.TraceState != "" && c.Trace == a.details.Trace {
			h["Tracestate"] = a.in.TraceState
		}
	}
}

// trace returns the spans of a request that has ended. They hold no tag, person, address or words of a provider.
func (q *request) trace() control.Trace {
	unix := func(d time.Duration) int64 { return q.start.UnixNano() + int64(d) }
	end, l := q.steps[len(q.steps)-1], &q.line
	root := control.Span{Name: "worker", ID: end.span, Parent: q.in.GatewayTrace.Span, Start: unix(0), End: unix(end.at), Attributes: map[string]any{
		"bulkhead.request.id": l.Request, "bulkhead.project": l.Project, "bulkhead.env": l.Env, "bulkhead.key.id": l.Key, "bulkhead.route": l.Model,
		"error.type": errorType(bulkhead.Code(l.Code)),
	}}
	if q.failedLate && !q.in.GatewayTrace.Sampled { // the gateway saw no error, and has not kept its span
		root.Parent = control.ParseTraceContext(q.in.TraceParent).Span
	}
	spans := []control.Span{root}
	for i, s := range q.steps[:len(q.steps)-1] {
		span := control.Span{Name: s.name, ID: s.span, Parent: root.ID, Start: unix(s.at), End: unix(q.steps[i+1].at)}
		if s.result != nil {
			model := q.view.RedactTag(l.Project, l.Env, l.Account, s.target.Model) // behind a star it is the client's text
			span.Name, span.Attributes = q.operation()+" "+model, q.attributes(s, model)
			if first := s.result.FirstByte; l.Stream && first > s.at {
				span.Attributes["gen_ai.response.time_to_first_chunk"] = (first - s.at).Seconds()
				spans = append(spans, control.Span{Name: "first token", ID: rand.Uint64() | 1, Parent: s.span, Start: span.Start, End: unix(first)})
			}
		}
		spans = append(spans, span)
	}
	return control.Trace{ID: q.in.GatewayTrace.Trace, Spans: spans}
}

// attributes describes the attempt s by OpenTelemetry's semantic conventions for generative AI, v1.41.0.
func (q *request) attributes(s step, model string) map[string]any {
	u := cmp.Or(s.result.Usage, &bulkhead.Usage{})
	m := map[string]any{
		"gen_ai.operation.name": q.operation(), "gen_ai.provider.name": s.target.api(), "gen_ai.request.model": model,
		"gen_ai.usage.input_tokens": u.InputTokens(), "gen_ai.usage.output_tokens": u.OutputTokens(), "gen_ai.usage.reasoning.output_tokens": u.Reasoning,
		"gen_ai.usage.cache_read.input_tokens": u.CacheRead, "gen_ai.usage.cache_creation.input_tokens": u.CacheWrite + u.CacheWriteHour,
		"bulkhead.provider": s.target.Provider, "error.type": errorType(s.result.Code),
	}
	if c := s.result.Content; c != nil && q.view.TracesContent(q.key) {
		for name, text := range map[string]string{"bulkhead.prompt": c.Prompt, "bulkhead.reply": c.Response} {
			text = q.view.RedactTag(q.key.Project, q.key.Env, q.key.Account, text) // also what policies only flag, or find in answers
			m[name] = text[:min(len(text), control.MaxAttribute)]
		}
	}
	return m
}

// errorType returns code as a value of error.type, unless a provider has made it up.
func errorType(code bulkhead.Code) string {
	if code != "" && code.Message() == "" {
		return "_OTHER"
	}
	return string(code)
}

// operation returns the request's gen_ai.operation.name.
func (q *request) operation() string {
	switch q.endpoint {
	case bulkhead.ChatCompletions, bulkhead.Messages, bulkhead.Responses:
		return "chat"
	case bulkhead.Completions:
		return "text_completion"
	}
	return string(q.endpoint)
}

// api returns t's gen_ai.provider.name.
func (t *target) api() string {
	return cmp.Or(map[string]string{"gemini": "gcp.gen_ai", "bedrock": "aws.bedrock"}[t.provider.Adapter], t.provider.Adapter)
}
