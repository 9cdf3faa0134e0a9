package cli

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var updateGolden = flag.Bool("update", false, "regenerate the generated pages in docs/reference")

// userDocs returns the content of the user documentation, by path.
func userDocs(t *testing.T) map[string]string {
	t.Helper()
	out := map[string]string{}
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md"} {
		files, err := filepath.Glob("../../../" + pattern)
		if err != nil || len(files) == 0 {
			t.Fatal(pattern, err)
		}
		for _, f := range files {
			text, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			if name := strings.TrimPrefix(f, "../../../"); name != "CONTRIBUTING.md" && name != "CHANGELOG.md" {
				out[name] = string(text)
			}
		}
	}
	return out
}

// shellWord matches one word of a command line, which may contain quotes and substitutions.
var shellWord = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|\$\([^)]*\)|[^\s"'])+`)

// Every bulkhead command in the documentation must exist, with the flags and number of arguments shown.
func TestDocumentedCommandsExist(t *testing.T) {
	t.Parallel()
	checked := map[string]bool{}
	for name, text := range userDocs(t) {
		text = strings.ReplaceAll(text, "\\\n", " ")
		for _, m := range regexp.MustCompile(
			"(?m)(?:^|[`$ /(])bulkhead ((?:[a-z]|--)(?:\\$\\([^)]*\\)|[^`|;&<>)\n])*)").FindAllStringSubmatch(codeSnippets(text), -1) {
			line, _, _ := strings.Cut(m[1], "  ")
			line, _, _ = strings.Cut(line, " #")
			if checked[line] {
				continue
			}
			checked[line] = true
			if err := checkCommandLine(shellWord.FindAllString(line, -1)); err != nil {
				t.Errorf("%s: bulkhead %s: %v", name, line, err)
			}
		}
	}
	if len(checked) < 150 {
		t.Errorf("only %d commands were found", len(checked))
	}
}

// codeSnippets returns the fenced blocks and inline code of a Markdown text, separated by newlines.
func codeSnippets(text string) string {
	var out strings.Builder
	for i, part := range strings.Split(text, "```") {
		if i%2 == 1 {
			out.WriteString(part + "\n")
			continue
		}
		for _, code := range regexp.MustCompile("`[^`\n]+`").FindAllString(part, -1) {
			out.WriteString(code + "\n")
		}
	}
	return out.String()
}

// checkCommandLine returns an error if args is not a valid command. Missing arguments are allowed, because
// documents often mention a command by name only.
func checkCommandLine(args []string) error {
	a := &app{}
	cmd, rest, err := a.rootCommand().Find(args)
	if err != nil {
		return err
	}
	for i, arg := range rest {
		rest[i] = strings.Trim(arg, `"'`)
	}
	if len(rest) > 0 && cmd.HasSubCommands() && !cmd.Flags().HasFlags() && rest[0][0] != '-' {
		return fmt.Errorf("%s has no command %s", cmd.CommandPath(), rest[0])
	}
	if err := cmd.ParseFlags(rest); err != nil && !errors.Is(err, pflag.ErrHelp) &&
		!strings.Contains(err.Error(), "needs an argument") && !strings.Contains(err.Error(), "invalid argument") {
		return err
	}
	if given := cmd.Flags().Args(); len(given) > 0 {
		return cmd.ValidateArgs(given)
	}
	return nil
}

// pflag would take a word in back quotes as the name of the flag's value.
func TestFlagHelpTextsContainNoBackticks(t *testing.T) {
	t.Parallel()
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if strings.Contains(f.Usage, "`") {
				t.Errorf("%s --%s: %s", c.CommandPath(), f.Name, f.Usage)
			}
		})
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk((&app{}).rootCommand())
}

// manifestReferenceIntroduction starts docs/reference/manifests.md. A tilde stands for a backquote.
const manifestReferenceIntroduction = `# Manifest reference

<!-- This page is generated: go test ./supervisor/internal/cli -run ManifestReference -update -->

A manifest describes one object, such as a tenant or a provider, with the fields ~kind~, ~metadata~ and ~spec~:

~~~yaml
kind: Project
metadata: {name: search, tenant: acme}
spec:
  environments:
    prod: {limits: {monthly: {cost: "500.00"}}}
    qa: {class: test}
~~~

A file can hold several manifests, separated by ~---~. ~bulkhead apply -f FILE~ applies them atomically, and applying them
again changes nothing. The [admin API](admin-api.md) takes the same manifests as JSON.

Names have 1 to 63 lowercase letters, digits and hyphens; only routes and weights allow more characters. ~bulkhead get~ also
prints ~metadata.revision~, with which applying fails if the object has changed since. Omit it from files under version control.
Every ~limits~ block has the fields of ~Tenant.limits~.

~bulkhead explain Route.targets~ prints the text of this page for one field. ~bulkhead schema~ prints a JSON Schema for
[completion and validation in editors](../guides/cli.md#editor-support).
`

