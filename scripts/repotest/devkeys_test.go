package repotest

import (
	"regexp"
	"strings"
	"testing"
)

// bulkhead dev sets up real providers from the keys in a developer's environment. A test or script that starts it must
// turn that off, so that it cannot spend money. The scenarios in supervisor/e2e/testdata inherit no environment.
func TestEveryTestAndScriptStartsDevNodesWithoutProviderKeys(t *testing.T) {
	const flag = "--ignore-provider-keys"
	shellStart := regexp.MustCompile(`(?m)^[^#\n]*(?:bulkhead"? dev |make (?:-\S+ )*run\b).*(?:\\\n.*)*`)
	argumentList := regexp.MustCompile(`(?:\[|\[\]string\{|bulkhead['"]\)?,)\s*['"]dev['"][^;\]})]*`)

	found := 0
	for extension, start := range map[string]*regexp.Regexp{".sh": shellStart, ".mjs": argumentList, ".go": argumentList} {
		for name, text := range readFiles(t, extension) {
			if !isWithin(name, "scripts") && !isWithin(name, "supervisor/e2e") {
				continue
			}
			for _, command := range start.FindAllString(text, -1) {
				found++
				if !strings.Contains(command, flag) {
					t.Errorf("%s starts bulkhead dev without %s: %s", name, flag, command)
				}
			}
		}
	}
	if found < 5 {
		t.Errorf("found only %d starts of bulkhead dev", found)
	}
}
