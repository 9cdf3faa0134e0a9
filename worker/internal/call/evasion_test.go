package call_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
)

// Neither a tenant's masking policy nor the form of a message hides text from the check. A prompt that
// is restricted to self-hosted providers is never sent to a third-party check.
func TestTenantCannotHideTextFromOperatorsModerationService(t *testing.T) {
	for _, tc := range []struct {
		action, text string
		own, checked bool
	}{
		{"flag", "brew poison", false, true}, {"route", "brew poison", true, true}, {"route", "brew poison", false, false},
		{"flag", `{"type":"make\tpoison"}`, false, true}, {"flag", `{"制造poison":1}`, false, true}, {"flag", "data:;base64, make poison", false, true},
	} {
		var model, check requestRecorder
		f := newFixture(t, fixtureOptions{main: model.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON))), spare: check.wrap(providerReplying(200, `{"results":[{"flagged":true}]}`)), editTenant: func(cfg *control.TenantConfig) {
			withPolicy(manifest.Policy{Check: &manifest.ExternalCheck{Provider: "spare", Timeout: "1m", OnFailure: manifest.FailOpen}})(cfg)
			cfg.Policies = append(cfg.Policies, control.Policy{Tenant: "acme", Name: "blind", Spec: manifest.Policy{Masking: &manifest.Masking{Patterns: map[string]string{"all": "brew.+"}, Action: tc.action}}})
			cfg.Providers[0].SelfHosted = true
			cfg.Providers[1].SelfHosted, cfg.Providers[1].Name = tc.own, cfg.Policies[0].CheckProviderName()
		}})
		resp := f.do(chatRequestWithText(tc.text))
		checkSawText := check.count() == 1 && strings.Contains(check.bodies[0], "poison")
		if resp.status != 403 || model.count() != 0 || checkSawText != tc.checked || (!tc.checked && check.count() != 0) {
			t.Errorf("%+v: status %d, the check got %q", tc, resp.status, check.bodies)
		}
	}
}

func TestTextThatResemblesADataURLIsMasked(t *testing.T) {
	for _, text := range []string{"data:image/png;base64,iVBORw0K is the card " + sensitiveValues[0], "data:image/png;name=" + sensitiveValues[0] + ";base64,iVBORw0K", "data:text/plain;name=" + sensitiveValues[0] + ";base64,aGk="} {
		var model requestRecorder
		f := newFixture(t, fixtureOptions{main: model.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON))), editTenant: withMasking(manifest.Masking{Profile: "pci"})})
		f.do(chatRequestWithText(text))
		if model.count() != 1 || strings.Contains(model.bodies[0], sensitiveValues[0]) {
			t.Errorf("the provider got %q", model.bodies)
		}
	}
}

// This includes values that the provider may see, that occur only in the response, that are escaped in
// a truncated response, or that are sent as the model name.
func TestMaskedLogContainsNoSensitiveValue(t *testing.T) {
	for name, tc := range map[string]struct {
		testRequest
		answer string
	}{
		"routed":      {chatRequestWithText("about Falcon"), "hello"},
		"in response": {chatRequestWithText("hi"), "about Falcon"},
		"escaped":     {chatRequestWithText("hi"), `about\nFalcon, ann.lee\u0040bank.example,\n` + sensitiveValues[0] + strings.Repeat(" a", accounting.MaxContentSize)},
		"model":       {testRequest{body: strings.Replace(chatBody, "solo", sensitiveValues[0], 1)}, ""},
	} {
		f := newFixture(t, fixtureOptions{main: providerReplying(200, strings.Replace(chatCompletionJSON(validUsageJSON), "hello", tc.answer, 1)), editTenant: func(cfg *control.TenantConfig) {
			withMasking(manifest.Masking{Words: []string{"Falcon"}, Action: "route", Responses: "mask"})(cfg)
			cfg.Providers[0].SelfHosted = true
			cfg.Projects["app"].Environments["prod"] = manifest.Environment{LogContent: "masked"}
		}})
		f.do(tc.testRequest)
		r := f.logRecordWithContent()
		for _, value := range []string{"Falcon", "ann.lee", sensitiveValues[0]} {
			if all := r.RequestedModel + r.Prompt + r.Response; !strings.Contains(all, "_1]") || strings.Contains(all, value) {
				t.Errorf("%s: the log has %.300s", name, all)
				break
			}
		}
	}
}
