package admin_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
)

var updateGolden = flag.Bool("update", false, "regenerate the admin API reference")

const (
	referencePagePath = "../../../docs/reference/admin-api.md"
	openAPIPath       = "../../../docs/reference/admin-openapi.yaml"

	// generatedPartMarker separates the handwritten introduction of the reference page from its generated part.
	generatedPartMarker = "<!-- The rest of this page is generated: go test ./supervisor/internal/admin -run Reference -update -->\n"
)

// openAPIDocument holds the parts of the OpenAPI document that the reference page shows.
type openAPIDocument struct {
	Tags  []struct{ Name, Description string }
	Paths map[string]map[string]openAPIOperation
}

type openAPIOperation struct {
	OperationID, Summary, Description string
	Tags                              []string
	Order                             int `json:"x-order"`
	Parameters                        []struct {
		Name, In string
		Required bool
	}
	route string
}

func TestAdminAPIReferenceIsUpToDate(t *testing.T) {
	raw, err := newFixture(t, func(cfg *admin.Config) { cfg.Version = "v1" }).API.OpenAPI()
	requireNoError(t, err)
	yaml, err := documents.Marshal(json.RawMessage(raw))
	requireNoError(t, err)
	checkGeneratedFile(t, openAPIPath, yaml)

	var doc openAPIDocument
	requireNoError(t, json.Unmarshal(raw, &doc))
	page, err := os.ReadFile(referencePagePath)
	requireNoError(t, err)
	introduction, _, _ := strings.Cut(string(page), generatedPartMarker)
	checkGeneratedFile(t, referencePagePath, []byte(introduction+generatedPartMarker+operationTables(t, doc)))
}

// operationTables returns a section with a table of operations for each tag.
func operationTables(t *testing.T, doc openAPIDocument) string {
	operationsByTag := map[string][]openAPIOperation{}
	for path, methods := range doc.Paths {
		for method, op := range methods {
			if len(op.Tags) != 1 {
				t.Fatalf("operation %s has no row in operationGroups", op.OperationID)
			}
			op.route = strings.ToUpper(method) + " " + strings.TrimPrefix(path, apiPrefix)
			operationsByTag[op.Tags[0]] = append(operationsByTag[op.Tags[0]], op)
		}
	}

	var out strings.Builder
	for _, tag := range doc.Tags {
		fmt.Fprintf(&out, "\n### %s\n\n%s\n\n| Operation | Description | Required role |\n|---|---|---|\n", tag.Name, tag.Description)
		operations := operationsByTag[tag.Name]
		slices.SortFunc(operations, func(a, b openAPIOperation) int { return cmp.Compare(a.Order, b.Order) })
		for i, op := range operations {
			if op.Order != i {
				t.Errorf("row %d of the group %q describes an operation that does not exist", i, tag.Name)
			}
			description, roles, _ := strings.Cut(op.Description, "\n\nRequired role: ")
			fmt.Fprintf(&out, "| `%s`<br>%s | **%s.** %s%s | %s |\n",
				op.route, op.OperationID, op.Summary, description, requiredParametersNote(op), strings.TrimSuffix(roles, "."))
		}
	}
	return out.String()
}

// requiredParametersNote returns a sentence that lists the required headers and query parameters of op, or "".
func requiredParametersNote(op openAPIOperation) string {
	var names []string
	for _, parameter := range op.Parameters {
		if parameter.Required && parameter.In != "path" {
			names = append(names, "`"+parameter.Name+"`")
		}
	}
	if len(names) == 0 {
		return ""
	}
	return " Requires " + strings.Join(names, ", ") + "."
}

func checkGeneratedFile(t *testing.T, path string, want []byte) {
	t.Helper()
	if *updateGolden {
		requireNoError(t, os.WriteFile(path, want, 0o644))
	}
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s is out of date (%v); run: go test ./supervisor/internal/admin -run Reference -update", path, err)
	}
}
