// Package guardrail applies a tenant's policies and routes to the body of a request before it is
// sent to a provider.
//
// Each function is one step, and package call runs them in this order:
//
//   - FilterFields passes, strips or rejects fields that ask the provider for more than a
//     response, such as hosted tools, fallback models and premium service tiers.
//   - AddRouteParameters adds the route's default parameters.
//   - Mask replaces personal data and secrets with placeholders.
//   - CheckContent enforces language restrictions and runs external checks.
//   - AddInstructions puts the operator's instructions above the client's.
//
// The functions never modify a body in place and do no I/O; the caller sends external checks, so
// that they are metered like any other call. A Transcript collects the texts for the request log.
package guardrail

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
	"github.com/bulkhead-ai/bulkhead/worker/internal/policy"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// Request is the read-only input of a guardrail step.
type Request struct {
	Tenant   bulkhead.TenantID
	View     *policy.View
	Key      *control.Key
	Route    *policy.Route
	Endpoint bulkhead.Endpoint
	Body     []byte
	FormType string        // media type of a multipart Body, with its boundary; empty if Body is JSON
	Summary  *scan.Summary // describes Body; only FilterFields needs its field offsets to be current
}

// Mask returns the body with placeholders in place of the values that the policies mask, and the
// session that restores them in the response and labels it. The session is nil if the policies
// require neither. continued tells whether the provider stores earlier turns of the conversation.
//
// If a policy blocks a value, Mask returns an error together with the session, whose counts belong
// in the receipt.
func Mask(req Request, continued bool) (body []byte, session *pii.Session, err error) {
	body = req.Body
	if masker := req.View.Masker(req.Key); masker != nil {
		session = masker.NewSession(continued)
		if req.FormType != "" {
			body, err = session.MaskForm(body, req.FormType)
		} else {
			body, err = session.MaskBody(body)
		}
	}

	if label := req.View.Labels(req.Key).Text; label != "" && req.Summary.Outputs() > 0 {
		if session == nil {
			session = new(pii.Masker).NewSession(false)
		}
		session.SetLabel(label)
	}
	return body, session, err
}

// AddInstructions returns the body with the system prompts that the policies and the project prescribe, placed
// before the client's own. versions identifies the added prompts for the usage receipt. It is empty if there are
// none, or if the endpoint takes no system prompt.
func AddInstructions(req Request) (body []byte, versions string) {
	text, versions := req.View.Instructions(req.Tenant, req.Key)
	if text == "" {
		return req.Body, ""
	}
	body = translate.AddInstructions(req.Endpoint, req.Body, text)
	if len(body) <= len(req.Body) {
		return body, ""
	}
	return body, versions
}
