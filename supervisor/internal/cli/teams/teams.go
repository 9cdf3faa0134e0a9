// Package teams converts between manifests and a CSV table with one row per service, so that platform
// teams can onboard tenants from a spreadsheet.
//
// Read merges each row into the existing objects and changes only the fields for which the row has a value.
// Applying the table that Rows returns therefore changes nothing. A new team gets default limits for its
// tier. The package does not call the admin API.
package teams

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// columns lists the columns of the CSV table of teams. Only team is required; project defaults to "main".
var columns = []string{"team", "project", "owner", "service", "budget", "cost_center", "tier", "environments"}

// columnAliases maps alternative column names to the names in columns.
var columnAliases = map[string]string{"tenant": "team", "service_account": "service", "monthly_budget": "budget",
	"cost_centre": "cost_center", "environment": "environments", "env": "environments"}

// defaultRPMAndConcurrencyByTier holds the requests per minute and the concurrency of a new team, by tier.
var defaultRPMAndConcurrencyByTier = map[string][2]int64{"": {600, 32}, "standard": {600, 32}, "dedicated": {3000, 128}}

// tableReader accumulates the tenants, projects and service accounts that the rows of the teams CSV describe.
type tableReader struct {
	objects       map[manifest.Ref]manifest.Object // the existing objects, as changed by the rows so far
	budgetsByTeam map[string]string                // the budget cell of each team in the rows so far
	changedDocs   []documents.Document
	errs          documents.Errors
}

// Read parses a CSV table and returns the objects that its rows describe, merged with the current objects.
// Invalid content is reported as documents.Errors, with line numbers in the file called name.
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
		rows.Comma = ';' // Spreadsheets use semicolons in locales with a decimal comma.
	}
	t := tableReader{objects: map[manifest.Ref]manifest.Object{}, budgetsByTeam: map[string]string{}}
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
			return nil, documents.Errors{at(manifest.Object{}).At("", "is not a valid CSV row: "+err.Error())}
		}
		if header == nil {
			if header, t.errs = parseHeader(cells, at); t.errs != nil {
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
			t.addRow(row, at)
		}
	}
	if t.errs != nil {
		return nil, t.errs
	}
	return t.changedDocs, nil
}

func parseHeader(cells []string, at func(manifest.Object) documents.Document) (header []string, errs documents.Errors) {
	for _, cell := range cells {
		name := strings.ReplaceAll(strings.ToLower(strings.TrimSpace(cell)), " ", "_")
		if known := columnAliases[name]; known != "" {
			name = known
		}
		if !slices.Contains(columns, name) || slices.Contains(header, name) {
			reason := "is unknown or repeated; the columns are " + strings.Join(columns, ", ") + documents.Suggest(name, columns)
			errs = append(errs, at(manifest.Object{}).At(name, reason))
		}
		header = append(header, name)
	}
	if !slices.Contains(header, "team") && errs == nil {
		errs = append(errs, at(manifest.Object{}).At("team", "is missing; the columns are "+strings.Join(columns, ", ")))
	}
	return header, errs
}

