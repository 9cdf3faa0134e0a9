package cli

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/teams"
	"github.com/spf13/cobra"
)

// owner are the flags that tell objects of one name apart.
type owner struct{ tenant, project string }

func (o *owner) flags(c *cobra.Command) {
	c.Flags().StringVar(&o.tenant, "tenant", "", "tenant that the object belongs to")
	c.Flags().StringVar(&o.project, "project", "", "project that the object belongs to")
}

func (a *app) getCommand() *cobra.Command {
	var of owner
	var unusedDays int
	var person string
	c := &cobra.Command{
		Use: "get KIND [NAME]", Short: "Print desired state; KIND all prints everything, teams the table that apply reads (-o csv), orphans what nobody seems to need or to answer for",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 1 || len(args) > 2 {
				return usagef("%s: want KIND [NAME]; KIND is all, teams, orphans, %s", cmd.CommandPath(), kindNames())
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 && strings.EqualFold(args[0], orphansKind) {
				return a.orphans(cmd, of.tenant, person, unusedDays)
			}
			if len(args) == 1 && strings.EqualFold(args[0], teamsKind) {
				return a.teams(cmd, of.tenant)
			}
			kind, err := parseKind(args[0])
			if err != nil {
				return err
			}
			name := strings.Join(args[1:], "")
			var list wire.Objects
			q := query("kind", string(kind), "tenant", of.tenant, "project", of.project, "name", name)
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/objects", Query: q}, &list); err != nil {
				return err
			}
			if name != "" && len(list.Objects) == 0 {
				return fmt.Errorf("there is no %s %s", kind, name)
			}
			if err := a.printObjects(list.Objects, name != "" && len(list.Objects) == 1); err != nil {
				return err
			}
			if kind == manifest.KindTenant && name != "" && (a.isTableOutput()) {
				return a.nearestLimit(cmd, name)
			}
			return nil
		},
	}
	of.flags(c)
	c.Flags().StringVar(&person, "owner", "", "with orphans: instead, what this person answers for and has to hand over")
	c.Flags().IntVar(&unusedDays, "unused-days", 90, "with orphans: what was not used for so many days is one")
	return c
}

// teamsKind is what get prints as a table that apply takes back.
const teamsKind = "teams"

func (a *app) teams(cmd *cobra.Command, tenant string) error {
	var list wire.Objects
	if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/objects", Query: query("tenant", tenant)}, &list); err != nil {
		return err
	}
	rows := teams.Rows(list.Objects)
	t := output.Table{Columns: rows[0], Rows: rows[1:]}
	return a.print(t, t.Records())
}

func (a *app) deleteCommand() *cobra.Command {
	var of owner
	c := &cobra.Command{
		Use: "delete KIND NAME", Short: "Delete one object that nothing refers to", Args: exactArgs("KIND", "NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			kind, err := parseKind(args[0])
			if err != nil {
				return err
			}
			if kind == "" {
				return usagef("delete: all is no kind")
			}
			q := query("kind", string(kind), "tenant", of.tenant, "project", of.project, "name", args[1])
			err = a.do(cmd.Context(), client.Call{Method: http.MethodDelete, Path: "/objects", Query: q}, nil)
			if err != nil && kind == manifest.KindTenant {
				err = fmt.Errorf("%w\n  to end a tenant with all that it has: bulkhead tenant delete %s --reason WHY", err, args[1])
			}
			return err
		},
	}
	of.flags(c)
	return c
}

// parseKind answers "" for all.
func parseKind(s string) (manifest.Kind, error) {
	if s == "all" {
		return "", nil
	}
	kind, ok := manifest.ParseKind(s)
	if !ok {
		return "", usagef("%q is no kind; one of all, %s", s, kindNames())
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

// query makes parameters of name-value pairs, leaving out empty values.
func query(pairs ...string) url.Values {
	q := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			q.Set(pairs[i], pairs[i+1])
		}
	}
	return q
}

func (a *app) printObjects(objects []manifest.Object, single bool) error {
	t := output.NewTable("kind", "tenant", "project", "name", "about")
	docs := make([]documents.Form, 0, len(objects))
	for _, o := range objects {
		about := ""
		if o.Spec != nil { // else of a kind that only a newer build knows
			about = o.Spec.Summary()
		}
		t.Add(string(o.Kind), string(o.Tenant), o.Project, o.Name, about)
		docs = append(docs, documents.FormOf(o))
	}
	switch {
	case a.output == output.FormatYAML:
		return documents.Write(a.streams.Out, objects)
	case single:
		return a.print(t, docs[0])
	}
	return a.print(t, docs)
}
