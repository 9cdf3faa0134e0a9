package cli

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// orphansKind is what get prints though it is no kind of desired state.
const orphansKind = "orphans"

// orphans prints what nobody seems to need or to answer for.
func (a *app) orphans(cmd *cobra.Command, tenant, person string, unusedDays int) error {
	if unusedDays < 0 || unusedDays > 3650 {
		return usagef("--unused-days %d: want 0 to 3650", unusedDays)
	}
	q := query("tenant", tenant, "owner", person)
	q.Set("unused_days", strconv.Itoa(unusedDays))
	var list wire.Orphans
	if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/orphans", Query: q}, &list); err != nil {
		return err
	}
	t := output.NewTable("kind", "tenant", "project", "env", "name", "owner", "label", "reason", "why", "to_do", "created_at", "last_used")
	for _, o := range list.Orphans {
		t.Add(o.Kind, string(o.Tenant), o.Project, o.Env, o.Name, o.Owner, o.Label, o.Reason, o.Explanation, o.Remedy, stamp(o.CreatedAt), stamp(o.LastUsed))
	}
	if a.isTableOutput() {
		if person != "" {
			list.NotChecked = nil
		}
		if !a.wide {
			t = t.Select("kind", "tenant", "project", "why", "to_do")
			t = t.Wrap("to_do") // commands, which people copy
		}
		defer func() {
			for _, what := range list.NotChecked {
				fmt.Fprintln(a.streams.Out, "not checked: "+output.Printable(what))
			}
		}()
	}
	return a.print(t, list)
}