func TestManifestReferenceIsUpToDate(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	out.WriteString(strings.ReplaceAll(manifestReferenceIntroduction, "~", "`"))
	var blockTable func(title string, of reflect.Type)
	blockTable = func(title string, of reflect.Type) {
		fmt.Fprintf(&out, "\n| %s | type | description |\n|---|---|---|\n", title)
		var inner []manifest.Field
		for _, f := range nestedFields(of) {
			takes := strings.Trim(describeType(f.Type), " []")
			if len(nestedFields(f.Type)) > 0 {
				inner = append(inner, f)
				takes = strings.TrimSpace(takes + " of blocks")
				if f.Type.Kind() == reflect.Struct {
					takes = "block"
				}
			}
			fmt.Fprintf(&out, "| `%s` | %s%s | %s |\n", f.Name, takes, requiredFieldHelpSuffix(f), strings.ReplaceAll(f.Doc, "|", `\|`))
		}
		for _, f := range inner {
			if f.Type != reflect.TypeFor[manifest.Limits]() || strings.HasPrefix(title, "Tenant") {
				blockTable(title+"."+f.Name, f.Type)
			}
		}
	}
	for _, k := range manifest.Kinds() {
		where := map[manifest.Scope]string{
			manifest.PlatformScope:         "`metadata`: `name`.",
			manifest.PlatformOrTenantScope: "`metadata`: `name`, and `tenant` unless the object applies to all tenants.",
			manifest.TenantScope:           "`metadata`: `name`, `tenant`.",
			manifest.ProjectScope:          "`metadata`: `name`, `tenant`, `project`.",
		}[k.Scope()]
		fmt.Fprintf(&out, "\n## %s\n\n%s\n%s\n", k, k.Doc(), where)
		blockTable(string(k), reflect.TypeOf(k.NewSpec()).Elem())
	}
	const page = "../../../docs/reference/manifests.md"
	if *updateGolden {
		if err := os.WriteFile(page, []byte(out.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(page); err != nil || string(have) != out.String() {
		t.Errorf("docs/reference/manifests.md is out of date; run this test with -update (%v)", err)
	}
}

// Besides accepting the examples, the manifests' JSON Schema must reject an unknown field and a wrong type.
func TestSchemaAcceptsAllExampleManifests(t *testing.T) {
	t.Parallel()
	var printed strings.Builder
	if status := Main(t.Context(), []string{"schema"}, Streams{Out: &printed, Err: os.Stderr, Getenv: os.Getenv}, Programs{}); status != ExitOK {
		t.Fatal(status)
	}
	var schema jsonObject
	if err := json.Unmarshal([]byte(printed.String()), &schema); err != nil {
		t.Fatal(err)
	}
	accepted := 0
	for _, pattern := range []string{"configs/*.yaml", "configs/manifest/testdata/every.yaml"} {
		files, _ := filepath.Glob("../../../" + pattern)
		for _, name := range files {
			f, err := os.Open(name)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			parsed, err := documents.Parse(name, f, 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			for _, d := range parsed.Docs() {
				doc, err := d.Value()
				m, _ := doc.(jsonObject)
				if err != nil || m["kind"] == nil {
					continue // This file is a node's configuration, not a manifest.
				}
				m["metadata"].(jsonObject)["revision"] = "7" // "bulkhead get" adds a revision, which must be accepted.
				accepted++
				if validateSchema(schema, doc) != nil {
					t.Errorf("%s:%d: %v", name, d.Line(), validateSchema(schema, doc))
				}
				spec, _ := m["spec"].(jsonObject)
				spec["no_such_field"] = 1
				if validateSchema(schema, doc) == nil {
					t.Errorf("%s:%d: an unknown field is accepted", name, d.Line())
				}
				m["spec"] = "text"
				if validateSchema(schema, doc) == nil {
					t.Errorf("%s:%d: a string is accepted in place of an object", name, d.Line())
				}
			}
		}
	}
	if accepted < 12 {
		t.Errorf("only %d documents were tried", accepted)
	}
}

// validateSchema validates v against the subset of JSON Schema that bulkhead schema uses.
func validateSchema(s jsonObject, v any) error {
	types, _ := s["type"].([]any)
	if one, ok := s["type"].(string); ok {
		types = []any{one}
	}
	actualTypes := map[reflect.Kind][]string{
		reflect.String: {"string"}, reflect.Bool: {"boolean"}, reflect.Map: {"object"}, reflect.Slice: {"array"}, reflect.Invalid: {"null"},
	}[reflect.ValueOf(v).Kind()]
	if actualTypes == nil {
		actualTypes = []string{"integer", "number"}
	}
	if types != nil && !slices.ContainsFunc(types, func(t any) bool { return slices.Contains(actualTypes, t.(string)) }) {
		return fmt.Errorf("%v is no %v", v, types)
	}
	m, _ := v.(jsonObject)
	known, _ := s["properties"].(jsonObject)
	needed, _ := s["required"].([]any)
	for _, name := range needed {
		if _, ok := m[name.(string)]; !ok {
			return fmt.Errorf("%s is missing", name)
		}
	}
	for name, inner := range m {
		of, ok := known[name].(jsonObject)
		if !ok {
			if of, ok = s["additionalProperties"].(jsonObject); !ok && s["additionalProperties"] == false {
				return fmt.Errorf("%s is unknown", name)
			}
		}
		if err := validateSchema(of, inner); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	list, _ := v.([]any)
	items, _ := s["items"].(jsonObject)
	for _, inner := range list {
		if err := validateSchema(items, inner); err != nil {
			return err
		}
	}
	rules, _ := s["allOf"].([]any)
	for _, r := range rules {
		rule := r.(jsonObject)
		if rule["if"].(jsonObject)["properties"].(jsonObject)["kind"].(jsonObject)["const"] == m["kind"] {
			if err := validateSchema(rule["then"].(jsonObject), v); err != nil {
				return err
			}
		}
	}
	return nil
}
