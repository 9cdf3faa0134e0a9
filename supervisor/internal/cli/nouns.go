package cli

import (
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/spf13/cobra"
)

// resourceCommand names the commands that show a resource which is not a manifest kind.
type resourceCommand struct {
	plural string
	list   string // the command that lists all of them
	get    string // the command that shows one by name; empty if there is none
}

// resourceCommands returns the resources other than manifest kinds that get and list accept.
func resourceCommands() []resourceCommand {
	return []resourceCommand{
		{"keys", "key list", "key get"},
		{"alerts", "alerts", ""},
		{"grants", "grant list", ""},
		{"statements", "statement list", "statement show"},
		{"prices", "prices list", "prices show"},
		{"presets", "provider presets", "provider presets"},
		{"nodes", "cluster status", ""},
		{"gpus", "gpu list", ""},
		{"slices", "gpu slices", ""},
		{"contexts", "context list", ""},
	}
}

// findResourceCommand returns the commands for a noun in the singular or plural.
func findResourceCommand(noun string) (resourceCommand, bool) {
	noun = strings.ToLower(noun)
	for _, r := range resourceCommands() {
		if r.plural == noun || r.plural == noun+"s" {
			return r, true
		}
	}
	return resourceCommand{}, false
}

// run runs the resource's own command in place of cmd, which is get or list. names has at most one element.
func (r resourceCommand) run(cmd *cobra.Command, names []string) error {
	path := r.list
	if len(names) > 0 {
		path = r.get
	}
	if path == "" {
		return commandErrorf(cmd, "%s can only be listed; omit %q", r.plural, names[0])
	}

	target := findSubcommand(cmd.Root(), strings.Fields(path))
	target.SetContext(cmd.Context())
	var flags []string
	for _, name := range []string{"tenant", "project"} {
		if flag := cmd.Flags().Lookup(name); flag.Changed {
			flags = append(flags, "--"+name, flag.Value.String())
		}
	}
	if err := target.ParseFlags(flags); err != nil {
		return commandErrorf(target, "%w", err)
	}
	if err := target.ValidateArgs(names); err != nil {
		return err
	}
	return target.RunE(target, names)
}

// addKindCommands makes "bulkhead KIND list", "get" and "delete" work for every manifest kind, in the singular and the
// plural. A kind that has no command group of its own gets a hidden one, to keep the help short.
func (a *app) addKindCommands(root *cobra.Command) {
	for _, kind := range manifest.Kinds() {
		noun := strings.ToLower(string(kind))
		group := findSubcommand(root, []string{noun})
		if group == root {
			group = newCommandGroup(noun, "Show and delete "+string(kind)+" objects; bulkhead apply creates and changes them")
			group.Hidden = true
			root.AddCommand(group)
		}

		hyphenated := strings.ReplaceAll(kind.SnakeCase(), "_", "-")
		for _, alias := range []string{hyphenated, pluralOf(noun), pluralOf(hyphenated)} {
			if findSubcommand(root, []string{alias}) == root {
				group.Aliases = append(group.Aliases, alias)
			}
		}

		for _, c := range a.kindCommands(kind) {
			isTaken := findSubcommand(group, []string{c.Name()}) != group
			isCalledRemove := c.Name() == "delete" && findSubcommand(group, []string{"remove"}) != group
			if !isTaken && !isCalledRemove {
				group.AddCommand(c)
			}
		}
	}
}

// kindCommands returns the list, get and delete commands for one kind.
func (a *app) kindCommands(kind manifest.Kind) []*cobra.Command {
	var scope objectScope
	var deleteFlags planFlags
	show := func(cmd *cobra.Command, args []string) error {
		return a.showObjects(cmd.Context(), kind, scope, strings.Join(args, ""))
	}
	commands := []*cobra.Command{
		{Use: "list", Short: "List the " + string(kind) + " objects", Args: noArgs, RunE: show},
		{Use: "get [NAME]", Short: "Show one " + string(kind) + " object", Args: optionalArg("NAME"), RunE: show},
		{
			Use: "delete NAME", Short: "Delete one " + string(kind) + " object", Args: exactArgs("NAME"),
			SuggestFor: []string{"remove", "rm"},
			RunE: func(cmd *cobra.Command, args []string) error {
				return a.deleteObject(cmd.Context(), kind, scope, args[0], deleteFlags)
			},
		},
	}

	for _, c := range commands {
		example := "  bulkhead " + strings.ToLower(string(kind)) + " " + strings.Replace(c.Use, "[NAME]", "NAME -o yaml", 1)
		if c.Name() == "delete" {
			deleteFlags.add(c)
		}
		if kind.Scope() != manifest.PlatformScope {
			scope.addTenantFlag(c)
		}
		if kind.Scope() == manifest.TenantScope {
			example += " --tenant acme"
		}
		if kind.Scope() == manifest.ProjectScope {
			scope.addProjectFlag(c)
			example += " --tenant acme --project chat"
		}
		c.Example = example
	}
	return commands
}

// pluralOf returns the English plural of the lowercase name of a kind.
func pluralOf(noun string) string {
	if stem, ok := strings.CutSuffix(noun, "y"); ok {
		return stem + "ies"
	}
	return strings.TrimSuffix(noun, "s") + "s"
}

// parseKind parses the name of a manifest kind in any case, in the singular or plural, and with or without hyphens.
// It returns "" for "all".
func parseKind(noun string) (manifest.Kind, error) {
	if noun == "all" {
		return "", nil
	}
	joined := strings.NewReplacer("-", "", "_", "").Replace(noun)
	for _, spelling := range []string{joined, joined + "s"} {
		if kind, ok := manifest.ParseKind(spelling); ok {
			return kind, nil
		}
	}
	return "", usageErrorf("unknown kind %q; use one of all, %s", noun, kindNames())
}

func kindNames() string {
	var names []string
	for _, kind := range manifest.Kinds() {
		names = append(names, string(kind))
	}
	return strings.Join(names, ", ")
}

// listableNouns returns everything that get and list accept as KIND, in the plural.
func listableNouns() []string {
	nouns := []string{teamsTableGetArg, unusedResourcesGetArg}
	for _, kind := range manifest.Kinds() {
		nouns = append(nouns, pluralOf(strings.ToLower(string(kind))))
	}
	for _, r := range resourceCommands() {
		nouns = append(nouns, r.plural)
	}
	slices.Sort(nouns)
	return append([]string{"all"}, nouns...)
}
