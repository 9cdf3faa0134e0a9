package repotest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
)

// A YAML block is a manifest if its first line that is not a comment sets the kind. References between objects are not
// checked, because an example may rely on objects that the page creates with commands.
func TestManifestsInDocumentationAreValid(t *testing.T) {
	manifestBlock := regexp.MustCompile("(?m)^```yaml\n((?:#.*\n)*kind: (?s:.*?))^```")
	found := 0
	for page, text := range readFiles(t, ".md") {
		for _, match := range manifestBlock.FindAllStringSubmatchIndex(text, -1) {
			found++
			// The padding makes the line numbers in errors those of the page.
			padding := strings.Repeat("\n", strings.Count(text[:match[2]], "\n"))
			objects, err := documents.Objects(page, strings.NewReader(padding+text[match[2]:match[3]]))
			if err != nil {
				t.Error(err)
			}
			for _, problem := range providers.Check(objects) {
				t.Errorf("%s:%d: %s", page, len(padding), problem)
			}
		}
	}
	if found < 10 {
		t.Errorf("found only %d manifest blocks", found)
	}
}
