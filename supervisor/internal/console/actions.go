package console

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// formAction describes a form and how its submission is handled. Exactly one of run and buildObjects is set.
type formAction struct {
	// Name is the last element of the form's URL path, and the name of the template that renders the form's fields.
	Name         string
	Title        string
	Parent       string // name of the page that links to the form, and to which the user returns
	ConfirmField string // if set, the user must type the value of this field to confirm
	ReadOnly     bool   // true if it changes nothing, so that its form asks for no reason for the audit log

	// run executes the action. If resultTemplate is set, that template shows the result. Otherwise the user
	// is redirected to Parent.
	run            func(*pageContext) (any, error)
	resultTemplate string

	// buildObjects returns the manifests that the form describes. They are applied once the user has
	// confirmed a preview of the changes.
	buildObjects func(*pageContext) ([]manifest.Object, error)
}

// formActions lists all forms of the console.
var formActions = []formAction{
	{Name: "create-tenant", Title: "Create a tenant", Parent: "tenant", buildObjects: newTenantObjects},
	{Name: "set-limits", Title: "Change limits", Parent: "tenant", buildObjects: tenantWithNewLimits},
	{Name: "edit-policy", Title: "Apply a policy", Parent: "policies", buildObjects: parseManifestField},
	{Name: "edit-route", Title: "Apply providers and routes", Parent: "routes", buildObjects: parseManifestField},
	{Name: "add-provider", Title: "Add a provider", Parent: "routes", run: addProvider},
	{Name: "suspend-tenant", Title: "Suspend the tenant", Parent: "tenant", ConfirmField: "tenant", run: suspendTenant},
	{Name: "resume-tenant", Title: "Resume the tenant", Parent: "tenant", run: resumeTenant},
	{Name: "ack-alert", Title: "Acknowledge the alert", Parent: "overview", run: ackAlert},
	{Name: "create-key", Title: "Create a key", Parent: "keys", run: createKey, resultTemplate: "new-key"},
	{Name: "rotate-key", Title: "Rotate the key", Parent: "keys", ConfirmField: "id", run: rotateKey, resultTemplate: "new-key"},
	{Name: "revoke-key", Title: "Revoke the key", Parent: "keys", ConfirmField: "id", run: revokeKey},
	{Name: "create-grant", Title: "Grant access to the request log", Parent: "users", run: createLogAccessGrant},
	{Name: "revoke-grant", Title: "Revoke the grant", Parent: "users", run: revokeLogAccessGrant},
	{Name: "drain-node", Title: "Drain the node", Parent: "cluster", ConfirmField: "id", run: drainNode},
	{Name: "undrain-node", Title: "Stop draining", Parent: "cluster", run: undrainNode},
	{
		Name: "run-launch", Title: "Run the launch check", Parent: "launch", ConfirmField: "id",
		run: runLaunchCheck, resultTemplate: "findings",
	},
	{
		Name: "verify-audit", Title: "Verify the audit log", Parent: "audit", ReadOnly: true,
		run: verifyAuditLog, resultTemplate: "audit-verified",
	},
	{
		Name: "verify-statement", Title: "Verify a statement", Parent: "statements", ReadOnly: true,
		run: verifyPastedBillingStatement, resultTemplate: "statement",
	},
}

// HasPlan reports whether submitting the form first shows a preview of the changes, which the user must confirm.
func (a formAction) HasPlan() bool { return a.buildObjects != nil }

// exposeToTemplates makes the action available to the templates that p renders.
func (a formAction) exposeToTemplates(p *pageContext) {
	p.Action = &a
	p.Page = page{Title: a.Title, Parent: a.Parent}
}

// serveForm renders the action's empty form.
func (a formAction) serveForm(p *pageContext) error {
	a.exposeToTemplates(p)
	return p.render(http.StatusOK, a.Name, "form")
}

