// Package teams reads and writes teams as a table: a row for each service, with its team,
// project and owner. It is pure.
//
// Guaranteed: a row changes only what its cells say of what exists, so a table that Write wrote
// changes nothing. A new team has the limits of its tier.
package teams

import (
	"bufio"
	"encoding/csv"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Columns of the table. team is required; project is "main" where it is empty.
var columns = []string{"team", "project", "owner", "service", "budget", "cost_center", "tier", "environments"}

// synonyms are other words for columns.
var synonyms = map[string]string{"tenant": "team", "service_account": "service", "monthly_budget": "budget", "cost_centre": "cost_center", "environment": "environments", "env": "environments"}

// baselines are the requests per minute and at once of a new team, by its tier.
var baselines = map[string][2]int64{"": {600, 32}, "standard": {600, 32}, "dedicated": {3000, 128}}

// table collects the objects of the rows.
type table struct {
	objects map[manifest.Ref]manifest.Object // in force, and as the rows change them
	budgets map[string]string                // of teams, by the rows so far
	out     []documents.Document
	errs    documents.Errors
}

// Read returns the objects that the rows of a file describe, given those in force. The error is
// of type documents.Errors, unless reading failed.
func Read(name string, r io.Reader, current []manifest.Object) ([]documents.Document, error) {
	text, err := io.ReadAll(io.LimitReader(r, documents.MaxBytes))
	if err != nil {
		return nil, err
	}
	source := strings.TrimPrefix(string(text), "\ufeff")
	lines := strings.Split(source, "\n")
	rows := csv.NewReader(bufio.NewReader(strings.NewReader(source)))
	rows.TrimLeadingSpace, rows.FieldsPerRecord = true, -1
	if !strings.Contains(lines[0], ",") && strings.Contains(lines[0], ";") {
		rows.Comma = ';' // as spreadsheets write where the comma is the decimal point
	}
	t := table{objects: map[manifest.Ref]manifest.Object{}, budgets: map[string]string{}}
	for _, o := range current {
		t.objects[o.Ref] = o
	}
	var header []string
	for {
		cells, err := rows.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		line, _ := rows.FieldPos(0)
		at := documents.Row(name, lines, line)
		if err != nil {
			return nil, documents.Errors{at(manifest.Object{}).At("", "is no row of a table: "+err.Error())}
		}
		if header == nil {
			if header, t.errs = headerOf(cells, at); t.errs != nil {
				return nil, t.errs
			}
			continue
		}
		row := map[string]string{}
		for i, cell := range cells {
			if i < len(header) {
				row[header[i]] = strings.TrimSpace(cell)
			}
		}
		if strings.Join(cells, "") != "" {
			t.row(row, at)
		}
	}
	if t.errs != nil {
		return nil, t.errs
	}
	return t.out, nil
}

func headerOf(cells []string, at func(manifest.Object) documents.Document) (header []string, errs documents.Errors) {
	for _, cell := range cells {
		name := strings.ReplaceAll(strings.ToLower(strings.TrimSpace(cell)), " ", "_")
		if known := synonyms[name]; known != "" {
			name = known
		}
		if !slices.Contains(columns, name) || slices.Contains(header, name) {
			errs = append(errs, at(manifest.Object{}).At(name, "is no column, or stands twice; the columns are "+strings.Join(columns, ", ")+documents.Suggest(name, columns)))
		}
		header = append(header, name)
	}
	if !slices.Contains(header, "team") && errs == nil {
		errs = append(errs, at(manifest.Object{}).At("team", "is missing; the columns are "+strings.Join(columns, ", ")))
	}
	return header, errs
}

func (t *table) row(row map[string]string, at func(manifest.Object) documents.Document) {
	fail := func(column, why string) { t.errs = append(t.errs, at(manifest.Object{}).At(column, why)) }
	team, project := row["team"], row["project"]
	if project == "" {
		project = "main"
	}
	tenant, isNew := edit[manifest.Tenant](t, manifest.Ref{Kind: manifest.KindTenant, Name: team})
	if isNew {
		base := baselines[row["tier"]]
		tenant.Owner, tenant.CostCenter = row["owner"], team
		tenant.Limits = &manifest.Limits{RequestsPerMinute: &base[0], Concurrency: &base[1]}
	}
	set(&tenant.CostCenter, row["cost_center"])
	set(&tenant.Tier, row["tier"])
	if budget := row["budget"]; budget != "" {
		cost, err := bulkhead.ParseMoney(budget)
		if before := t.budgets[team]; err != nil || (before != "" && before != budget) {
			fail("budget", "want money a month for the whole team, such as 20.00, and the same in each of its rows")
			return
		}
		t.budgets[team] = budget
		limits, month := manifest.Limits{}, manifest.Window{}
		if tenant.Limits != nil {
			limits = *tenant.Limits
		}
		if limits.Monthly != nil {
			month = *limits.Monthly
		}
		month.Cost = &cost
		limits.Monthly = &month
		tenant.Limits = &limits
	}
	t.put(manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: team}, Spec: tenant}, at)

	home := manifest.Ref{Kind: manifest.KindProject, Tenant: bulkhead.TenantID(team), Name: project}
	p, isNew := edit[manifest.Project](t, home)
	names := strings.FieldsFunc(row["environments"], func(r rune) bool { return strings.ContainsRune(" ,;/", r) })
	if isNew && len(names) == 0 {
		names = []string{"prod", "test", "sandbox"}
	}
	environments := map[string]manifest.Environment{}
	for name, e := range p.Environments {
		environments[name] = e
	}
	for _, name := range names {
		env, err := manifest.ParseEnvironment(name)
		if err != nil {
			fail("environments", err.Error())
			return
		}
		if _, ok := environments[env]; !ok {
			minute := baselines[tenant.Tier][0]
			if env != "prod" {
				minute /= 10 // what is tried out leaves prod its share
			}
			environments[env] = manifest.Environment{Limits: &manifest.Limits{RequestsPerMinute: &minute}}
		}
	}
	p.Environments = environments
	t.put(manifest.Object{Ref: home, Spec: p}, at)

	if row["service"] == "" {
		return
	}
	ref := manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: home.Tenant, Project: project, Name: row["service"]}
	account, isNew := edit[manifest.ServiceAccount](t, ref)
	if isNew {
		account.Owner = tenant.Owner
	}
	set(&account.Owner, row["owner"])
	t.put(manifest.Object{Ref: ref, Spec: account}, at)
}

