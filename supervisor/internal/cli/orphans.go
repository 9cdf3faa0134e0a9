package cli

import (
	"fmt"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// unusedResourcesGetArg is the argument with which "bulkhead get" lists unused and ownerless objects instead of objects of
// one kind.
const unusedResourcesGetArg = "orphans"

// printUnusedResources lists unused and ownerless objects or, if owner is set, the objects of that user.
func (a *app) printUnusedResources(cmd *cobra.Command, tenant, owner string, unusedDays int) error {
	if unusedDays < 0 || unusedDays > 3650 {
		return usageErrorf("--unused-days %d: expected 0 to 3650", unusedDays)
	}
	api, err := a.newClient()
	if err != nil {
		return err
	}
	list, err := api.ListOrphans(cmd.Context(), wire.OrphansQuery{Tenant: tenant, Owner: owner, UnusedDays: unusedDays})
	if err != nil {
		return err
	}

	t := output.NewTable("kind", "tenant", "project", "env", "name", "owner", "label",
		"reason", "detail", "action", "created_at", "last_used")
	for _, o := range list.Orphans {
		t.Add(o.Kind, string(o.Tenant), o.Project, o.Env, o.Name, o.Owner, o.Label, o.Reason,
			o.Explanation, o.Remedy, formatTime(o.CreatedAt), formatTime(o.LastUsed))
	}
	if a.isTableOutput() {
		if owner != "" {
			list.NotChecked = nil
		}
		if !a.showAllColumns {
			t = t.Select("kind", "tenant", "project", "detail", "action")
			t = t.Wrap("action") // Keep the commands on one line, so that they can be copied.
		}
		defer func() {
			for _, what := range list.NotChecked {
				fmt.Fprintln(a.streams.Out, "not checked: "+output.Printable(what))
			}
		}()
	}
	return a.print(t, list)
}
