package call

import (
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/guardrail"
)

// guardrailRequest returns the input for package guardrail, with the current body.
func (req *request) guardrailRequest() guardrail.Request {
	return guardrail.Request{
		Tenant:   req.caller.cfg.Tenant,
		View:     req.configView,
		Key:      req.key,
		Route:    &req.route,
		Endpoint: req.in.Endpoint,
		Body:     req.body.data,
		FormType: req.body.formContentType,
		Summary:  &req.body.summary,
	}
}

// filterFields removes the fields and tools that the route strips and lists them in req.strippedFieldNames.
// It rejects the request if the route refuses one of them.
func filterFields(req *request) error {
	if err := req.rescanBody(); err != nil {
		return err
	}
	filtered, err := guardrail.FilterFields(req.guardrailRequest())
	if err != nil {
		return err
	}
	req.body.replace(filtered.Body)
	req.body.summary.HasHostedTools = filtered.HasHostedTools
	req.strippedFieldNames = filtered.Stripped
	return nil
}

// addRouteParameters adds the route's default parameters to the body.
func addRouteParameters(req *request) error {
	req.body.replace(guardrail.AddRouteParameters(req.guardrailRequest()))
	return nil
}

// maskSensitiveValues masks personal data and secrets in the body, and sets req.maskingSession and req.transcript.
// It rejects the request if a policy blocks one of the values.
func maskSensitiveValues(req *request) error {
	if req.in.Endpoint.HasID() {
		return nil
	}
	unmasked := req.guardrailRequest()
	masked, session, err := guardrail.Mask(unmasked, req.storedResponseRef.response != nil)
	req.maskingSession = session
	req.receipt.Masked = session.Counts()
	if err != nil {
		return err
	}
	req.transcript = guardrail.NewTranscript(unmasked, masked, accounting.MaxContentSize)
	req.body.replace(masked)
	return nil
}

// checkContent rejects the request if a policy forbids its language or an external check flags it.
func checkContent(req *request) error {
	if req.in.Endpoint.HasID() {
		return nil
	}
	report, err := guardrail.CheckContent(req.guardrailRequest(), req.maskingSession, req.sendModerationCheck)
	req.logDetails.Unchecked = report.Unchecked
	req.logDetails.Reason = report.Reason
	return err
}

// addInstructions inserts the system prompts that the policies and the project prescribe before the client's own.
func addInstructions(req *request) error {
	if req.in.Endpoint.HasID() {
		return nil
	}
	body, versions := guardrail.AddInstructions(req.guardrailRequest())
	req.body.replace(body)
	req.receipt.Instructions = versions
	return nil
}
