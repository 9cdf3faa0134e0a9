package guardrail

import (
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
)

// conversationTextFields lists the JSON members whose text is subject to language restrictions.
var conversationTextFields = []string{"content", "text", "input", "prompt", "query", "system", "instructions"}

// Report describes failures of the moderation services that checked a request, for the request log.
type Report struct {
	Unchecked bool   // a moderation check failed, and its policy let the request pass anyway
	Reason    string // why a moderation check failed, if that failure blocked the request
}

// CheckContent returns an error if a policy blocks the masked body: because of its language, the
// verdict of an external check, or a prompt in token IDs that no policy could inspect. session is
// the result of Mask. The Report is valid even if there is an error.
func CheckContent(req Request, session *pii.Session, send SendCheck) (Report, error) {
	var report Report
	policies := req.View.Policies(req.Key)
	if evadesPoliciesWithTokenIDs(req, policies) {
		return report, bulkhead.NewError(bulkhead.CodeContentBlocked,
			"The policies of this environment require the prompt as text. Do not send token IDs.")
	}

	for _, p := range policies {
		if allowed := p.Spec.Languages; len(allowed) > 0 && hasDisallowedLanguage(req, allowed) {
			languages := strings.Join(allowed, ", ")
			return report, bulkhead.CodeContentBlocked.Errorf("Policy %q allows only these languages: %s.", p.ID(), languages)
		}
		if p.Spec.Check == nil {
			continue
		}
		if err := runExternalCheck(req, p, session, send, &report); err != nil {
			return report, err
		}
	}
	return report, nil
}

// evadesPoliciesWithTokenIDs reports whether the prompt consists of token IDs although a policy must read its
// text or instructions must be added to it.
func evadesPoliciesWithTokenIDs(req Request, policies []*control.Policy) bool {
	switch req.Endpoint {
	case bulkhead.Completions:
		instructions, _ := req.View.Instructions(req.Tenant, req.Key)
		needsText := instructions != "" || slices.ContainsFunc(policies, inspectsText)
		return needsText && hasTokenIDs(req.Body, "prompt")
	case bulkhead.Embeddings:
		return slices.ContainsFunc(policies, inspectsText) && hasTokenIDs(req.Body, "input")
	}
	return false
}

// inspectsText reports whether p changes or blocks requests depending on their text.
func inspectsText(p *control.Policy) bool {
	masks := p.Spec.Masking != nil && p.Spec.Masking.Action != manifest.FlagValues
	return masks || p.Spec.Check != nil || len(p.Spec.Languages) > 0
}

// hasTokenIDs reports whether a field of body is an array, possibly nested, that contains a number.
func hasTokenIDs(body []byte, field string) (found bool) {
	value := rawjson.Find(body, field)
	rawjson.EachText(value, func(member []byte, start, _, _ int) {
		if member == nil && value[start] != '"' {
			found = true
		}
	})
	return found
}

// hasDisallowedLanguage reports whether a text of the conversation is in none of the allowed languages.
func hasDisallowedLanguage(req Request, allowed []string) (found bool) {
	pii.EachText(req.Body, req.FormType, func(text, field string) {
		if !found && slices.Contains(conversationTextFields, field) {
			found = pii.IsDisallowedLanguage(text, allowed)
		}
	})
	return found
}
