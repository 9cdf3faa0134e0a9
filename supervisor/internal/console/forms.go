package console

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// The functions in this file turn the submitted form of an action into a call of the API or into manifests.

func suspendTenant(p *pageContext) (any, error) { return p.client().SuspendTenant(p.ctx(), p.Tenant) }

func resumeTenant(p *pageContext) (any, error) { return p.client().ResumeTenant(p.ctx(), p.Tenant) }

func ackAlert(p *pageContext) (any, error) {
	return nil, p.client().AckAlert(p.ctx(), p.Tenant, p.Param("id"))
}

func createKey(p *pageContext) (any, error) {
	project, account, _ := strings.Cut(p.Param("account"), "/")
	req := wire.CreateKey{
		Tenant:         bulkhead.TenantID(p.Tenant),
		Project:        project,
		ServiceAccount: account,
		Env:            p.Param("env"),
		Label:          p.Param("label"),
		Personal:       p.Param("personal") != "",
	}
	if p.Param("seconds") != "" {
		seconds, err := p.intParam("seconds")
		if err != nil {
			return nil, err
		}
		req.ExpiresAt = p.Now.Add(time.Duration(seconds) * time.Second)
	}
	return asJSON(p.client().CreateKey(p.ctx(), req))
}

func rotateKey(p *pageContext) (any, error) {
	overlap, err := p.intParam("seconds")
	if err != nil {
		return nil, err
	}
	return asJSON(p.client().RotateKey(p.ctx(), p.Param("id"), wire.RotateKey{OverlapSeconds: &overlap}))
}

func revokeKey(p *pageContext) (any, error) { return p.client().RevokeKey(p.ctx(), p.Param("id")) }

func createLogAccessGrant(p *pageContext) (any, error) {
	seconds, err := p.intParam("seconds")
	if err != nil {
		return nil, err
	}
	req := wire.CreateGrant{To: p.Param("to"), Reason: p.Param("reason"), ExpiresIn: seconds}
	if env := p.Param("env"); env != "" {
		req.Envs = []string{env}
	}
	return p.client().CreateGrant(p.ctx(), p.Tenant, req)
}

func revokeLogAccessGrant(p *pageContext) (any, error) {
	return nil, p.client().RevokeGrant(p.ctx(), p.Tenant, p.Param("id"))
}

func drainNode(p *pageContext) (any, error) {
	return p.client().DrainNode(p.ctx(), p.Param("id"), wire.Drain{})
}

func undrainNode(p *pageContext) (any, error) {
	return p.client().DrainNode(p.ctx(), p.Param("id"), wire.Drain{Off: true})
}

func verifyAuditLog(p *pageContext) (any, error) {
	var lines []any
	err := p.client().VerifyAudit(p.ctx(), wire.AuditLogQuery{Tenant: p.Tenant}, collectJSONLines(&lines))
	return lines, err
}

func runLaunchCheck(p *pageContext) (any, error) {
	project := p.Param("id")
	if p.Tenant == "" || !bulkhead.ValidName(project) {
		return nil, userError(http.StatusBadRequest, "Select a tenant and one of its projects.")
	}
	p.form.Set("reason", cmp.Or(p.Param("reason"), "launch check"))

	// The check makes several writes, which must not share the form's idempotency key.
	api := p.clientWithIdempotencyKey("")
	return asJSON(p.console.cfg.Launch(p.ctx(), api, p.Tenant+"/"+project, p.Param("model")))
}

// newTenantObjects returns a new tenant with one project and one service account. It fails if the tenant
// exists, because applying the objects would overwrite it.
func newTenantObjects(p *pageContext) ([]manifest.Object, error) {
	name := p.Param("name")
	if !bulkhead.ValidName(name) {
		return nil, userError(http.StatusUnprocessableEntity, "%.80q is not a valid tenant name; %s.", name, manifest.NameHint)
	}
	existing, err := p.client().ListObjects(p.ctx(), wire.ObjectsQuery{Kind: string(manifest.KindTenant), Name: name})
	if err != nil {
		return nil, err
	}
	if len(existing.Objects) > 0 {
		return nil, userError(http.StatusConflict, "Tenant %q already exists. Choose another name.", name)
	}
	limits, err := parseLimits(p)
	if err != nil {
		return nil, err
	}

	tenant := bulkhead.TenantID(name)
	owner, project := p.Param("owner"), p.Param("project")
	return []manifest.Object{
		{
			Ref:  manifest.Ref{Kind: manifest.KindTenant, Name: name},
			Spec: &manifest.Tenant{Owner: owner, CostCenter: p.Param("cost_center"), Limits: limits},
		},
		{
			Ref:  manifest.Ref{Kind: manifest.KindProject, Tenant: tenant, Name: project},
			Spec: &manifest.Project{Environments: map[string]manifest.Environment{"prod": {}, "test": {}}},
		},
		{
			Ref:  manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: tenant, Project: project, Name: p.Param("account")},
			Spec: &manifest.ServiceAccount{Owner: owner},
		},
	}, nil
}