// submit executes the action. If that fails, it renders the form again with the submitted values and the error.
func (a formAction) submit(p *pageContext) error {
	a.exposeToTemplates(p)
	var err error
	if a.HasPlan() {
		err = a.previewOrApplyChanges(p)
	} else {
		err = a.execute(p)
	}
	if err == nil {
		return nil
	}

	status, message := explainError(err)
	if status == http.StatusUnauthorized || status == http.StatusInternalServerError {
		return err
	}
	p.Error = message
	return p.render(status, a.Name, "form")
}

// execute runs an action that needs no preview of its changes. If the action has a ConfirmField, the user must
// have typed that field's value.
func (a formAction) execute(p *pageContext) error {
	if a.ConfirmField != "" && p.Param("confirm") != p.Param(a.ConfirmField) {
		return notConfirmedError(p.Param(a.ConfirmField))
	}

	result, err := a.run(p)
	if err != nil {
		return err
	}
	if a.resultTemplate == "" {
		return p.redirect(p.URL(a.Parent))
	}
	p.Result = result
	return p.render(http.StatusOK, a.resultTemplate)
}

func notConfirmedError(name string) error {
	return userError(http.StatusUnprocessableEntity, "Nothing was changed: type %s to confirm.", name)
}

// previewOrApplyChanges applies the form's manifests if the form carries the hash of the previewed changes and the
// user has typed the name of the first object. Otherwise, or if the plan has changed since, it shows the current
// plan.
func (a formAction) previewOrApplyChanges(p *pageContext) error {
	objects, err := a.buildObjects(p)
	if err != nil {
		return err
	}
	name := objects[0].Name
	digest := p.Param("plan_digest")
	if digest == "" {
		return renderChangePreview(p, objects, nil)
	}
	if p.Param("confirm") != name {
		return renderChangePreview(p, objects, notConfirmedError(name))
	}

	_, err = p.client().Apply(p.ctx(), wire.Apply{Objects: objects, PlanDigest: digest})
	if problem, ok := errors.AsType[*client.Problem](err); ok && problem.Code == string(bulkhead.CodePlanChanged) {
		return renderChangePreview(p, objects, err)
	}
	if err != nil {
		return err
	}

	if objects[0].Kind == manifest.KindTenant {
		p.Tenant = name
	}
	return p.redirect(p.URL(a.Parent))
}

// changePreviewData is the data of the template "plan", which previews the changes of a form and asks for confirmation.
type changePreviewData struct {
	Plan         any // a wire.Applied as decoded JSON
	Created      []createdObject
	ConfirmName  string     // the text that the user must type to confirm
	HiddenFields url.Values // the submitted form's fields, plus the hash of the previewed changes
}

// createdObject is an object that a plan creates.
type createdObject struct {
	Name string // the kind and the name
	Spec string // in YAML
}

// describeCreatedObjects returns those of objects that plan creates, so that the user can review their settings.
func describeCreatedObjects(plan manifest.Plan, objects []manifest.Object) ([]createdObject, error) {
	var created []createdObject
	for _, object := range objects {
		if !slices.Contains(plan.Created, object.Ref) {
			continue
		}
		spec, err := documents.Marshal(object.Spec)
		if err != nil {
			return nil, fmt.Errorf("describe %s: %w", object.Ref, err)
		}
		created = append(created, createdObject{Name: object.Ref.String(), Spec: string(spec)})
	}
	return created, nil
}

// renderChangePreview shows the plan for objects with a form that confirms it. rejection, if not nil, is the reason why
// the previous confirmation was not accepted.
func renderChangePreview(p *pageContext, objects []manifest.Object, rejection error) error {
	plan, err := p.client().Apply(p.ctx(), wire.Apply{Objects: objects, DryRun: true})
	decoded, err := asJSON(plan, err)
	if err != nil {
		return err
	}

	created, err := describeCreatedObjects(plan.Plan, objects)
	if err != nil {
		return err
	}

	p.form.Del("confirm")
	p.form.Del("idempotency_key")
	p.form.Set("plan_digest", plan.PlanDigest)
	p.Result = changePreviewData{Plan: decoded, Created: created, ConfirmName: objects[0].Name, HiddenFields: p.form}

	status := http.StatusOK
	if rejection != nil {
		status, p.Error = explainError(rejection)
	}
	return p.render(status, "plan")
}
