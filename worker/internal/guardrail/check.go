package guardrail

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
)

// maxAPISyntaxWordBytes is the maximum length of a JSON member name, role or type that counts as API syntax and is
// therefore not sent to the moderation service.
const maxAPISyntaxWordBytes = 32

// ErrCheckFailed marks a failure of the service behind an external check. Only such failures are
// subject to the policy's on_failure setting.
var ErrCheckFailed = errors.New("external check failed")

// SendCheck sends a moderation request body to the provider of p's external check, and returns the
// body of the successful response. If the provider is at fault, the error wraps ErrCheckFailed.
// Any other error, such as an exhausted limit, rejects the checked request even under
// "on_failure: open"; otherwise a tenant could evade the check by provoking that error.
type SendCheck func(p *control.Policy, checker *control.Provider, body []byte) (response []byte, err error)

// runExternalCheck sends the prompt to the moderation service that the policy p names, and returns an error if the
// request must be blocked.
func runExternalCheck(req Request, p *control.Policy, session *pii.Session, send SendCheck, report *Report) error {
	checker := req.View.Provider(p.CheckProviderName())
	if checker != nil && !checker.SelfHosted && session.RequiresOwnProvider() {
		return bulkhead.CodeContentBlocked.Errorf("A policy restricts this request to self-hosted providers because of its content, "+
			"but the external check of policy %q is not self-hosted.", p.ID())
	}

	flagged, err := requestModerationVerdict(req, p, checker, send)
	switch {
	case flagged:
		return bulkhead.CodeContentBlocked.Errorf("The external check of policy %q does not allow this request.", p.ID())
	case !errors.Is(err, ErrCheckFailed):
		return err
	case p.Spec.Check.OnFailure == manifest.FailOpen:
		report.Unchecked = true
		return nil
	}
	report.Reason = fmt.Sprintf("%.256s", err)
	return bulkhead.CodeCheckUnavailable.Errorf("The external check of policy %q returned no verdict.", p.ID())
}

// requestModerationVerdict reports whether the checker flags the request. checker is nil if its provider is
// misconfigured. Errors never contain text from the checker's response.
func requestModerationVerdict(req Request, p *control.Policy, checker *control.Provider, send SendCheck) (flagged bool, err error) {
	if checker == nil {
		return false, fmt.Errorf("%w: its provider is not usable", ErrCheckFailed)
	}
	response, err := send(p, checker, moderationRequest(req, p))
	if err != nil {
		return false, err
	}

	var verdict struct {
		Results []struct{ Flagged *bool }
	}
	if json.Unmarshal(response, &verdict) != nil || len(verdict.Results) == 0 {
		return false, fmt.Errorf("%w: the response has no results", ErrCheckFailed)
	}
	for _, result := range verdict.Results {
		if result.Flagged == nil {
			return false, fmt.Errorf("%w: a result has no verdict", ErrCheckFailed)
		}
		flagged = flagged || *result.Flagged
	}
	return flagged, nil
}

// moderationRequest returns a body for OpenAI's moderations API. Its input holds all texts of the
// request, one per line, with every detectable value redacted.
func moderationRequest(req Request, p *control.Policy) []byte {
	var texts []string
	pii.EachText(req.Body, req.FormType, func(text, field string) {
		if !isAPISyntaxWord(text, field) {
			texts = append(texts, req.View.RedactForCheck(req.Key, p, text, field))
		}
	})
	input := rawjson.Quote(strings.Join(texts, "\n"))
	return []byte(`{"input":` + input + `,"model":` + rawjson.Quote(p.Spec.Check.ModelName()) + `}`)
}

// isAPISyntaxWord reports whether text belongs to the API's syntax rather than to the prompt: a short
// lowercase member name (for which field is empty), role or type.
func isAPISyntaxWord(text, field string) bool {
	if field != "" && field != "role" && field != "type" {
		return false
	}
	return len(text) <= maxAPISyntaxWordBytes && strings.Trim(text, "abcdefghijklmnopqrstuvwxyz0123456789_") == ""
}
