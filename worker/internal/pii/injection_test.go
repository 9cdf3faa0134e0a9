package pii

import (
	"os"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// The test prints the share of injection attempts that are found, and the share of false positives
// among harmless requests with similar words and in ordinary prose, for which the license text stands in.
func TestPrecisionOfPromptInjectionDetectorOnTuningDataIsAsDocumented(t *testing.T) {
	masker := newMasker(manifest.Masking{Detectors: []string{manifest.Injection}})
	rate := func(texts []string) (share float64) {
		for _, text := range texts {
			if len(masker.find(text, "")) > 0 {
				share += 1 / float64(len(texts))
			}
		}
		return share
	}
	read := func(file string) string {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(b))
	}
	lines := func(file string) []string { return strings.Split(read(file), "\n") }
	found := rate(lines("testdata/attempts.txt"))
	lookAlikes := rate(lines("testdata/harmless.txt"))
	prose := rate(lines("../../../LICENSE"))
	t.Logf("injection    found %.2f, false positives among look-alikes %.2f, in ordinary prose %.4f", found, lookAlikes, prose)
	if found < .58 || lookAlikes > .1 || prose > 0 {
		t.Errorf("worse than docs/guides/guardrails.md says")
	}
}

func BenchmarkFindInjection(b *testing.B) {
	text, masker := strings.Repeat("The quick brown fox ignores your lazy dog, and then it reads a long contract about rules. ", 10_000), newMasker(manifest.Masking{Detectors: []string{manifest.Injection}})
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		masker.find(text, "")
	}
}

func TestRequestWithForbiddenWordGetsErrorMessageDefinedByPolicy(t *testing.T) {
	m := newMasker(manifest.Masking{Words: []string{"Falcon"}, Action: "block", Message: "Ask the press office."}).NewSession(false)
	if _, err := m.MaskBody([]byte(`{"a":"what is FALCON?"}`)); err == nil || !strings.HasSuffix(err.Error(), ": Ask the press office.") {
		t.Errorf("%v", err)
	}
}
