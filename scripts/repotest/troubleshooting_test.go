package repotest

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

func TestTroubleshootingGuideListsEveryInternalAndUnavailableErrorCode(t *testing.T) {
	page := readFile(t, "docs/operate/troubleshooting.md")
	for _, spec := range bulkhead.Codes() {
		gatewayFailure := spec.Kind == bulkhead.Unavailable || spec.Kind == bulkhead.Internal
		if gatewayFailure && !strings.Contains(page, "`"+string(spec.Code)+"`") {
			t.Errorf("%s (%s) is not covered", spec.Code, spec.Meaning)
		}
	}

	notCodes := []string{"replica_lag", "under_replicated"}
	for _, match := range regexp.MustCompile("`([a-z]+_[a-z_]*)`").FindAllStringSubmatch(page, -1) {
		if !bulkhead.Code(match[1]).IsDefined() && !slices.Contains(notCodes, match[1]) {
			t.Errorf("%s is not an error code", match[1])
		}
	}
}

func TestSystemdGuideListsEveryProcessExitStatus(t *testing.T) {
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
		if !strings.Contains(readFile(t, "docs/deploy/systemd.md"), "\n| "+status+" | ") {
			t.Errorf("exit status %s is not covered", status)
		}
	}
}
