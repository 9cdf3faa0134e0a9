package authz

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

// GrantScopeLogs is the scope of a grant (a time-limited permission from a tenant's owner) that allows reading
// the tenant's request log. There is no other scope.
const GrantScopeLogs = "logs"

// request holds the state of one request while it is authorized and audited.
type request struct {
	guard    *Guard
	caller   *Caller
	resource Resource
	isWrite  bool

	isAuthorized bool
	allowingRole string // the role that allowed the request
	// accessGrantID identifies the time-limited access grant that allowed the request, if none of the caller's roles did.
	accessGrantID string
	// auditLogs lists the logs that record the request. It is computed once, so that the events before and after
	// a write go to the same logs.
	auditLogs []auditLogDestination
}

// authorizeAndAuditStart authorizes the request and, for a write, records in the audit log that it is about to run. describeErr
// is the error of the operation's DescribeFunc. If authorizeAndAuditStart returns an error, the handler must not run.
func (r *request) authorizeAndAuditStart(ctx context.Context, describeErr error) error {
	if err := r.rejectionError(describeErr); err != nil {
		return r.recordRejection(ctx, err)
	}

	r.isAuthorized = true
	if r.isWrite && !r.caller.accessRule.Unaudited {
		return r.auditBeforeWrite(ctx)
	}
	return nil
}

// rejectionError returns the error with which the request is rejected, or nil if it may be executed.
func (r *request) rejectionError(describeErr error) error {
	if describeErr == nil {
		return r.authorize()
	}
	if errors.Is(describeErr, errTenantHidden) {
		return r.notFound()
	}
	if denied, ok := errors.AsType[*deniedError](describeErr); ok {
		return problem.New(http.StatusForbidden, bulkhead.CodePermissionDenied, denied.message)
	}

	// An unauthorized caller must not learn anything about a tenant from a validation error.
	if len(r.resource.Tenants) > 0 && problem.Status(describeErr) != http.StatusNotFound {
		if err := r.authorize(); err != nil {
			return err
		}
	}
	return describeErr
}

// authorize returns an error unless a role or a grant allows the request and any required reason was
// given. It stores the role or grant for the audit events.
func (r *request) authorize() error {
	rule := r.caller.accessRule
	resource := access.Resource{Tenants: r.resource.Tenants, Owner: r.resource.Owner}
	if r.resource.Env != "" && len(r.resource.Tenants) == 1 {
		resource.Class = r.guard.node.View().EnvironmentClass(r.resource.Tenants[0], r.resource.Env)
	}
	verdict, role := rule.Decide(r.caller.Principal, resource)
	r.allowingRole = string(role)

	if verdict != access.Allow && rule.Grantable {
		r.accessGrantID = r.findLogAccessGrant()
		if r.accessGrantID != "" {
			verdict = access.Allow
		}
	}

	needsReason := rule.RequiresReason || r.accessGrantID != ""
	switch {
	case verdict == access.Hide:
		return r.notFound()
	case verdict != access.Allow:
		return problem.New(http.StatusForbidden, bulkhead.CodePermissionDenied, r.caller.denialMessage())
	case needsReason && r.caller.Reason == "":
		detail := "this operation requires a reason in the header " + wire.HeaderReason
		return problem.New(http.StatusUnprocessableEntity, bulkhead.CodeReasonRequired, detail)
	}
	return nil
}

// findLogAccessGrant returns the ID of an unexpired grant that lets the caller read the request log of the
// resource's tenant, or "". A request for all environments needs a grant for all environments.
func (r *request) findLogAccessGrant() string {
	grantee := r.caller.Principal.Name()
	if grantee == "" || len(r.resource.Tenants) != 1 {
		return ""
	}

	view, now := r.guard.node.View(), time.Now()
	for _, grant := range view.Grants(r.resource.Tenants[0]) {
		coversEnv := len(grant.Envs) == 0 || slices.Contains(grant.Envs, r.resource.Env)
		if grant.Grantee == grantee && grant.Scope == GrantScopeLogs && view.IsGrantActive(&grant, now) && coversEnv {
			return grant.ID
		}
	}
	return ""
}

// notFound returns the 404 error for a resource that is hidden from the caller.
func (r *request) notFound() error {
	if r.resource.NotFound != nil {
		return r.resource.NotFound
	}
	tenant, _ := r.firstTenantHiddenFromCaller()
	return TenantNotFound(tenant)
}

// firstTenantHiddenFromCaller returns the first tenant of the resource that the caller may not see.
func (r *request) firstTenantHiddenFromCaller() (tenant bulkhead.TenantID, ok bool) {
	for _, tenant := range r.resource.Tenants {
		if !r.caller.Principal.CanSee(tenant) {
			return tenant, true
		}
	}
	return "", false
}
