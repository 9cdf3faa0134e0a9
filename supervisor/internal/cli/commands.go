package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// helpSection is a heading of bulkhead --help with the top-level commands below it.
type helpSection struct {
	title    string
	commands []*cobra.Command
}

// helpSections returns all visible top-level commands, grouped as bulkhead --help and the CLI reference list them.
func (a *app) helpSections() []helpSection {
	section := func(title string, commands ...*cobra.Command) helpSection { return helpSection{title, commands} }
	return []helpSection{
		section("Getting started",
			suggestedFor(a.devCommand(), "init", "setup", "start", "run", "up", "demo"),
			suggestedFor(a.statusCommand(), "health", "info"),
			suggestedFor(a.consoleCommand(), "ui", "dashboard"),
		),
		section("Providers and models",
			a.providerCommand(),
			a.modelsCommand(),
			a.pricesCommand(),
			a.gpuCommand(),
			a.weightsCommand(),
			a.pluginCommand(),
			a.systemInstructionsCommand(),
		),
		section("Tenants and API keys",
			suggestedFor(a.tenantCommand(), "team", "teams"),
			a.keyCommand(),
			suggestedFor(a.limitsCommand(), "budget", "budgets", "quota"),
		),
		section("Manifests",
			suggestedFor(a.applyCommand(), "edit", "update"),
			suggestedFor(a.getCommand(), "describe"),
			suggestedFor(a.listCommand(), "ls"),
			a.deleteCommand(),
			a.explainManifestFieldsCommand(),
			a.schemaCommand(),
			a.importCommand(),
		),
		section("Monitoring",
			a.topCommand(),
			a.overviewCommand(),
			a.logsCommand(),
			a.alertsCommand(),
		),
		section("Usage and billing",
			suggestedFor(a.usageCommand(), "cost", "spend", "billing"),
			a.statementCommand(),
			a.receiptCommand(),
			a.reconcileInvoicesCommand(),
		),
		section("Access and audit",
			a.loginCommand(),
			a.logoutCommand(),
			a.whoamiCommand(),
			a.contextCommand(),
			a.logAccessGrantCommand(),
			a.auditCommand(),
		),
		section("Nodes and clusters",
			suggestedFor(a.serverCommand(), "start", "run"),
			suggestedFor(a.configCommand(), "tls"),
			a.clusterCommand(),
			a.healthCommand(),
			a.doctorCommand(),
			a.upgradeCommand(),
		),
		section(otherCommandsTitle,
			a.versionCommand(),
			a.manCommand(),
		),
	}
}

// otherCommandsTitle is the title of the section that also lists cobra's help and completion commands.
const otherCommandsTitle = "Other commands"

// addCommands adds all commands to root.
func (a *app) addCommands(root *cobra.Command) {
	root.AddCommand(a.workerSpawnerCommand())
	for _, section := range a.helpSections() {
		root.AddGroup(&cobra.Group{ID: section.title, Title: section.title + ":"})
		for _, c := range section.commands {
			c.GroupID = section.title
			root.AddCommand(c)
		}
	}
	a.addKindCommands(root)
	root.SetHelpCommandGroupID(otherCommandsTitle)

	// Cobra's completion command exits with 0 for an unknown shell, so replace it with a parent command that reports
	// a usage error.
	root.InitDefaultCompletionCmd()
	if generated, _, err := root.Find([]string{"completion"}); err == nil {
		root.RemoveCommand(generated)
		completion := newCommandGroup(generated.Use, "Print a shell completion script", generated.Commands()...)
		completion.GroupID = otherCommandsTitle
		root.AddCommand(completion)
	}
}

// newCommandGroup returns a command that only contains subcommands. Running it without one is a usage error.
func newCommandGroup(use, short string, commands ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var names []string
			for _, c := range cmd.Commands() {
				names = append(names, c.Name())
			}
			return commandErrorf(cmd, "a subcommand is required: %s", strings.Join(names, ", "))
		},
	}
	c.AddCommand(commands...)
	return c
}
