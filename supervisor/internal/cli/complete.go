package cli

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// completionTimeout is how long a shell waits for names from the node.
const completionTimeout = 5 * time.Second

// addCompletions lets shells complete kinds, tenants, environments and formats for the commands below root.
func (a *app) addCompletions(root *cobra.Command) {
	oneOf := func(words ...string) cobra.CompletionFunc {
		return cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)
	}
	var kinds []string
	for _, k := range manifest.Kinds() {
		kinds = append(kinds, strings.ToLower(string(k)))
	}
	root.RegisterFlagCompletionFunc("output", oneOf("table", "wide", "json", "yaml", "csv"))
	for _, c := range commands(root)[1:] {
		// Both fail, harmlessly, for a command without the flag.
		c.RegisterFlagCompletionFunc("tenant", a.completeTenant)
		c.RegisterFlagCompletionFunc("env", oneOf("prod", "test", "sandbox"))
		if strings.Contains(c.Use, " KIND") {
			c.ValidArgs = kinds
		} else if c.Parent().Name() == "tenant" && strings.Contains(c.Use, " NAME") {
			c.ValidArgsFunction = a.completeTenant
		}
	}
}

// completeTenant returns the tenants that the caller may see; none if the node does not tell.
func (a *app) completeTenant(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	var list wire.Objects
	if a.do(ctx, client.Call{Method: http.MethodGet, Path: "/objects", Query: query("kind", string(manifest.KindTenant))}, &list) == nil {
		for _, o := range list.Objects {
			names = append(names, output.Printable(o.Name))
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}