// tenantWithNewLimits returns the selected tenant with the form's limits. It carries the revision that the
// form was filled from, so the API rejects it if the tenant has changed since.
func tenantWithNewLimits(p *pageContext) ([]manifest.Object, error) {
	tenant, err := p.tenantObject()
	if err != nil {
		return nil, err
	}
	limits, err := parseLimits(p)
	if err != nil {
		return nil, err
	}
	tenant.Spec.(*manifest.Tenant).Limits = limits

	tenant.Revision, err = strconv.ParseUint(cmp.Or(p.Param("revision"), "0"), 10, 64)
	if err != nil {
		return nil, userError(http.StatusUnprocessableEntity, "%.40q is not a revision.", p.Param("revision"))
	}
	return []manifest.Object{tenant}, nil
}

// parseManifestField returns the objects in the form's YAML field. It rejects credentials, because a manifest
// refers to them by file or environment variable, and those of the node are not the user's to read.
func parseManifestField(p *pageContext) ([]manifest.Object, error) {
	objects, err := documents.Objects("form", strings.NewReader(p.Param("document")))
	if err != nil {
		return nil, userError(http.StatusUnprocessableEntity, "%v", err)
	}
	if len(objects) == 0 {
		return nil, userError(http.StatusUnprocessableEntity, "The manifest is empty.")
	}

	for _, object := range objects {
		if holder, ok := object.Spec.(manifest.CredentialHolder); ok && holder.Secret() != nil {
			return nil, userError(http.StatusUnprocessableEntity,
				"%s: set credentials with “Add a provider” or bulkhead apply, not in this form.", object.Ref)
		}
	}
	return objects, nil
}

// parseLimits returns the limits in the form, or nil if all their fields are empty.
func parseLimits(p *pageContext) (*manifest.Limits, error) {
	form := limitsForm{page: p}
	limits := manifest.Limits{
		RequestsPerMinute: form.parseCount("requests_per_minute"),
		TokensPerMinute:   form.parseCount("tokens_per_minute"),
		Burst:             form.parseCount("burst"),
		Concurrency:       form.parseCount("concurrency"),
		Daily:             form.parseLimitsForPeriod("daily"),
		Monthly:           form.parseLimitsForPeriod("monthly"),
	}
	if limits == (manifest.Limits{}) {
		return nil, form.err
	}
	return &limits, form.err
}

// limitsForm parses the optional fields of a form of limits. Its methods return nil for empty fields.
type limitsForm struct {
	page *pageContext
	err  error // the error of the first invalid field
}

func (f *limitsForm) parseCount(field string) *int64 {
	if f.page.Param(field) == "" {
		return nil
	}
	count, err := f.page.intParam(field)
	f.err = cmp.Or(f.err, err)
	return &count
}

func (f *limitsForm) parseCost(field string) *bulkhead.Money {
	text := f.page.Param(field)
	if text == "" {
		return nil
	}
	cost, err := bulkhead.ParseMoney(text)
	if err != nil {
		f.err = cmp.Or(f.err, userError(http.StatusUnprocessableEntity, "%.40q is not an amount such as 25.00.", text))
	}
	return &cost
}

// parseLimitsForPeriod parses the fields PREFIX_requests, PREFIX_tokens and PREFIX_cost.
func (f *limitsForm) parseLimitsForPeriod(prefix string) *manifest.Window {
	window := manifest.Window{
		Requests: f.parseCount(prefix + "_requests"),
		Tokens:   f.parseCount(prefix + "_tokens"),
		Cost:     f.parseCost(prefix + "_cost"),
	}
	if window == (manifest.Window{}) {
		return nil
	}
	return &window
}

// intParam parses a form field as an integer, or returns a 422 error.
func (p *pageContext) intParam(name string) (int64, error) {
	n, err := strconv.ParseInt(p.Param(name), 10, 64)
	if err != nil {
		return 0, userError(http.StatusUnprocessableEntity, "%.40q is not a whole number.", p.Param(name))
	}
	return n, nil
}
