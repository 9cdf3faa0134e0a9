package call

import (
	"cmp"
	"maps"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// propagateTrace adds the trace context of the current attempt to t's upstream request. The client's
// tracestate is text that has not been masked, so only self-hosted providers receive it.
func (req *request) propagateTrace(t *target) {
	trace := req.in.GatewayTrace
	if trace.Trace == "" {
		return
	}
	trace.Span = req.timeline.phases[req.timeline.lastAttemptIndex].spanID

	header := map[string]string{}
	maps.Copy(header, t.upstreamRequest.Header) // the adapter may share its map between requests
	header["Traceparent"] = trace.String()
	continuesClientTrace := trace.Trace == req.logDetails.Trace
	if t.provider.SelfHosted && continuesClientTrace && req.in.TraceState != "" {
		header["Tracestate"] = req.in.TraceState
	}
	t.upstreamRequest.Header = header
}

// buildTrace returns the spans of a request that has ended. They contain no tags, users, client
// addresses or provider messages.
func (req *request) buildTrace() control.Trace {
	unixNano := func(offset time.Duration) int64 { return req.arrival.UnixNano() + int64(offset) }
	r, end := &req.receipt, req.timeline.finalPhase()
	root := control.Span{
		Name:   "worker",
		ID:     end.spanID,
		Parent: req.in.GatewayTrace.Span,
		Start:  unixNano(0),
		End:    unixNano(end.offset),
		Attributes: map[string]any{
			"bulkhead.request.id": r.Request,
			"bulkhead.project":    r.Project,
			"bulkhead.env":        r.Env,
			"bulkhead.key.id":     r.Key,
			"bulkhead.route":      r.Model,
			"error.type":          otelErrorType(bulkhead.Code(r.Code)),
		},
	}
	if req.out.failedAfterHeader && !req.in.GatewayTrace.Sampled {
		// The gateway saw status 200 and therefore did not export its own span, so the client's span becomes
		// the parent instead.
		root.Parent = control.ParseTraceContext(req.in.TraceParent).Span
	}

	spans := []control.Span{root}
	phases := req.timeline.phases
	for i, p := range phases[:len(phases)-1] {
		span := control.Span{Name: p.name, ID: p.spanID, Parent: root.ID, Start: unixNano(p.offset), End: unixNano(phases[i+1].offset)}
		if p.result != nil {
			// On a wildcard route, the client chose the model name, so it may contain personal data and must be
			// redacted.
			model := req.configView.RedactTag(r.Project, r.Env, r.Account, p.target.spec.Model)
			span.Name = otelOperationName(req.in.Endpoint) + " " + model
			span.Attributes = req.attemptAttributes(p, model)

			if firstToken := p.result.FirstByte; r.Stream && firstToken > p.offset {
				span.Attributes["gen_ai.response.time_to_first_chunk"] = (firstToken - p.offset).Seconds()
				spans = append(spans, control.Span{
					Name: "first token", ID: newSpanID(), Parent: p.spanID, Start: span.Start, End: unixNano(firstToken),
				})
			}
		}
		spans = append(spans, span)
	}
	return control.Trace{ID: req.in.GatewayTrace.Trace, Spans: spans}
}

// attemptAttributes describes an attempt according to OpenTelemetry's semantic conventions for
// generative AI, v1.41.0.
func (req *request) attemptAttributes(attempt phase, model string) map[string]any {
	usage := cmp.Or(attempt.result.Usage, &bulkhead.Usage{})
	attributes := map[string]any{
		"gen_ai.operation.name":                    otelOperationName(req.in.Endpoint),
		"gen_ai.provider.name":                     otelProviderName(attempt.target.provider),
		"gen_ai.request.model":                     model,
		"gen_ai.usage.input_tokens":                usage.InputTokens(),
		"gen_ai.usage.output_tokens":               usage.OutputTokens(),
		"gen_ai.usage.reasoning.output_tokens":     usage.Reasoning,
		"gen_ai.usage.cache_read.input_tokens":     usage.CacheRead,
		"gen_ai.usage.cache_creation.input_tokens": usage.CacheWrite + usage.CacheWriteHour,
		"bulkhead.provider":                        attempt.target.spec.Provider,
		"error.type":                               otelErrorType(attempt.result.Code),
	}
	if content := attempt.result.Content; content != nil && req.configView.TracesContent(req.key) {
		attributes["bulkhead.prompt"] = req.redactedSpanAttribute(content.Prompt)
		attributes["bulkhead.reply"] = req.redactedSpanAttribute(content.Response)
	}
	return attributes
}

// redactedSpanAttribute returns a logged text as a span attribute. It also redacts the values that
// policies only flag or that appear only in the response, because traces leave the tenant.
func (req *request) redactedSpanAttribute(text string) string {
	text = req.configView.RedactTag(req.key.Project, req.key.Env, req.key.Account, text)
	return text[:min(len(text), control.MaxAttribute)]
}

// otelErrorType returns the value of the attribute error.type for code. Codes that a plugin defined
// become "_OTHER", which keeps the number of values bounded.
func otelErrorType(code bulkhead.Code) string {
	if code != "" && !code.IsDefined() {
		return "_OTHER"
	}
	return string(code)
}

// otelOperationName returns the value of the attribute gen_ai.operation.name for an endpoint.
func otelOperationName(endpoint bulkhead.Endpoint) string {
	switch endpoint {
	case bulkhead.ChatCompletions, bulkhead.Messages, bulkhead.Responses:
		return "chat"
	case bulkhead.Completions:
		return "text_completion"
	}
	return string(endpoint)
}

// otelProviderName returns the value of the attribute gen_ai.provider.name for p.
func otelProviderName(p *control.Provider) string {
	switch p.Adapter {
	case "gemini":
		return "gcp.gen_ai"
	case "bedrock":
		return "aws.bedrock"
	}
	return p.Adapter
}
