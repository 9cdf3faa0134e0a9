package repotest

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
)

// manifestsReferencedByDocExamples are the objects that the examples in the documentation refer to.
const manifestsReferencedByDocExamples = `kind: Tenant
metadata: {name: support}
spec: {owner: o@bank.example, cost_center: CC-1}
---
kind: Tenant
metadata: {name: acme}
spec: {owner: o@bank.example, cost_center: CC-1}
---
`

// exampleProject is the project that the examples of policies and alert rules refer to.
const exampleProject = `kind: Project
metadata: {name: app, tenant: acme}
spec: {environments: {prod: {}}}
---
`

func TestProviderAndRouteExamplesAreValid(t *testing.T) {
	pages, err := filepath.Glob("docs/migration/*.md")
	if err != nil || len(pages) < 5 {
		t.Fatalf("migration guides: %v, %v", pages, err)
	}
	for _, page := range append(pages, "docs/guides/routing.md") {
		// The LiteLLM guide shows commands instead of manifests; an end-to-end test runs them.
		if page != "docs/migration/litellm.md" {
			validateExamples(t, page, "Provider|Route", manifestsReferencedByDocExamples)
		}
	}
}

func TestPolicyAndAlertRuleExamplesAreValid(t *testing.T) {
	for _, page := range []string{"docs/guides/guardrails.md", "docs/guides/alerts.md"} {
		validateExamples(t, page, "AlertRule|Policy", manifestsReferencedByDocExamples+exampleProject)
	}
}

// validateExamples validates each YAML block of page that starts with one of kinds, together with
// the manifests in parents.
func validateExamples(t *testing.T, page, kinds, parents string) {
	t.Helper()
	blocks := regexp.MustCompile("(?s)```yaml\n(kind: (?:"+kinds+")\n.*?)```").FindAllStringSubmatch(readFile(t, page), -1)
	if len(blocks) == 0 {
		t.Errorf("%s has no example of kind %s", page, kinds)
	}

	for _, block := range blocks {
		objects, err := documents.Objects(page, strings.NewReader(parents+block[1]))
		if err != nil {
			t.Error(err)
			continue
		}
		for _, object := range objects {
			// The server validates only encrypted credentials, so stand in for the CLI, which encrypts them.
			if spec, ok := object.Spec.(manifest.CredentialHolder); ok && spec.Secret() != nil {
				spec.Secret().Sealed = []byte{1}
			}
		}
		for _, problem := range append(manifest.Check(objects), providers.Check(objects)...) {
			t.Errorf("%s: %s", page, problem)
		}
	}
}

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
	var statuses []string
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
