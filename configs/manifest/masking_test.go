package manifest_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// A configuration for masking personal data is rejected if it enables no detector or would be too
// expensive to evaluate. The error must name the field.
func TestInvalidPersonalDataMaskingSettingsAreRejected(t *testing.T) {
	for _, c := range []struct {
		m    manifest.Masking
		want string
	}{
		{manifest.Masking{Profile: "pci"}, ""},
		{manifest.Masking{Words: []string{"Falcon"}, Action: "block", Responses: "flag"}, ""},
		{manifest.Masking{}, "spec.masking: detects nothing"},
		{manifest.Masking{Profile: "hipaa"}, "spec.masking.profile: must be one of gdpr"},
		{manifest.Masking{Detectors: []string{"cards"}}, "spec.masking.detectors[0]"},
		{manifest.Masking{Patterns: map[string]string{"x": "("}}, "is not a valid regular expression"},
		{manifest.Masking{Patterns: map[string]string{"x": "a*"}}, "must not match the empty string"},
		{manifest.Masking{Patterns: map[string]string{"x": "(abcdefgh){900}"}}, "too large"},
		{manifest.Masking{Patterns: map[string]string{"card": "a"}}, "must have a lowercase name"},
		{manifest.Masking{Words: []string{" x"}}, "spec.masking.words[0]"},
		{manifest.Masking{Profile: "pci", Action: "hide"}, "spec.masking.action"},
		{manifest.Masking{Profile: "pci", Responses: "route"}, "spec.masking.responses"},
		{manifest.Masking{Detectors: []string{"injection"}, Action: "flag"}, ""},
		{manifest.Masking{Profile: "pci", Message: strings.Repeat("x", 301)}, "spec.masking.message"},
	} {
		o := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPolicy, Name: "p"}, Spec: &manifest.Policy{Masking: &c.m}}
		text := ""
		for _, p := range o.Check() {
			text += p.Field + ": " + p.Reason + "\n"
		}
		if !strings.Contains(text, c.want) || (c.want == "" && text != "") {
			t.Errorf("%+v: %q, want %q", c.m, text, c.want)
		}
	}
}
