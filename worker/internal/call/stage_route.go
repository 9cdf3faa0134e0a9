package call

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/routing"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// resolveRoute sets req.route to the route of the requested model.
func resolveRoute(req *request) (err error) {
	model := req.body.summary.Model
	req.route, err = req.configView.Route(req.key, model)

	// A stored response stays readable even if its route has changed or no longer exists.
	if req.in.Endpoint.HasID() && !slices.ContainsFunc(req.route.Targets, req.storedResponseRef.isStoredAtTarget) {
		req.route.Targets = []manifest.Target{{Provider: req.storedResponseRef.response.provider, Model: model}}
		return nil
	}
	return err
}

// skipReason tells why a target must not receive a request. If no target is left, the client is
// told the reason with the highest value.
type skipReason int

const (
	notSkipped skipReason = iota
	// skipUnavailable means that the provider is not configured, or does not store the earlier response that the
	// request refers to.
	skipUnavailable
	// skipSharedProvider means that the request refers to provider-stored content, such as a file, and other
	// environments use the same provider, so the content could be theirs.
	skipSharedProvider
	skipMediaURLs     // the request has media URLs, which the provider may not fetch
	skipNotSelfHosted // a policy restricts the request to self-hosted providers
)

// selectTargets sets req.targets to the route's targets that may receive the request. It also
// drops targets that lack a needed capability, unless that would leave none.
func selectTargets(req *request) error {
	if err := req.rescanBody(); err != nil {
		return err
	}

	targets := make([]*target, 0, len(req.route.Targets))
	highestReason := notSkipped
	for position, spec := range req.route.Targets {
		p := req.configView.Provider(spec.Provider)
		reason := req.reasonToSkip(spec, p)
		if reason == notSkipped {
			targets = append(targets, req.newTarget(spec, p, position))
		}
		highestReason = max(highestReason, reason)
	}
	if len(targets) == 0 {
		return req.errNoTarget(highestReason)
	}
	if slices.ContainsFunc(targets, req.targetSupportsRequest) {
		targets = slices.DeleteFunc(targets, func(t *target) bool { return !req.targetSupportsRequest(t) })
	}

	if err := req.configView.CheckPromptSize(req.key, req.caller.tokenEstimator.Estimate(targets[0].prompt)); err != nil {
		return err
	}
	req.targets = targets
	// The billing ledger gets the route's name instead of the requested model, because clients could invent
	// any number of names that match a wildcard.
	req.receipt.Model = cmp.Or(req.route.Name, req.body.summary.Model)
	return nil
}

// reasonToSkip returns why the target spec must not receive the request. p is its provider, or nil.
func (req *request) reasonToSkip(spec manifest.Target, p *control.Provider) skipReason {
	summary := &req.body.summary
	switch {
	case p == nil || !req.storedResponseRef.isStoredAtTarget(spec):
		return skipUnavailable
	case req.maskingSession.RequiresOwnProvider() && !p.SelfHosted:
		return skipNotSelfHosted
	case summary.HasMediaURLs && !req.mayFetchMedia(p):
		return skipMediaURLs
	case summary.StoredObjectField != "" && !req.configView.HasExclusiveProvider(req.key, p):
		return skipSharedProvider
	}
	return notSkipped
}

// mayFetchMedia reports whether p may download media from URLs. A provider on a private network
// needs the route's explicit permission, because it could reach internal services.
func (req *request) mayFetchMedia(p *control.Provider) bool {
	permission := req.route.Permissions[manifest.MediaURLs]
	if p.Private {
		return permission == manifest.Allow
	}
	return permission != manifest.Refuse
}

// errNoTarget returns the error for a request whose targets were all skipped.
func (req *request) errNoTarget(reason skipReason) error {
	summary := &req.body.summary
	switch {
	case reason == skipNotSelfHosted:
		message := fmt.Sprintf("A policy restricts this request to self-hosted providers because of its content, but model %q has none. "+
			"Use a self-hosted model, or remove the sensitive data.", summary.Model)
		return bulkhead.NewError(bulkhead.CodeContentBlocked, message)
	case reason == skipMediaURLs:
		message := fmt.Sprintf("The provider of model %q may not fetch media from URLs. Send the content itself.", summary.Model)
		return bulkhead.NewError(bulkhead.CodeParameterNotAllowed, message).WithParam(manifest.MediaURLs)
	case reason == skipSharedProvider:
		message := fmt.Sprintf("Field %q refers to a stored object, but the provider of model %q is shared with other tenants or "+
			"environments. Send the content itself.", summary.StoredObjectField, summary.Model)
		return bulkhead.NewError(bulkhead.CodeParameterNotAllowed, message).WithParam(summary.StoredObjectField)
	case req.in.Endpoint.HasID():
		return errResponseNotFound("")
	case req.storedResponseRef.response != nil:
		message := fmt.Sprintf("Model %q does not use the provider that stores the earlier response. Send the whole conversation.",
			summary.Model)
		return bulkhead.NewError(bulkhead.CodeParameterNotAllowed, message).WithParam(req.storedResponseRef.bodyFieldName)
	}
	return bulkhead.CodeNoProvider.Errorf("No provider of model %q is available.", summary.Model)
}

// targetSupportsRequest reports whether t's model has the context window and the features that the request needs.
func (req *request) targetSupportsRequest(t *target) bool {
	if window := t.spec.Context; window > 0 && req.caller.tokenEstimator.Estimate(t.prompt) > window {
		return false
	}

	summary := &req.body.summary
	mediaTokens := summary.MediaTokens
	if req.storedResponseRef.response != nil {
		// The tokens of an earlier, provider-stored conversation were added to the media tokens, but they are
		// usually text and must not make the request require media support.
		mediaTokens -= req.storedResponseRef.response.conversationTokens
	}
	if mediaTokens > 0 && slices.Contains(t.spec.Unsupported, "vision") {
		return false
	}

	isTools := func(f scan.Field) bool { return string(f.Key) == "tools" }
	return !slices.Contains(t.spec.Unsupported, "tools") || !slices.ContainsFunc(summary.Fields, isTools)
}

// orderTargets sorts req.targets by the route's strategy and the circuit breakers, and drops the
// leading targets whose adapters do not accept the request. If no adapter accepts it, the stage
// returns the error of the first.
func orderTargets(req *request) error {
	summary := &req.body.summary
	req.routingSelection = req.caller.router.NewSelection(summary.StoredObjectField != "")
	req.onEnd(releaseRoutingSelection)

	routing.Rank(&req.routingSelection, routing.Request{
		Route:  req.route.Name,
		Order:  req.route.Order,
		Key:    req.key.ID,
		Stream: summary.Stream,
		Body:   req.body.data,
		Fields: summary.Fields,
	}, req.targets)
	routing.Sort(&req.routingSelection, req.targets)

	var firstErr error
	for i, t := range req.targets {
		err := req.translate(t, 0)
		if err == nil {
			req.targets = slices.Delete(req.targets, 0, i)
			return nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return firstErr
}

func releaseRoutingSelection(req *request) { req.routingSelection.Release() }
