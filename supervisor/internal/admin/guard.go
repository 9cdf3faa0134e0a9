package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/danielgtaylor/huma/v2"
)

// subject says which tenants and objects a request concerns, for authorization and for
// the audit trail. before and after must not contain secrets: the trail keeps them for
// ever.
type subject struct {
	tenants  []bulkhead.TenantID // concerned tenants; none = the request concerns the platform
	platform bool                // the request concerns the platform besides the tenants
	begins   []bulkhead.TenantID // tenants that the request creates, and whose audit logs begin with it
	env      string
	owner    string         // e-mail address of the owner of a personal key, empty = it is no personal key
	object   string         // description for people, such as "Tenant acme"
	changed  []manifest.Ref // if set, a log shows instead of object which of them belong to its tenant
	before   any
	after    any
	content  bool  // the response contains a tenant's requests
	missing  error // the 404 error for a hidden object; nil = that of the tenant
	stranger bool  // the credential in the body is invalid: count the request instead of recording it
	// part returns before and after for the log of one tenant, if the request concerns
	// several tenants that must not see each other's data. nil = before and after are
	// the same for all.
	part func(bulkhead.TenantID) (before, after any)
}

// guarded registers op with authorization and auditing. For each request it calls
// about, which returns the request's subject and must change nothing. Then it asks the
// rule in package access, records the intent of a change, calls handle and records the
// outcome. A read is recorded once, before its response is sent.
//
// So an operation without a rule is not served (New fails), and a request that is
// denied or cannot be recorded is not executed.
//
// An error of about is returned to the client, unless the caller may not see the
// subject's tenants. A 404 is always returned: it must be the same for a missing object
// and a hidden one.
//
// If the outcome of a change cannot be recorded, the client still gets the response: it
// may hold a key that is shown only once. The failure is logged and counted, and the
// trail shows an intent without an outcome.
func guarded[I, O any](a *API, op huma.Operation, about func(ctx context.Context, in *I) (subject, error), handle func(context.Context, *I) (*O, error)) {
	rule, ok := a.ruled(&op)
	if !ok {
		return
	}
	huma.Register(a.huma, op, func(ctx context.Context, in *I) (*O, error) {
		d, err := a.begin(ctx, rule, op.Method != http.MethodGet)
		if err != nil {
			return nil, err
		}
		m, err := about(ctx, in)
		if err = d.admit(ctx, m, err); err != nil {
			return nil, err
		}
		out, err := handle(ctx, in)
		if err = d.finish(ctx, err); err != nil {
			return nil, err
		}
		return out, nil
	})
}

// ruled returns the rule for op in package access, and adds to op's documentation what
// follows from the rule. It returns false if there is no rule.
func (a *API) ruled(op *huma.Operation) (access.Rule, bool) {
	rule, ok := a.rules[op.OperationID]
	if !ok {
		a.unruled = append(a.unruled, op.OperationID)
		return rule, false
	}
	if rule.Public {
		a.open[op.Method+" "+op.Path] = true
		op.Security = []map[string][]string{{}}
	}
	if !rule.Unaudited {
		op.Parameters = append(op.Parameters, reasonParameter(rule.RequiresReason))
	}
	return rule, true
}

// errHidden is returned by about functions for a tenant that the caller may not see.
var errHidden = errors.New("hidden")

// denied returns a 403 error for an about function that denies a request for a reason
// that the rules of package access cannot express.
func denied(format string, args ...any) error { return &denial{fmt.Sprintf(format, args...)} }

type denial struct{ why string }

func (d *denial) Error() string { return d.why }

// noTenant returns the 404 error for a tenant that does not exist or that the caller
// may not see. Both must get the same answer.
func noTenant(id bulkhead.TenantID) error {
	return coded(http.StatusNotFound, "tenant_not_found", fmt.Sprintf("there is no tenant %.63q", string(id)))
}

// knownTenant returns a 404 error if the tenant does not exist.
func (a *API) knownTenant(id bulkhead.TenantID) error {
	if _, ok := a.cfg.Cluster.State().View().Tenant(id); !ok {
		return noTenant(id)
	}
	return nil
}

// ofTenant returns the subject of a request about one tenant, and a 404 error if the
// tenant does not exist.
func (a *API) ofTenant(id string) (subject, error) {
	t := bulkhead.TenantID(id)
	return subject{tenants: []bulkhead.TenantID{t}, object: "Tenant " + id}, a.knownTenant(t)
}

// ofPlatform returns an about function for requests that concern no tenant.
func ofPlatform[I any](object string) func(context.Context, *I) (subject, error) {
	return func(context.Context, *I) (subject, error) { return subject{object: object}, nil }
}

// admit authorizes the request and records the intent of a change. m and err are the
// results of the about function. The request must not be executed if admit returns an
// error, which is the one for the client.
func (d *decision) admit(ctx context.Context, m subject, err error) error {
	d.subject = m
	var no *denial
	switch {
	case errors.Is(err, errHidden):
		return d.refuse(ctx, d.hidden())
	case errors.As(err, &no):
		return d.refuse(ctx, coded(http.StatusForbidden, "permission_denied", no.why))
	case err != nil && len(m.tenants) > 0 && statusOf(err) != http.StatusNotFound:
		// A caller who may not do this learns nothing from the error.
		if no := d.decide(); no != nil {
			err = no
		}
		return d.refuse(ctx, err)
	case err != nil:
		return d.refuse(ctx, err)
	}
	if err := d.decide(); err != nil {
		return d.refuse(ctx, err)
	}
	d.admitted = true
	if !d.write || d.rule.Unaudited {
		return nil
	}
	return d.intend(ctx)
}

// decide returns an error unless the rule in package access or a grant allows the
// request. It also fails if a reason is required and missing.
func (d *decision) decide() error {
	p, m := d.by.principal, &d.subject
	verdict, role := d.rule.Decide(p, access.Resource{Tenants: m.tenants, Env: m.env, Owner: m.owner})
	d.role = string(role)
	if verdict != access.Allow && d.rule.Grantable {
		if id, ok := d.granted(); ok {
			verdict, d.role, d.grant = access.Allow, "grantee", id
		}
	}
	switch {
	case verdict == access.Hide:
		return d.hidden()
	case verdict != access.Allow:
		return coded(http.StatusForbidden, "permission_denied", mayNot(d.rule, p))
	case d.by.reason == "" && (d.rule.RequiresReason || d.grant != ""):
		return coded(http.StatusUnprocessableEntity, "reason_required", "say why: this wants a reason in the header "+reasonHeader)
	}
	return nil
}

// mayNot says that p may not do what the rule is for, and who may.
func mayNot(r access.Rule, p access.Principal) string {
	why := "you may not do this: " + r.Action + "; it is for " + r.AllowedRoles()
	if p.GroupsOmitted {
		why += "; " + access.GroupsOmittedHint
	}
	return why
}

func (d *decision) hidden() error {
	if d.subject.missing != nil {
		return d.subject.missing
	}
	for _, t := range d.subject.tenants {
		if !d.by.principal.CanSee(t) {
			return noTenant(t)
		}
	}
	return noTenant("")
}

// granted returns the id of a live grant that lets the caller read the subject's log.
func (d *decision) granted() (id string, ok bool) {
	m := &d.subject
	if len(m.tenants) != 1 {
		return "", false
	}
	return d.api.liveGrant(m.tenants[0], d.by.principal.Name(), m.env)
}
