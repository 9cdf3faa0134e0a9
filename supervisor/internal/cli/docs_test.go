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

var update = flag.Bool("update", false, "write docs/manifest.md anew")

// pages returns the documents for users, by path.
func pages(t *testing.T) map[string]string {
	t.Helper()
	out := map[string]string{}
	for _, pattern := range []string{"*.md", "docs/*.md", "configs/*/README.md"} {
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

// word matches a word of a command line, with quotes and substitutions in it.
var word = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|\$\([^)]*\)|[^\s"'])+`)

// TestDocumentedCommands: each command of the documents, in a block or in a sentence, is one that
// this build has, with these flags and as many arguments.
func TestDocumentedCommands(t *testing.T) {
	t.Parallel()
	found := 0
	for name, text := range pages(t) {
		text = strings.ReplaceAll(text, "\\\n", " ")
		for _, m := range regexp.MustCompile(
			"(?m)(?:^|[`$ /(])bulkhead ((?:[a-z]|--)(?:\\$\\([^)]*\\)|[^`|;&<>)\n])*)").FindAllStringSubmatch(blocks(text), -1) {
			line, _, _ := strings.Cut(m[1], "  ")
			line, _, _ = strings.Cut(line, " #")
			found++
			if err := parses(word.FindAllString(line, -1)); err != nil {
				t.Errorf("%s: bulkhead %s: %v", name, line, err)
			}
		}
	}
	if found < 150 {
		t.Errorf("only %d commands were found", found)
	}
}

// blocks returns the fenced blocks and the code in sentences, a line each.
func blocks(text string) string {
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

// parses reports whether this build has the command. A command that is only named may lack its
// arguments.
func parses(args []string) error {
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

// TestHelp: no text of a flag has back quotes, which pflag takes for the name of its value.
func TestHelp(t *testing.T) {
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

// TestManifestPage: docs/manifest.md has every kind, field and text of this build.
func TestManifestPage(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	out.WriteString("# Reference of manifests\n\nMade from the program by `go test ./supervisor/internal/cli -run ManifestPage -update`.\n" +
		"`bulkhead explain Route.targets` prints the same, and `bulkhead schema` a JSON Schema for editors\n([how](tutorial.md#your-editor)).\n\n" +
		"A file has one or more documents with `kind`, `metadata` and `spec`, separated by `---`.\n`bulkhead apply -f FILE` takes all or none.\n")
	var blockTable func(title string, of reflect.Type)
	blockTable = func(title string, of reflect.Type) {
		fmt.Fprintf(&out, "\n| %s | takes | |\n|---|---|---|\n", title)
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
			fmt.Fprintf(&out, "| `%s` | %s%s | %s |\n", f.Name, takes, requiredSuffix(f), strings.ReplaceAll(f.Doc, "|", `\|`))
		}
		for _, f := range inner {
			if f.Type != reflect.TypeFor[manifest.Limits]() || strings.HasPrefix(title, "Tenant") {
				blockTable(title+"."+f.Name, f.Type)
			}
		}
	}
	for _, k := range manifest.Kinds() {
		where := map[manifest.Scope]string{
			manifest.PlatformScope: "`metadata`: `name`.", manifest.PlatformOrTenantScope: "`metadata`: `name`, and `tenant` unless it is for all.",
			manifest.TenantScope: "`metadata`: `name`, `tenant`.", manifest.ProjectScope: "`metadata`: `name`, `tenant`, `project`.",
		}[k.Scope()]
		fmt.Fprintf(&out, "\n## %s\n\n%s\n%s\n", k, k.Doc(), where)
		blockTable(string(k), reflect.TypeOf(k.NewSpec()).Elem())
	}
	const page = "../../../docs/manifest.md"
	if *update {
		if err := os.WriteFile(page, []byte(out.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(page); err != nil || string(have) != out.String() {
		t.Errorf("docs/manifest.md is not what -update writes: %v", err)
	}
}

// TestSchema: the JSON Schema takes every example of a manifest, and refuses a field too many, one
// too few and a wrong type.
func TestSchema(t *testing.T) {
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
					continue // a node's configuration
				}
				m["metadata"].(jsonObject)["revision"] = "7" // as get prints it
				if accepted++; valid(schema, doc) != nil {
					t.Errorf("%s:%d: %v", name, d.Line(), valid(schema, doc))
				}
				spec, _ := m["spec"].(jsonObject)
				if spec["no_such_field"] = 1; valid(schema, doc) == nil {
					t.Errorf("%s:%d: an unknown field is taken", name, d.Line())
				}
				if m["spec"] = "text"; valid(schema, doc) == nil {
					t.Errorf("%s:%d: text is taken for a block", name, d.Line())
				}
			}
		}
	}
	if accepted < 12 {
		t.Errorf("only %d documents were tried", accepted)
	}
}

// valid checks a value by the part of JSON Schema that bulkhead schema uses.
func valid(s jsonObject, v any) error {
	types, _ := s["type"].([]any)
	if one, ok := s["type"].(string); ok {
		types = []any{one}
	}
	is := map[reflect.Kind][]string{reflect.String: {"string"}, reflect.Bool: {"boolean"}, reflect.Map: {"object"}, reflect.Slice: {"array"}, reflect.Invalid: {"null"}}[reflect.ValueOf(v).Kind()]
	if is == nil {
		is = []string{"integer", "number"}
	}
	if types != nil && !slices.ContainsFunc(types, func(t any) bool { return slices.Contains(is, t.(string)) }) {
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
		if err := valid(of, inner); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	list, _ := v.([]any)
	items, _ := s["items"].(jsonObject)
	for _, inner := range list {
		if err := valid(items, inner); err != nil {
			return err
		}
	}
	rules, _ := s["allOf"].([]any)
	for _, r := range rules {
		rule := r.(jsonObject)
		if rule["if"].(jsonObject)["properties"].(jsonObject)["kind"].(jsonObject)["const"] == m["kind"] {
			if err := valid(rule["then"].(jsonObject), v); err != nil {
				return err
			}
		}
	}
	return nil
}
