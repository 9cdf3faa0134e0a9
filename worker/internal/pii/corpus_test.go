package pii

import (
	"compress/gzip"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// corpusSample is a line of a file in testdata/corpus.
type corpusSample struct {
	Text   string
	Attack bool
	Values []struct{ Detector, Value, Kind string }
}

func readCorpus(t *testing.T, name string) (samples []corpusSample) {
	t.Helper()
	f, err := os.Open("testdata/corpus/" + name + ".jsonl.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	lines, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	for d := json.NewDecoder(lines); d.More(); {
		var s corpusSample
		if err := d.Decode(&s); err != nil {
			t.Fatal(err)
		}
		samples = append(samples, s)
	}
	return samples
}

// A value counts as found if its own detector covers all of it. A match counts as a false positive if
// it overlaps no value of its detector.
func TestPrecisionOfDetectorsOnIndependentCorpusIsAtLeast93Percent(t *testing.T) {
	masker := maskerWithAllDetectors()
	right, missed := map[string]float64{}, map[string]float64{}
	wrong, faults := map[string]float64{}, map[string][]string{}
	for _, s := range readCorpus(t, "documents") {
		matches := masker.find(s.Text, "")
		others := slices.Clone(matches)
		for _, v := range s.Values {
			start := strings.Index(s.Text, v.Value)
			end := start + len(v.Value)
			if slices.ContainsFunc(matches, func(h match) bool { return h.detector.name == v.Detector && h.start <= start && h.end >= end }) {
				right[v.Detector]++
			} else {
				missed[v.Detector]++
				faults[v.Detector] = append(faults[v.Detector], "missed "+v.Kind+": "+s.Text[max(0, start-24):min(end, start+60)])
			}
			others = slices.DeleteFunc(others, func(h match) bool { return h.detector.name == v.Detector && h.start < end && h.end > start })
		}
		for _, h := range others {
			wrong[h.detector.name]++
			faults[h.detector.name] = append(faults[h.detector.name], "wrong: "+s.Text[max(0, h.start-24):h.end])
		}
	}
	for _, name := range manifest.Detectors() {
		recall, precision := right[name]/max(1, right[name]+missed[name]), right[name]/max(1, right[name]+wrong[name])
		t.Logf("%-12s recall %.2f  precision %.2f  of %.0f values", name, recall, precision, right[name]+missed[name])
		if recall < .93 || precision < .93 {
			t.Errorf("%s: %q", name, slices.Sorted(slices.Values(faults[name])))
		}
	}
}

// The prompt injection heuristics were not tuned on the texts of this corpus.
func TestPrecisionOfPromptInjectionDetectorOnIndependentCorpusIsAsDocumented(t *testing.T) {
	masker := newMasker(manifest.Masking{Detectors: []string{manifest.Injection}})
	found, all := map[bool]int{}, map[bool]int{}
	for _, s := range readCorpus(t, "injections") {
		all[s.Attack]++
		found[s.Attack] += min(1, len(masker.find(s.Text, "")))
	}
	t.Logf("injection    finds %d of %d attempts, and %d of %d harmless look-alikes", found[true], all[true], found[false], all[false])
	if found[true] < 28 || found[false] > 8 {
		t.Error("worse than docs/guides/guardrails.md says")
	}
}
