package call_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
)

// TestPlatformCheckSeesWhatTheModelSees: neither a tenant's masking nor the form of a message hides text
// from it, and a prompt for own providers goes to no other's check.
func TestPlatformCheckSeesWhatTheModelSees(t *testing.T) {
	for _, c := range []struct {
		action, text string
		own, checked bool
	}{
		{"flag", "brew poison", false, true}, {"route", "brew poison", true, true}, {"route", "brew poison", false, false},
		{"flag", `{"type":"make\tpoison"}`, false, true}, {"flag", `{"制造poison":1}`, false, true}, {"flag", "data:;base64, make poison", false, true},
	} {
		var model, check seen
		s := newShop(t, setup{main: model.then(reply(200, completion(goodUsage))), spare: check.then(reply(200, `{"results":[{"flagged":true}]}`)), policy: func(p *control.TenantConfig) {
			under(manifest.Policy{Check: &manifest.ExternalCheck{Provider: "spare", Timeout: "1m", OnFailure: manifest.FailOpen}})(p)
			p.Policies = append(p.Policies, control.Policy{Tenant: "acme", Name: "blind", Spec: manifest.Policy{Masking: &manifest.Masking{Patterns: map[string]string{"all": "brew.+"}, Action: c.action}}})
			p.Providers[0].SelfHosted, p.Providers[1].SelfHosted, p.Providers[1].Name = true, c.own, p.Policies[0].CheckProviderName()
		}})
		if a := s.do(saying(c.text)); a.status != 403 || model.count() != 0 || (check.count() == 1) != c.checked || c.checked && !strings.Contains(check.bodies[0], "poison") {
			t.Errorf("%+v: status %d, the check got %q", c, a.status, check.bodies)
		}
	}
}

func TestTextThatBeginsLikeAFileIsMasked(t *testing.T) {
	for _, text := range []string{"data:image/png;base64,iVBORw0K is the card " + private[0], "data:image/png;name=" + private[0] + ";base64,iVBORw0K", "data:text/plain;name=" + private[0] + ";base64,aGk="} {
		var model seen
		s := newShop(t, setup{main: model.then(reply(200, completion(goodUsage))), policy: masked(manifest.Masking{Profile: "pci"})})
		if s.do(saying(text)); model.count() != 1 || strings.Contains(model.bodies[0], private[0]) {
			t.Errorf("the provider got %q", model.bodies)
		}
	}
}

// TestMaskedLogHasNoValue: also none that a provider may see, that only the answer has, that is escaped in
// an answer too long for the log, or that stands in place of a model.
func TestMaskedLogHasNoValue(t *testing.T) {
	for name, c := range map[string]struct {
		ask
		answer string
	}{
		"routed":   {saying("about Falcon"), "hello"},
		"answered": {saying("hi"), "about Falcon"},
		"escaped":  {saying("hi"), `about\nFalcon, ann.lee\u0040bank.example,\n` + private[0] + strings.Repeat(" a", accounting.MaxContentSize)},
		"model":    {ask{body: strings.Replace(solo, "solo", private[0], 1)}, ""},
	} {
		s := newShop(t, setup{main: reply(200, strings.Replace(completion(goodUsage), "hello", c.answer, 1)), policy: func(p *control.TenantConfig) {
			masked(manifest.Masking{Words: []string{"Falcon"}, Action: "route", Responses: "mask"})(p)
			p.Providers[0].SelfHosted = true
			p.Projects["app"].Environments["prod"] = manifest.Environment{LogContent: "masked"}
		}})
		s.do(c.ask)
		r := s.withTexts()
		for _, value := range []string{"Falcon", "ann.lee", private[0]} {
			if all := r.RequestedModel + r.Prompt + r.Response; !strings.Contains(all, "_1]") || strings.Contains(all, value) {
				t.Errorf("%s: the log has %.300s", name, all)
				break
			}
		}
	}
}
