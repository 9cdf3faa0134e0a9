package authz

import (
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
)

// Resource describes the tenants and objects that a request acts on. It determines who may make the
// request, and the content of its audit events.
type Resource struct {
	// Tenants lists the affected tenants. If it is empty, the request acts on the platform.
	Tenants []bulkhead.TenantID
	// Platform records the request in the platform's audit log as well as in those of Tenants.
	Platform bool
	// NewTenants lists the tenants that the request creates. The request is the first entry in their audit logs.
	NewTenants []bulkhead.TenantID
	// Env is the affected environment, if there is only one.
	Env string
	// Owner is the email address of the owner if the resource is a personal API key, which belongs to one user.
	Owner string

	// Object names the resource in audit events, as in "Tenant acme".
	Object string
	// Changed, if set, lists the changed objects and is recorded instead of Object. Each tenant's audit log
	// names only the objects of that tenant.
	Changed []manifest.Ref
	// Before and After are the resource's values before and after the change. They are recorded in the audit log as
	// JSON. They must not contain secrets, because audit logs are never deleted. A value that may be large can
	// implement Summarizer.
	Before, After any
	// ForTenant, if set, returns the parts of Before and After that one tenant's audit log may show.
	ForTenant func(bulkhead.TenantID) (before, after any)

	// NotFound is the 404 error for a caller who may not see the resource. If it is nil, the error
	// of TenantNotFound is used.
	NotFound error
	// InvalidCredential is true if the request's body held an invalid credential. The request is
	// then counted as an authentication failure instead of being recorded.
	InvalidCredential bool
}

// Summarizer is implemented by values of Resource.Before and Resource.After that have a shorter form.
type Summarizer interface {
	// AuditSummary returns the value to record if the full value does not fit into an audit event.
	AuditSummary() any
}

// errTenantHidden is returned by Caller.CheckRole for a tenant whose existence the caller may not learn.
var errTenantHidden = errors.New("tenant is hidden from the caller")

// deniedError is the error that Deny returns.
type deniedError struct{ message string }

func (e *deniedError) Error() string { return e.message }

// Deny returns an error with which a DescribeFunc denies a request for a reason that the rules of
// package access cannot express. The client gets a 403 response with the formatted message.
func Deny(format string, args ...any) error {
	return &deniedError{message: fmt.Sprintf(format, args...)}
}

// TenantNotFound returns the 404 error for a tenant that does not exist or that the caller may not
// see. The two cases must be indistinguishable.
func TenantNotFound(id bulkhead.TenantID) error {
	return problem.NotFound(bulkhead.CodeTenantNotFound, "Tenant %.63q was not found.", string(id))
}
