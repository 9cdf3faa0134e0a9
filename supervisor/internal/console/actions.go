package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// action is a form and what is done when it is sent.
type action struct {
	Name    string // of its path, and of the templates of its fields and its body
	Title   string
	Back    string                    // the screen that offers it, and that follows it
	Confirm string                    // field whose value must be typed again; "" = none
	Reads   bool                      // it changes nothing
	shows   string                    // template that shows the result in place of Back
	Planned bool                      // its body is desired state: the plan is shown, and applied when the first name in it is typed
	run     func(*visit) (any, error) // nil if Planned
}

// actions returns everything that the console does beside showing screens.
func actions() []action {
	return []action{
		{Name: "create-tenant", Title: "Create a tenant", Back: "tenant", Planned: true},
		{Name: "set-limits", Title: "Change limits", Back: "tenant", Planned: true},
		{Name: "edit-policy", Title: "Apply a policy", Back: "policies", Planned: true},
		{Name: "edit-route", Title: "Apply providers and routes", Back: "routes", Planned: true},
		{Name: "suspend-tenant", Title: "Suspend the tenant", Back: "tenant", Confirm: "tenant", run: call("POST /tenants/$tenant/suspend")},
		{Name: "resume-tenant", Title: "Resume the tenant", Back: "tenant", run: call("POST /tenants/$tenant/resume")},
		{Name: "ack-alert", Title: "Acknowledge the alarm", Back: "overview", run: call("POST /tenants/$tenant/alerts/$id/ack")},
		{Name: "create-key", Title: "Create a key", Back: "keys", shows: "secret", run: call("POST /keys")},
		{Name: "rotate-key", Title: "Rotate the key", Back: "keys", Confirm: "id", shows: "secret", run: call("POST /keys/$id/rotate")},
		{Name: "revoke-key", Title: "Revoke the key", Back: "keys", Confirm: "id", run: call("POST /keys/$id/revoke")},
		{Name: "create-grant", Title: "Grant access to the log", Back: "people", run: call("POST /tenants/$tenant/grants")},
		{Name: "revoke-grant", Title: "End the grant", Back: "people", run: call("DELETE /tenants/$tenant/grants/$id")},
		{Name: "drain-node", Title: "Drain the node", Back: "cluster", Confirm: "id", run: call("POST /cluster/nodes/$id/drain")},
		{Name: "undrain-node", Title: "Stop draining", Back: "cluster", run: call("POST /cluster/nodes/$id/drain")},
		{Name: "verify-audit", Title: "Verify the audit trail", Back: "audit", Reads: true, shows: "audit-verified", run: func(v *visit) (any, error) { return v.Lines("/audit/verify", "tenant", v.Tenant) }},
		{Name: "verify-statement", Title: "Verify a statement", Back: "statements", Reads: true, shows: "statement", run: (*visit).verifyPasted},
		{Name: "run-launch", Title: "Run the launch check", Back: "launch", Confirm: "id", shows: "findings", run: launch},
	}
}

func (a action) begin(v *visit) { v.Action, v.Screen = &a, screen{Title: a.Title, Under: a.Back} }

func (a action) showForm(v *visit) error {
	a.begin(v)
	return v.render(http.StatusOK, a.Name, "form")
}

// submit performs the action. If that fails, it shows the form again with what was entered.
func (a action) submit(v *visit) (err error) {
	a.begin(v)
	switch {
	case a.Planned:
		err = a.apply(v)
	case a.Confirm != "" && v.Q("confirm") != v.Q(a.Confirm):
		err = mistyped(v.Q(a.Confirm))
	default:
		err = a.perform(v)
	}
	if err == nil {
		return nil
	}
	status, why := describe(err)
	if status == http.StatusUnauthorized || status == http.StatusInternalServerError {
		return err
	}
	v.Trouble = why
	return v.render(status, a.Name, "form")
}

func (a action) perform(v *visit) (err error) {
	if v.Result, err = a.run(v); err != nil {
		return err
	}
	if a.shows != "" {
		return v.render(http.StatusOK, a.shows)
	}
	return v.redirect(v.To(a.Back))
}

