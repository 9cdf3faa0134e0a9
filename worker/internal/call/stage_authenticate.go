package call

import (
	"cmp"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/policy"
)

var errDraining = bulkhead.CodeWorkerDraining.Err().WithRetryAfter(time.Second)

var errMissingModel = bulkhead.CodeMissingRequiredParameter.Err().WithParam("model")

// authenticate sets req.configView to a configuration that is at least as new as the gateway's, and
// req.key to the sender's key. It rejects the request if that key is no longer valid.
func authenticate(req *request) error {
	view, err := req.waitForConfig()
	if err != nil {
		req.setReceiptSender(req.caller.policies.View())
		return err
	}
	req.configView = view
	req.setReceiptSender(view)

	req.key, err = view.Authenticate(&req.in.Meta, req.arrival)
	return err
}

// waitForConfig waits until the worker's tenant configuration is at least as new as the one with which the
// gateway checked this request, and returns it.
func (req *request) waitForConfig() (*policy.View, error) {
	if req.caller.draining.Load() {
		return nil, errDraining
	}
	view, err := req.caller.policies.WaitForRevision(req.ctx, req.in.Meta.Rev)
	if err != nil {
		return nil, cmp.Or(req.cancelCause(), err)
	}
	return view, nil
}

// setReceiptSender fills in the day and the sender of the usage receipt, and redacts personal data in the client's
// user and feature tags. Rejected requests need this too, because the billing ledger accepts a receipt that names
// an API key only if it also names the key's project, environment and service account.
func (req *request) setReceiptSender(view *policy.View) {
	r := &req.receipt
	r.Day = view.Day(req.arrival)
	if key := view.LookupKey(&req.in.Meta); key != nil {
		r.Key = key.ID
		r.KeyOwner = key.Owner
		r.Project = key.Project
		r.Env = key.Env
		r.Account = key.Account
	}
	req.redactTags(view)
}

// redactTags masks personal data in the receipt's user and feature tags. If the environment logs
// only usage, it removes the tags and the client's address instead.
func (req *request) redactTags(view *policy.View) {
	r := &req.receipt
	if r.Project != "" && view.LogsUsageOnly(r.Project, r.Env) {
		r.User, r.Feature = "", ""
		req.logDetails.Client = ""
		return
	}

	r.Feature = view.RedactTag(r.Project, r.Env, r.Account, r.Feature)
	isSignedInUser := req.in.Meta.User != nil && r.User == req.in.Meta.User.Owner
	if !isSignedInUser {
		r.User = view.RedactTag(r.Project, r.Env, r.Account, r.User)
	}
}

// checkSender rejects a request that lacks an attribution tag (such as the user or feature header) that a policy
// requires, or that uses a person's API key in an environment that allows only services.
func checkSender(req *request) error {
	return req.configView.CheckSender(req.key, req.in.Feature, req.in.User)
}

// authorizeModel rejects a request whose key may not use its endpoint or model.
func authorizeModel(req *request) error {
	model := req.body.summary.Model
	if model == "" {
		return errMissingModel
	}
	return req.configView.CheckAccess(req.key, req.in.Endpoint, model)
}
