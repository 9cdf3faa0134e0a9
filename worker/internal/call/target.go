package call

import (
	"errors"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/policy"
	"github.com/bulkhead-ai/bulkhead/worker/internal/routing"
	"github.com/bulkhead-ai/bulkhead/worker/internal/tokens"
)

// maxChangedFieldsHeaderBytes is the maximum length of the x-bulkhead-changed response header, which lists the request
// fields that the gateway removed or altered.
const maxChangedFieldsHeaderBytes = 256

// target is a provider's model that may serve one request.
type target struct {
	spec     manifest.Target // the route's target, with a wildcard in its model expanded
	provider *control.Provider
	routing  routing.Target
	prices   control.PriceSchedule // empty if the model is unpriced
	prompt   tokens.Prompt

	// These fields are set by request.translate.
	adapter         provider.Adapter
	adapterInfo     provider.Info
	call            provider.Call     // the client's request as it is passed to the provider adapter
	upstreamRequest *provider.Request // the HTTP request that the adapter built for the provider
	changedFields   string            // request fields that were removed or altered for this target (x-bulkhead-changed)

	// reportedTier is the service tier that the provider reported in the current attempt; empty for standard.
	reportedTier string
}

// RoutingTarget implements routing.Candidate.
func (t *target) RoutingTarget() *routing.Target { return &t.routing }

// newTarget returns the target for spec, which has the given position in the route.
func (req *request) newTarget(spec manifest.Target, p *control.Provider, position int) *target {
	pattern := spec.Model
	if req.route.Wildcard != "" {
		spec.Model = strings.Replace(pattern, "*", req.route.Wildcard, 1)
	}
	return &target{
		spec:     spec,
		provider: p,
		routing:  routing.Target{Provider: p, Model: pattern, Label: spec.Model, Position: position, Weight: spec.Weight},
		prices:   req.configView.PriceSchedule(p.Name, spec.Model, req.arrival),
		prompt:   req.caller.tokenEstimator.Prompt(p.Name, spec.Model, req.body.hash, &req.body.summary),
	}
}

// translate has t's adapter build the upstream request. If maxOutput is positive, the adapter caps the output
// tokens at that number.
func (req *request) translate(t *target, maxOutput int64) error {
	if t.adapter == nil {
		adapter, err := req.caller.cfg.Adapters.Adapter(req.ctx, t.provider)
		if err != nil {
			return adapterError(err)
		}
		t.adapter, t.adapterInfo = adapter, adapter.Info()
	}
	if !slices.Contains(t.adapterInfo.Endpoints, req.in.Endpoint) {
		return bulkhead.CodeUnsupportedEndpoint.Errorf("Provider %q of model %.128q does not support the endpoint /v1/%s.",
			t.spec.Provider, req.body.summary.Model, req.in.Endpoint)
	}

	summary := &req.body.summary
	t.call = provider.Call{
		Endpoint:     req.in.Endpoint,
		Method:       req.in.Method,
		Model:        t.spec.Model,
		Header:       req.in.Header,
		Body:         req.body.data,
		ContentType:  req.body.formContentType,
		Stream:       summary.Stream,
		IncludeUsage: summary.IncludeUsage || !summary.Stream,
		MaxOutput:    maxOutput,
		Options:      t.provider.Options,
	}
	if req.in.Endpoint.HasID() {
		t.call.ID = req.storedResponseRef.response.upstreamID
	}

	upstream, err := t.adapter.Request(req.ctx, &t.call)
	if err != nil {
		return adapterError(err)
	}
	if !provider.IsSafePath(upstream.Path) { // on a wildcard route, the client chooses part of the path
		return policy.ModelNotFound(summary.Model)
	}
	if req.in.Endpoint.HasID() {
		upstream.Query = storedResponseQuery(req.in.Query)
	}

	changed := strings.Join(slices.Concat(req.strippedFieldNames, upstream.Changed), " ")
	t.changedFields = changed[:min(len(changed), maxChangedFieldsHeaderBytes)]
	t.upstreamRequest = upstream
	return nil
}

// adapterError returns the client error for an error from an adapter.
func adapterError(err error) *bulkhead.Error {
	if clientErr, ok := errors.AsType[*bulkhead.Error](err); ok {
		return clientErr
	}
	return bulkhead.CodeAdapterFailed.Err().WithCause(err)
}
