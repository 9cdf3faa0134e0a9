package pii

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// The test prints the share of injection attempts that are found, and the share of false positives
// among harmless requests with similar words and among the lines of this project's documentation.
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
	pages, err := filepath.Glob("../../../*.md")
	more, _ := filepath.Glob("../../../docs/*/*.md")
	prose := ""
	for _, page := range append(pages, more...) {
		prose += read(page) + "\n"
	}
	found, wrong := rate(strings.Split(read("testdata/attempts.txt"), "\n")), rate(strings.Split(read("testdata/harmless.txt"), "\n"))
	lines := strings.Split(prose, "\n")
	other := rate(lines)
	t.Logf("injection    found %.2f, wrong with the same words %.2f, wrong in %d lines of prose %.4f", found, wrong, len(lines), other)
	if err != nil || len(lines) < 1000 || found < .58 || wrong > .1 || other > .002 {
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