func mistyped(name string) error {
	return problem(http.StatusUnprocessableEntity, "Nothing was done: type %s to confirm.", name)
}

// call returns a function that makes one call of the API. route is a method and a path, in which
// $name stands for a field of the form.
func call(route string) func(*visit) (any, error) {
	method, pattern, _ := strings.Cut(route, " ")
	return func(v *visit) (answer any, err error) {
		c := client.Call{Method: method, Path: os.Expand(pattern, func(name string) string { return url.PathEscape(v.Q(name)) })}
		if c.Path != path.Clean(c.Path) {
			return nil, problem(http.StatusBadRequest, "The form does not say what it is about.")
		}
		if v.console.bodies.Lookup(v.Action.Name) != nil {
			if c.Body, err = v.body(); err != nil {
				return nil, err
			}
		}
		c.Stream = func(r io.Reader) error { return eachLine(r, func(o object) error { answer = o; return nil }) }
		err = v.do(c, nil)
		return answer, err
	}
}

// body returns what v.Action sends for the form; see pages/bodies.tmpl.
func (v *visit) body() (json.RawMessage, error) {
	var out bytes.Buffer
	err := v.console.bodies.ExecuteTemplate(&out, v.Action.Name, v)
	return out.Bytes(), err
}

func launch(v *visit) (any, error) {
	if v.Tenant == "" || !bulkhead.ValidName(v.Q("id")) {
		return nil, problem(http.StatusBadRequest, "Name a tenant and one of its projects.")
	}
	v.form.Set("reason", cmp.Or(v.Q("reason"), "launch check"))
	api, err := v.client("")
	if err != nil {
		return nil, err
	}
	return generic(v.console.cfg.Launch(v.r.Context(), api, v.Tenant+"/"+v.Q("id"), v.Q("model")))
}

// apply shows the plan of the action's desired state or, if the form confirms it, puts that state in force.
func (a action) apply(v *visit) error {
	objects, err := a.desired(v)
	if err != nil {
		return err
	}
	name, status := objects[0].Name, http.StatusOK
	confirmed := v.Q("confirm") == name
	var plan any
	if err := v.do(client.Call{Method: http.MethodPost, Path: "/apply", Body: wire.Apply{Objects: objects, DryRun: !confirmed}}, &plan); err != nil {
		return err
	}
	if confirmed {
		if objects[0].Kind == manifest.KindTenant {
			v.Tenant = name
		}
		return v.redirect(v.To(a.Back))
	}
	if v.form.Has("confirm") {
		status, v.Trouble = describe(mistyped(name))
	}
	v.form.Del("confirm")
	v.form.Del("once")
	v.Result = object{"plan": plan, "name": name, "fields": v.form}
	return v.render(status, "plan")
}

// desired returns the objects in the action's body. It refuses credentials: a document names them
// by a file or a variable, and those of the node are not the person's.
func (a action) desired(v *visit) ([]manifest.Object, error) {
	body, err := v.body()
	if err != nil {
		return nil, err
	}
	objects, err := documents.Objects("form", bytes.NewReader(body))
	if wrong, ok := documents.AsErrors(err); ok && !v.form.Has("document") { // the person has seen no document, so its lines say nothing
		err = fmt.Errorf("%s: %s", wrong[0].Field, wrong[0].Reason)
	}
	if err != nil || len(objects) == 0 {
		return nil, problem(http.StatusUnprocessableEntity, "%v", cmp.Or(err, errors.New("the document is empty")))
	}
	for _, o := range objects {
		if s, ok := o.Spec.(manifest.CredentialHolder); ok && s.Secret() != nil {
			return nil, problem(http.StatusUnprocessableEntity, "%s: set credentials with bulkhead apply, which seals them on your own machine.", o.Ref)
		}
	}
	return objects, nil
}

// Field returns what was entered into a field of a form that is shown again, else initial.
func (v *visit) Field(name string, initial any) string {
	if v.r.Method == http.MethodPost {
		return v.Q(name)
	}
	return text(initial)
}
