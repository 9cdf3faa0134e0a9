package terraform

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
)

var updateGolden = flag.Bool("update", false, "regenerate testdata/schema.txt")

// Users' configurations depend on the schema, so it must not change by accident.
func TestSchemaMatchesGoldenFile(t *testing.T) {
	var out strings.Builder
	for _, k := range resourceKinds() {
		s := k.schema()
		fmt.Fprintf(&out, "%s: %s\n", k.SnakeCase(), s.MarkdownDescription)
		describeAttributes(&out, "  ", s.Attributes)
	}
	const golden = "testdata/schema.txt"
	if *updateGolden {
		if err := os.WriteFile(golden, []byte(out.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Split(out.String(), "\n")
	for i, line := range strings.Split(string(want), "\n") {
		if i >= len(got) || got[i] != line {
			t.Fatalf("line %d of the schema changed (use -update to accept):\ngot  %s\nwant %s",
				i+1, strings.Join(got[min(i, len(got)):min(i+1, len(got))], ""), line)
		}
	}
}

func describeAttributes(out *strings.Builder, indent string, attrs map[string]schema.Attribute) {
	for _, name := range slices.Sorted(maps.Keys(attrs)) {
		a := attrs[name]
		flags := ""
		if a.IsRequired() {
			flags += " required"
		}
		if a.IsComputed() {
			flags += " computed"
		}
		if a.IsWriteOnly() {
			flags += " write-only"
		}
		fmt.Fprintf(out, "%s%s %T%s: %s\n", indent, name, a, flags, a.GetMarkdownDescription())
		switch a := a.(type) {
		case schema.SingleNestedAttribute:
			describeAttributes(out, indent+"  ", a.Attributes)
		case schema.MapNestedAttribute:
			describeAttributes(out, indent+"  ", a.NestedObject.Attributes)
		case schema.ListNestedAttribute:
			describeAttributes(out, indent+"  ", a.NestedObject.Attributes)
		}
	}
}
