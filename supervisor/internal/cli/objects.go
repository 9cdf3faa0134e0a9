package cli

import (
	"cmp"
	"context"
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

func (o *objectScope) addTenantFlag(c *cobra.Command) {
	c.Flags().StringVar(&o.tenant, "tenant", "", "tenant that the object belongs to")
}

func (o *objectScope) addProjectFlag(c *cobra.Command) {
	c.Flags().StringVar(&o.project, "project", "", "project that the object belongs to")
}

func (a *app) getCommand() *cobra.Command {
	return a.newShowCommand("get KIND [NAME]", "Show one object or all objects of a kind; -o yaml prints manifests", 2)
}

func (a *app) listCommand() *cobra.Command {
	return a.newShowCommand("list KIND", "List the objects of a kind, such as tenants, providers, routes or keys", 1)
}

// newShowCommand returns get or list, which differ only in the number of arguments that they allow.
func (a *app) newShowCommand(use, short string, maxArgs int) *cobra.Command {
	var scope objectScope
	var unusedDays int
	var owner string
	kinds := "KIND is one of " + strings.Join(listableNouns(), ", ")
	c := &cobra.Command{
		Use: use, Short: short,
		Long: short + ".\n\n" + strings.Join(output.WrapText(kinds+". The singular works too.", output.TableWidth), "\n") + "\n\n" +
			"models are the models that Bulkhead hosts; bulkhead models lists all models that clients can call. orphans are unused\n" +
			"or ownerless keys and service accounts. teams is the onboarding table, which bulkhead apply accepts as CSV.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 1 || len(args) > maxArgs {
				return usageErrorf("expected %s; %s", strings.TrimPrefix(use, cmd.Name()+" "), kinds)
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
			if resource, ok := findResourceCommand(args[0]); ok {
				return resource.run(cmd, args[1:])
			}
			kind, err := parseKind(args[0])
			if err != nil {
				return usageErrorf("unknown kind %q; use one of %s", args[0], strings.Join(listableNouns(), ", "))
			}
			return a.showObjects(cmd.Context(), kind, scope, strings.Join(args[1:], ""))
		},
	}
	scope.addTenantFlag(c)
	scope.addProjectFlag(c)
	c.Flags().StringVar(&owner, "owner", "", "with orphans, list the objects that this user owns")
	c.Flags().IntVar(&unusedDays, "unused-days", 90, "with orphans, the number of days without use after which an object is listed")
	return c
}

// showObjects prints the objects of a kind, or of all kinds if kind is empty. If name is not empty, it prints only the
// objects with that name and fails if there is none.
func (a *app) showObjects(ctx context.Context, kind manifest.Kind, scope objectScope, name string) error {
	api, err := a.newClient()
	if err != nil {
		return err
	}
	list, err := api.ListObjects(ctx, wire.ObjectsQuery{Kind: string(kind), Tenant: scope.tenant, Project: scope.project, Name: name})
	if err != nil {
		return err
	}

	// Most callable models are neither a Model nor a Route, so an empty result would mislead.
	modelsHint := ""
	if kind == manifest.KindModel || kind == manifest.KindRoute {
		modelsHint = "; bulkhead models lists the models that clients can call"
	}
	if len(list.Objects) == 0 && name != "" {
		return fmt.Errorf("%s %q was not found%s", cmp.Or(string(kind), "object"), name, modelsHint)
	}
	if len(list.Objects) == 0 && modelsHint != "" {
		fmt.Fprintf(a.streams.Err, "bulkhead: no %s objects were found%s\n", kind, modelsHint)
		if a.isTableOutput() {
			return nil
		}
	}

	if err := a.printObjects(list.Objects, name != "" && len(list.Objects) == 1); err != nil {
		return err
	}
	if kind == manifest.KindTenant && name != "" && a.isTableOutput() {
		return a.printLimitClosestToExhaustion(ctx, api, name)
	}
	return nil
}

// teamsTableGetArg is the argument with which "bulkhead get" prints the onboarding table instead of objects of one kind.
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
	var flags planFlags
	c := &cobra.Command{
		Use: "delete KIND NAME", Short: "Delete an object that no other object refers to", Args: exactArgs("KIND", "NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if resource, _ := findResourceCommand(args[0]); resource.plural == "keys" {
				return usageErrorf("API keys are revoked, not deleted; use bulkhead key revoke ID")
			}
			kind, err := parseKind(args[0])
			if err != nil {
				return err
			}
			if kind == "" {
				return commandErrorf(cmd, "KIND cannot be all")
			}
			return a.deleteObject(cmd.Context(), kind, scope, args[1], flags)
		},
	}
	scope.addTenantFlag(c)
	scope.addProjectFlag(c)
	flags.add(c)
	return c
}

// deleteObject deletes an object. It prints the plan only for a dry run.
func (a *app) deleteObject(ctx context.Context, kind manifest.Kind, scope objectScope, name string, flags planFlags) error {
	api, err := a.newClient()
	if err != nil {
		return err
	}
	ref := manifest.Ref{Kind: kind, Tenant: bulkhead.TenantID(scope.tenant), Project: scope.project, Name: name}
	result, err := a.sendWithConfirmation(ctx, flags, func(options wire.PlanOptions) (wire.Applied, error) {
		return api.DeleteObject(ctx, ref, options)
	})
	if err != nil && kind == manifest.KindTenant {
		return fmt.Errorf("%w\n  to delete a tenant with all its data: bulkhead tenant delete %s --reason TEXT", err, name)
	}
	if err != nil {
		return err
	}

	if flags.dryRun {
		return a.printApplyResult(result)
	}
	a.printWarnings(result.Warnings)
	return nil
}

// printObjects prints objects. If single is set, JSON output is one object instead of a list.
func (a *app) printObjects(objects []manifest.Object, single bool) error {
	t := output.NewTable("kind", "tenant", "project", "name", "summary")
	for _, o := range objects {
		summary := ""
		if o.Spec != nil { // Spec is nil for a kind that only a newer build knows.
			summary = o.Spec.Summary()
		}
		t.Add(string(o.Kind), string(o.Tenant), o.Project, o.Name, summary)
	}
	switch {
	case a.outputFlag == output.FormatYAML:
		return documents.Write(a.streams.Out, objects)
	case single:
		return a.print(t, objects[0])
	}
	return a.print(t, append([]manifest.Object{}, objects...)) // An empty list must be [] and not null.
}
