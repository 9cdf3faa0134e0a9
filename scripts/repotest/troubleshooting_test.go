package repotest

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

// troubleshootingSection returns the section "Troubleshooting" of docs/operate/troubleshooting.md.
func troubleshootingSection(t *testing.T) string {
	t.Helper()
	_, section, found := strings.Cut(readFile(t, "docs/operate/troubleshooting.md"), "\n## Troubleshooting\n")
	if !found {
		t.Fatal("docs/operate/troubleshooting.md has no section Troubleshooting")
	}
	section, _, _ = strings.Cut(section, "\n## ")
	return section
}

func TestTroubleshootingGuideListsEveryInternalAndUnavailableErrorCode(t *testing.T) {
	section := troubleshootingSection(t)
	for _, spec := range bulkhead.Codes() {
		gatewayFailure := spec.Kind == bulkhead.Unavailable || spec.Kind == bulkhead.Internal
		if gatewayFailure && !strings.Contains(section, "`"+string(spec.Code)+"`") {
			t.Errorf("%s (%s) is not covered", spec.Code, spec.Meaning)
		}
	}

	notCodes := []string{"upstream_", "replica_lag", "under_replicated"}
	for _, match := range regexp.MustCompile("`([a-z]+_[a-z_]*)`").FindAllStringSubmatch(section, -1) {
		if !bulkhead.Code(match[1]).IsDefined() && !slices.Contains(notCodes, match[1]) {
			t.Errorf("%s is not an error code", match[1])
		}
	}
}

func TestTroubleshootingGuideListsEveryProcessExitStatus(t *testing.T) {
	constant := regexp.MustCompile(`(?m)^\s+[eE]xit[A-Z]\w+\s+= (\d)`)
	statuses := []string{"2"} // The CLI returns this one for a configuration error.
	for name, text := range readFiles(t, ".go") {
		if strings.HasPrefix(name, "supervisor/internal/node/daemon/") {
			for _, match := range constant.FindAllStringSubmatch(text, -1) {
				statuses = append(statuses, match[1])
			}
		}
	}
	if len(statuses) < 3 {
		t.Fatalf("found only the exit statuses %v", statuses)
	}

	for _, status := range statuses {
		hasRow := strings.Contains(readFile(t, "docs/operate/troubleshooting.md"), "\n| "+status+" | ")
		if !hasRow || !strings.Contains(troubleshootingSection(t), status) {
			t.Errorf("exit status %s is not covered", status)
		}
	}
}
