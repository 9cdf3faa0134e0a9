package cli

import (
	"context"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// completionTimeout limits how long shell completion waits for the node.
const completionTimeout = 5 * time.Second

// addCompletions registers shell completion of kinds, tenants, environments and output formats.
func (a *app) addCompletions(root *cobra.Command) {
	oneOf := func(words ...string) cobra.CompletionFunc {
		return cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)
	}
	var kinds []string
	for _, k := range manifest.Kinds() {
		kinds = append(kinds, strings.ToLower(string(k)))
	}
	root.RegisterFlagCompletionFunc("output", oneOf("table", "wide", "json", "yaml", "csv"))
	flagCompletions := map[string]cobra.CompletionFunc{"tenant": a.completeTenant, "env": oneOf("prod", "test", "sandbox")}
	for _, c := range allCommands(root)[1:] {
		for flag, complete := range flagCompletions {
			if c.Flags().Lookup(flag) != nil || c.PersistentFlags().Lookup(flag) != nil {
				c.RegisterFlagCompletionFunc(flag, complete)
			}
		}
		if strings.Contains(c.Use, " KIND") {
			c.ValidArgs = kinds
		} else if c.Parent().Name() == "tenant" && strings.Contains(c.Use, " NAME") {
			c.ValidArgsFunction = a.completeTenant
		}
	}
}

// completeTenant returns the names of the tenants that the caller may see, or none on any error.
func (a *app) completeTenant(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	api, err := a.newClient()
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	list, _ := api.ListObjects(ctx, wire.ObjectsQuery{Kind: string(manifest.KindTenant)})
	for _, o := range list.Objects {
		names = append(names, output.Printable(o.Name))
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}