// edit returns a copy of the spec of an object, an empty one if there is none yet.
func edit[S any](t *table, ref manifest.Ref) (spec *S, isNew bool) {
	spec = new(S)
	old, ok := t.objects[ref]
	if ok {
		*spec = *any(old.Spec).(*S)
	}
	return spec, !ok
}

func set(field *string, cell string) {
	if cell != "" {
		*field = cell
	}
}

// put replaces an object. Its errors are told once, at the row that made it.
func (t *table) put(o manifest.Object, at func(manifest.Object) documents.Document) {
	o.Revision = t.objects[o.Ref].Revision
	t.objects[o.Ref] = o
	d := at(o)
	i := slices.IndexFunc(t.out, func(d documents.Document) bool { return d.Ref == o.Ref })
	if i >= 0 {
		t.out[i].Object = o
		return
	}
	for _, p := range o.Check() {
		t.errs = append(t.errs, d.At(p.Field, p.Reason))
	}
	t.out = append(t.out, d)
}

// Rows returns the table of the teams among objects, its header first.
func Rows(objects []manifest.Object) [][]string {
	rows := [][]string{columns}
	under := func(kind manifest.Kind, tenant bulkhead.TenantID, project string) (out []manifest.Object) {
		for _, o := range objects {
			if o.Kind == kind && o.Tenant == tenant && o.Project == project {
				out = append(out, o)
			}
		}
		return out
	}
	for _, team := range under(manifest.KindTenant, "", "") {
		t, budget := team.Spec.(*manifest.Tenant), ""
		if l := t.Limits; l != nil && l.Monthly != nil && l.Monthly.Cost != nil {
			budget = l.Monthly.Cost.String()
		}
		for i, p := range under(manifest.KindProject, bulkhead.TenantID(team.Name), "") {
			accounts := under(manifest.KindServiceAccount, p.Tenant, p.Name)
			if len(accounts) == 0 || (i == 0 && accounts[0].Spec.(*manifest.ServiceAccount).Owner != t.Owner) { // the first row names a new team's owner
				rows = append(rows, []string{team.Name, p.Name, t.Owner, "", budget, t.CostCenter, t.Tier, p.Spec.Summary()})
			}
			for _, a := range accounts {
				rows = append(rows, []string{team.Name, p.Name, a.Spec.(*manifest.ServiceAccount).Owner, a.Name, budget, t.CostCenter, t.Tier, p.Spec.Summary()})
			}
		}
	}
	return rows
}