// addRow merges a CSV row into its tenant, project and service account. The function at attaches the row's line
// number to an object, for error messages.
func (t *tableReader) addRow(row map[string]string, at func(manifest.Object) documents.Document) {
	fail := func(column, why string) { t.errs = append(t.errs, at(manifest.Object{}).At(column, why)) }
	team, project := row["team"], row["project"]
	if project == "" {
		project = "main"
	}
	tenant, isNew := copySpec[manifest.Tenant](t, manifest.Ref{Kind: manifest.KindTenant, Name: team})
	if isNew {
		base := defaultRPMAndConcurrencyByTier[row["tier"]]
		tenant.Owner, tenant.CostCenter = row["owner"], team
		tenant.Limits = &manifest.Limits{RequestsPerMinute: &base[0], Concurrency: &base[1]}
	}
	setIfNotEmpty(&tenant.CostCenter, row["cost_center"])
	setIfNotEmpty(&tenant.Tier, row["tier"])
	if budget := row["budget"]; budget != "" {
		cost, err := bulkhead.ParseMoney(budget)
		if before := t.budgetsByTeam[team]; err != nil || (before != "" && before != budget) {
			fail("budget", "expected the tenant's monthly budget, such as 20.00, with the same value in all of its rows")
			return
		}
		t.budgetsByTeam[team] = budget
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
	t.putObject(manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: team}, Spec: tenant}, at)

	projectRef := manifest.Ref{Kind: manifest.KindProject, Tenant: bulkhead.TenantID(team), Name: project}
	p, isNew := copySpec[manifest.Project](t, projectRef)
	names := strings.FieldsFunc(row["environments"], func(r rune) bool { return strings.ContainsRune(" ,;/", r) })
	if isNew && len(names) == 0 {
		names = []string{"prod", "test", "sandbox"}
	}
	environments := map[string]manifest.Environment{}
	for name, e := range p.Environments {
		environments[name] = e
	}
	for _, entry := range names {
		name, class, _ := strings.Cut(entry, ":")
		environment, exists := environments[name]
		if class != "" {
			environment.Class = manifest.Class(class)
		}
		if environment.Class == "" && !manifest.Class(name).Known() {
			fail("environments", fmt.Sprintf("environment %.40q needs a class; write NAME:prod, NAME:test or NAME:sandbox", name))
			return
		}
		if !exists {
			minute := defaultRPMAndConcurrencyByTier[tenant.Tier][0]
			if environment.ClassFor(name) != manifest.ClassProd {
				minute /= 10 // Environments of the other classes get a tenth of the tier's default.
			}
			environment.Limits = &manifest.Limits{RequestsPerMinute: &minute}
		}
		environments[name] = environment
	}
	p.Environments = environments
	t.putObject(manifest.Object{Ref: projectRef, Spec: p}, at)

	if row["service"] == "" {
		return
	}
	ref := manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: projectRef.Tenant, Project: project, Name: row["service"]}
	account, isNew := copySpec[manifest.ServiceAccount](t, ref)
	if isNew {
		account.Owner = tenant.Owner
	}
	setIfNotEmpty(&account.Owner, row["owner"])
	t.putObject(manifest.Object{Ref: ref, Spec: account}, at)
}

// copySpec returns a shallow copy of an object's spec, or an empty spec if the object does not exist.
func copySpec[S any](t *tableReader, ref manifest.Ref) (spec *S, isNew bool) {
	spec = new(S)
	old, ok := t.objects[ref]
	if ok {
		*spec = *any(old.Spec).(*S)
	}
	return spec, !ok
}

func setIfNotEmpty(field *string, cell string) {
	if cell != "" {
		*field = cell
	}
}

// putObject stores a new or changed object. It validates an object only for the first row that mentions it.
func (t *tableReader) putObject(o manifest.Object, at func(manifest.Object) documents.Document) {
	o.Revision = t.objects[o.Ref].Revision
	t.objects[o.Ref] = o
	d := at(o)
	i := slices.IndexFunc(t.changedDocs, func(d documents.Document) bool { return d.Ref == o.Ref })
	if i >= 0 {
		t.changedDocs[i].Object = o
		return
	}
	for _, p := range o.Check() {
		t.errs = append(t.errs, d.At(p.Field, p.Reason))
	}
	t.changedDocs = append(t.changedDocs, d)
}

// Rows returns the table for the tenants in objects, starting with the header row.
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
			// When the table is applied, the first row determines the owner of a new team.
			if len(accounts) == 0 || (i == 0 && accounts[0].Spec.(*manifest.ServiceAccount).Owner != t.Owner) {
				rows = append(rows, []string{team.Name, p.Name, t.Owner, "", budget, t.CostCenter, t.Tier, p.Spec.Summary()})
			}
			for _, a := range accounts {
				rows = append(rows, []string{team.Name, p.Name, a.Spec.(*manifest.ServiceAccount).Owner,
					a.Name, budget, t.CostCenter, t.Tier, p.Spec.Summary()})
			}
		}
	}
	return rows
}
