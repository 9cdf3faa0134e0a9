package cli

import (
	"fmt"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/teams"
	"github.com/spf13/cobra"
)

// objectScope holds the flags that distinguish objects with the same name.
type objectScope struct{ tenant, project string }

func (o *objectScope) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&o.tenant, "tenant", "", "tenant that the object belongs to")
	c.Flags().StringVar(&o.project, "project", "", "project that the object belongs to")
}

func (a *app) getCommand() *cobra.Command {
	var scope objectScope
	var unusedDays int
	var owner string
	c := &cobra.Command{
		Use: "get KIND [NAME]", Short: "Show objects of a kind, or all objects, the table of teams, or orphaned keys and accounts",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 1 || len(args) > 2 {
				return commandErrorf(cmd, "expected KIND [NAME]; KIND is all, teams, orphans, %s", kindNames())
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 && strings.EqualFold(args[0], unusedResourcesGetArg) {
				return a.printUnusedResources(cmd, scope.tenant, owner, unusedDays)
			}
			if len(args) == 1 && strings.EqualFold(args[0], teamsTableGetArg) {
				return a.printTeams(cmd, scope.tenant)
			}
			kind, err := parseKind(args[0])
			if err != nil {
				return err
			}
			name := strings.Join(args[1:], "")
			api, err := a.newClient()
			if err != nil {
				return err
			}
			list, err := api.ListObjects(cmd.Context(),
				wire.ObjectsQuery{Kind: string(kind), Tenant: scope.tenant, Project: scope.project, Name: name})
			if err != nil {
				return err
			}
			if name != "" && len(list.Objects) == 0 {
				return fmt.Errorf("there is no %s %s", kind, name)
			}
			if err := a.printObjects(list.Objects, name != "" && len(list.Objects) == 1); err != nil {
				return err
			}
			if kind == manifest.KindTenant && name != "" && a.isTableOutput() {
				return a.printLimitClosestToExhaustion(cmd.Context(), api, name)
			}
			return nil
		},
	}
	scope.addFlags(c)
	c.Flags().StringVar(&owner, "owner", "", "with orphans, list the objects that this user owns and must hand over")
	c.Flags().IntVar(&unusedDays, "unused-days", 90, "with orphans, the number of days without use after which an object is listed")
	return c
}

// teamsTableGetArg is the argument with which "bulkhead get" prints the table of teams instead of objects of one kind.
// With -o csv, the output is valid input for "bulkhead apply".
const teamsTableGetArg = "teams"

func (a *app) printTeams(cmd *cobra.Command, tenant string) error {
	api, err := a.newClient()
	if err != nil {
		return err
	}
	list, err := api.ListObjects(cmd.Context(), wire.ObjectsQuery{Tenant: tenant})
	if err != nil {
		return err
	}
	rows := teams.Rows(list.Objects)
	t := output.Table{Columns: rows[0], Rows: rows[1:]}
	return a.print(t, t.Records())
}

func (a *app) deleteCommand() *cobra.Command {
	var scope objectScope
	c := &cobra.Command{
		Use: "delete KIND NAME", Short: "Delete an object that no other object refers to", Args: exactArgs("KIND", "NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			kind, err := parseKind(args[0])
			if err != nil {
				return err
			}
			if kind == "" {
				return usageErrorf("delete: KIND cannot be all")
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			err = api.DeleteObject(cmd.Context(),
				manifest.Ref{Kind: kind, Tenant: bulkhead.TenantID(scope.tenant), Project: scope.project, Name: args[1]})
			if err != nil && kind == manifest.KindTenant {
				err = fmt.Errorf("%w\n  to delete a tenant with all its data: bulkhead tenant delete %s --reason WHY", err, args[1])
			}
			return err
		},
	}
	scope.addFlags(c)
	return c
}

// parseKind parses the name of a manifest kind. It returns "" for "all".
func parseKind(s string) (manifest.Kind, error) {
	if s == "all" {
		return "", nil
	}
	kind, ok := manifest.ParseKind(s)
	if !ok {
		return "", usageErrorf("unknown kind %q; use one of all, %s", s, kindNames())
	}
	return kind, nil
}

func kindNames() string {
	var names []string
	for _, k := range manifest.Kinds() {
		names = append(names, string(k))
	}
	return strings.Join(names, ", ")
}

// printObjects prints objects. If single is set, JSON output is one object instead of a list.
func (a *app) printObjects(objects []manifest.Object, single bool) error {
	t := output.NewTable("kind", "tenant", "project", "name", "about")
	for _, o := range objects {
		about := ""
		if o.Spec != nil { // Spec is nil for a kind that only a newer build knows.
			about = o.Spec.Summary()
		}
		t.Add(string(o.Kind), string(o.Tenant), o.Project, o.Name, about)
	}
	switch {
	case a.outputFlag == output.FormatYAML:
		return documents.Write(a.streams.Out, objects)
	case single:
		return a.print(t, objects[0])
	}
	return a.print(t, append([]manifest.Object{}, objects...)) // An empty list must be [] and not null.
}
