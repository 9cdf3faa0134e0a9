package cli

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const cliReferenceIntroduction = "# CLI reference\n\n" +
	"This page is generated from the help of `bulkhead`; `bulkhead COMMAND --help` prints the same text. The\n" +
	"[CLI guide](../guides/cli.md) explains how to connect to a cluster and how to use the output in scripts.\n\n" +
	"The exit status is 0 for success, 1 for failure, and 2 for a usage or configuration error. Every manifest kind also has\n" +
	"`list`, `get` and `delete` subcommands that are not listed here, as in `bulkhead route list`.\n"

func TestCLIReferenceIsUpToDate(t *testing.T) {
	t.Parallel()
	root := (&app{}).rootCommand()
	var index, details strings.Builder
	for _, section := range root.Groups() {
		fmt.Fprintf(&index, "\n| %s | |\n|---|---|\n", section.ID)
		fmt.Fprintf(&details, "\n## %s\n", section.ID)
		for _, top := range root.Commands() {
			if top.GroupID != section.ID {
				continue
			}
			fmt.Fprintf(&index, "| [%s](#%s) | %s |\n", top.Name(), manPageName(top), top.Short)
			for _, c := range allCommands(top) {
				writeCommandReference(&details, c)
			}
		}
	}
	want := cliReferenceIntroduction + index.String() + "\n## Global flags\n" + flagTable(root.PersistentFlags()) + details.String()

	const page = "../../../docs/reference/cli.md"
	if *updateGolden {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(page); err != nil || string(have) != want {
		t.Errorf("docs/reference/cli.md is out of date; run this test with -update (%v)", err)
	}
}

func writeCommandReference(out *strings.Builder, c *cobra.Command) {
	description := cmp.Or(c.Long, c.Short+".")
	if c.Parent().Name() == "completion" {
		description = c.Short + "." // Cobra's long text has Markdown headings.
	}
	// Indented lines of a help text are commands, which Markdown shows as code if they are indented by four spaces.
	description = strings.ReplaceAll(strings.TrimSuffix(strings.TrimSpace(description), "\n\nRules:"), "\n  ", "\n    ")
	fmt.Fprintf(out, "\n### %s\n\n%s\n", c.CommandPath(), description)
	if c.HasSubCommands() && !c.HasAvailableLocalFlags() {
		return
	}

	fmt.Fprintf(out, "\nUsage: %s %s\n", c.Parent().CommandPath(), strings.ReplaceAll(c.Use, "|", `\|`))
	out.WriteString(flagTable(c.LocalFlags()))
	examples := strings.ReplaceAll(strings.TrimPrefix(c.Example, "  "), "\n  ", "\n")
	fmt.Fprintf(out, "\n```console\n%s\n```\n", examples)
}

// flagTable returns a Markdown table of flags, or "" if there are none.
func flagTable(flags *pflag.FlagSet) string {
	var rows strings.Builder
	flags.VisitAll(func(f *pflag.Flag) {
		single := pflag.NewFlagSet("", pflag.ContinueOnError)
		single.AddFlag(f)
		if name, usage, ok := strings.Cut(strings.TrimSpace(single.FlagUsages()), "   "); ok {
			fmt.Fprintf(&rows, "| `%s` | %s |\n", name, strings.ReplaceAll(usage, "|", `\|`))
		}
	})
	if rows.Len() == 0 {
		return ""
	}
	return "\n| Flag | Description |\n|---|---|\n" + rows.String()
}

// The arguments come from the command's first example, and every flag is omitted.
func TestEveryCommandReportsAllMissingFlagsAtOnce(t *testing.T) {
	t.Parallel()
	for _, c := range allCommands((&app{}).rootCommand()) {
		var required []string
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if strings.Contains(f.Usage, "(required") {
				required = append(required, "--"+f.Name)
			}
		})
		if len(required) == 0 {
			continue
		}

		example, _, _ := strings.Cut(c.Example, " -")
		var errs strings.Builder
		streams := Streams{Out: &errs, Err: &errs, Getenv: func(string) string { return "" }}
		status := Main(t.Context(), strings.Fields(example)[1:], streams, Programs{})
		for _, flag := range required {
			if status != ExitUsage || !strings.Contains(errs.String(), flag) {
				t.Errorf("%s: exit %d, want %d and %s in %s", example, status, ExitUsage, flag, &errs)
			}
		}
	}
}

func TestHelpListsEveryCommandInASection(t *testing.T) {
	t.Parallel()
	help := runOffline(t, "--help")
	if strings.Contains(help, "Additional Commands") || !strings.Contains(help, "\nGetting started:\n") || !strings.Contains(help, "Examples:") {
		t.Error(help)
	}
}
