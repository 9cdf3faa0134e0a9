package cli

import (
	"cmp"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// examples contains one example command per line, at least one for every command.
//
//go:embed examples.txt
var examples string

// allCommands returns c and all its descendants that are not hidden.
func allCommands(c *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{c}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			all = append(all, allCommands(sub)...)
		}
	}
	return all
}

// addExamples adds each line of examples to the help text of the command that it invokes. A command group without
// examples of its own shows the first example of each of its subcommands.
func addExamples(root *cobra.Command) {
	for line := range strings.Lines(examples) {
		c := findSubcommand(root, strings.Fields(line)[1:])
		c.Example = strings.Trim(c.Example+"\n  "+line, "\n")
	}
	inheritExamples(root)
}

// inheritExamples gives each command group at or below c that has no examples those of its subcommands.
func inheritExamples(c *cobra.Command) {
	var firstLines []string
	for _, sub := range c.Commands() {
		inheritExamples(sub)
		first, _, _ := strings.Cut(sub.Example, "\n")
		firstLines = append(firstLines, first)
	}
	c.Example = cmp.Or(c.Example, strings.Join(firstLines, "\n"))
}

// findSubcommand returns the descendant of c that the leading words name. Unlike cobra's Find, it does not
// parse flags, which would slow down every invocation.
func findSubcommand(c *cobra.Command, words []string) *cobra.Command {
	for _, word := range words {
		i := slices.IndexFunc(c.Commands(), func(sub *cobra.Command) bool { return sub.Name() == word || sub.HasAlias(word) })
		if i < 0 {
			break
		}
		c = c.Commands()[i]
	}
	return c
}

func (a *app) manCommand() *cobra.Command {
	return &cobra.Command{
		Use: "man DIR", Short: "Write a man page for every command to a directory", Args: exactArgs("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return fmt.Errorf("write man pages: %w", err)
			}
			for _, c := range allCommands(cmd.Root()) {
				if err := os.WriteFile(filepath.Join(args[0], manPageName(c)+".1"), manPage(c), 0o644); err != nil {
					return fmt.Errorf("write man pages: %w", err)
				}
			}
			return nil
		},
	}
}

func manPageName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// manPage returns the help of c in the format of man(7). It has no date, so that builds are reproducible.
func manPage(c *cobra.Command) (page []byte) {
	escape := strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "~", `\(ti`, "\t", "  ", ", ", ", ", ",", `,\:`, "\n.", "\n\\&.")
	add := func(macros, text string) { page = fmt.Appendf(page, "%s%s\n", macros, escape.Replace("\n"+text)) }
	add(fmt.Sprintf(".TH %s 1 \"\" \"Bulkhead %s\"\n.nh\n.ad l\n.SH NAME", strings.ToUpper(manPageName(c)), c.Root().Version),
		manPageName(c)+" - "+c.Short)
	add(".SH SYNOPSIS", c.UseLine())
	add(".SH DESCRIPTION", cmp.Or(c.Long, c.Short+"."))
	heading := ".SH OPTIONS\n"
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		one := pflag.NewFlagSet("", pflag.ContinueOnError)
		one.AddFlag(f)
		if name, usage, ok := strings.Cut(strings.TrimSpace(one.FlagUsages()), "   "); ok {
			add(heading+".TP\n.B "+escape.Replace(name), usage)
			heading = ""
		}
	})
	heading = ".SH COMMANDS\n"
	for _, sub := range allCommands(c)[1:] {
		add(heading+".TP\n.BR "+manPageName(sub)+" (1)", sub.Short)
		heading = ""
	}
	if c.Example != "" {
		add(".SH EXAMPLES", c.Example)
	}
	add(".SH EXIT STATUS", "0 for success, 1 for failure, 2 for a usage or configuration error.")
	if c.HasParent() {
		add(".SH SEE ALSO\n.BR bulkhead (1)", "describes the global options.")
	}
	return page
}
