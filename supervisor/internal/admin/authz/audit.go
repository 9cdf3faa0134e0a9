package authz

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
)

const (
	// auditCommitTimeout limits the time to commit one audit event.
	auditCommitTimeout = 5 * time.Second
	// maxConcurrentAuditWrites limits how many audit logs one request writes to at a time.
	maxConcurrentAuditWrites = 64
	// auditRetryAfter is the delay suggested to a client whose request could not be recorded.
	auditRetryAfter = 5 * time.Second
)

var errAuditUnavailable = problem.New(http.StatusServiceUnavailable, bulkhead.CodeAuditUnavailable,
	"nothing was done, because the audit log cannot be written; try again")

// auditLogDestination is an audit log to which a request is recorded.
type auditLogDestination struct {
	name   string
	tenant bulkhead.TenantID // tenant is the tenant ID that is written into the events for this log, if any.
}

// skipsAudit reports whether the request leaves no audit event. Reads of the node or cluster status leave one only
// if the client asks for it, and operations that need no role never do.
func (r *request) skipsAudit() bool {
	rule := r.caller.accessRule
	needsNoRole := rule.Public || rule.AnyAuthenticated
	return rule.Unaudited && (needsNoRole || !r.caller.forceAudit)
}

// auditBeforeWrite records that a write is about to be executed. If it fails, the write must not run.
func (r *request) auditBeforeWrite(ctx context.Context) error {
	err := r.recordAuditEvent(ctx, r.newEvent(audit.Intent, audit.Pending), r.resource.Before, r.resource.After)
	if err != nil {
		// The event may have been written to some of the audit logs. Follow it there with a failed outcome.
		r.auditAfterWrite(ctx, errAuditUnavailable)
		return r.reportAuditFailure(ctx, err)
	}
	return nil
}

// recordRejection records that the request was rejected with the error rejection. It returns that
// error, or another one if the rejection cannot be recorded.
func (r *request) recordRejection(ctx context.Context, rejection error) error {
	if r.resource.InvalidCredential {
		r.guard.cfg.OnAuthFailure(r.caller.address)
		return rejection
	}
	if r.skipsAudit() {
		return rejection
	}

	status := problem.Status(rejection)
	_, hasHiddenTenant := r.firstTenantHiddenFromCaller()
	deniedAsNotFound := status == http.StatusNotFound && hasHiddenTenant
	result := audit.Failed
	if status == http.StatusForbidden || deniedAsNotFound {
		result = audit.Denied
	}

	if err := r.auditReadOrRejection(ctx, result, rejection, nil); err != nil {
		return err
	}
	return rejection
}

// recordHandlerResult records the result of the handler. It returns handlerErr, or another error if a read cannot
// be recorded and its response must therefore be withheld.
func (r *request) recordHandlerResult(ctx context.Context, handlerErr error) error {
	if r.skipsAudit() {
		return handlerErr
	}
	if r.isWrite {
		r.auditAfterWrite(ctx, handlerErr)
		return handlerErr
	}

	after := r.caller.newValueForAuditEvent
	if after == nil {
		after = r.resource.After
	}
	if err := r.auditReadOrRejection(ctx, auditResult(handlerErr), handlerErr, after); err != nil {
		if r.caller.onResponseDiscarded != nil {
			r.caller.onResponseDiscarded()
		}
		return err
	}
	return handlerErr
}

// auditReadOrRejection records the only event of a read or of a rejected request, even if the client has
// disconnected. On failure it returns the error for the client, unless the operation must keep working
// without the audit log.
func (r *request) auditReadOrRejection(ctx context.Context, result audit.Result, responseErr error, after any) error {
	event := withResponseStatus(r.newEvent(audit.Single, result), responseErr)
	err := r.recordAuditEvent(context.WithoutCancel(ctx), event, nil, after)
	if err == nil {
		return nil
	}
	if r.caller.accessRule.Unaudited {
		subject := zap.String("subject", r.caller.Principal.Subject)
		r.guard.node.Log.Warn("serving "+r.caller.accessRule.Action+" without an audit record", subject, zap.Error(err))
		return nil
	}
	return r.reportAuditFailure(ctx, err)
}

// auditAfterWrite records how a write ended, even if the client has disconnected. It only logs and
// counts a failure, because the write cannot be undone.
func (r *request) auditAfterWrite(ctx context.Context, responseErr error) {
	event := withResponseStatus(r.newEvent(audit.Outcome, auditResult(responseErr)), responseErr)
	if err := r.recordAuditEvent(context.WithoutCancel(ctx), event, nil, r.caller.newValueForAuditEvent); err != nil {
		r.guard.failedOutcomeAuditCounter.Inc()
		r.guard.node.Log.Error("record the outcome of "+r.caller.accessRule.Action, zap.String("request", event.Request), zap.Error(err))
	}
}

// reportAuditFailure logs that the request could not be recorded, and returns the 503 error for the client.
func (r *request) reportAuditFailure(ctx context.Context, cause error) error {
	r.guard.node.Log.Error("record "+r.caller.accessRule.Action, zap.String("request", string(r.caller.requestID)), zap.Error(cause))

	err := errAuditUnavailable
	if diagnosis := r.guard.node.NoLeaderMessage(context.WithoutCancel(ctx)); diagnosis != "" {
		err = problem.New(http.StatusServiceUnavailable, bulkhead.CodeNoLeader, "nothing was done: "+diagnosis)
	}
	return problem.WithRetryAfter(err, auditRetryAfter)
}

// newEvent returns an event with the fields that all events of the request share.
func (r *request) newEvent(phase audit.Phase, result audit.Result) audit.Event {
	principal := r.caller.Principal
	actor := audit.Actor{
		Subject: truncate(principal.Subject),
		Name:    truncate(principal.Email),
		Method:  principal.Method,
		Issuer:  truncate(principal.Issuer),
		Role:    r.allowingRole,
	}
	if r.accessGrantID != "" {
		actor.Role = "grantee " + r.accessGrantID
	}
	if r.caller.address.IsValid() {
		actor.Address = r.caller.address.String()
	}

	return audit.Event{
		Op:      string(r.caller.requestID),
		Request: string(r.caller.requestID),
		Node:    r.guard.node.ID,
		Phase:   phase,
		Actor:   actor,
		Action:  r.caller.accessRule.Action,
		Object:  truncate(r.resource.Object),
		Reason:  truncate(r.caller.Reason),
		Result:  result,
	}
}

// withResponseStatus returns event with the HTTP status and error code of responseErr, which may be nil.
func withResponseStatus(event audit.Event, responseErr error) audit.Event {
	event.Status = problem.Status(responseErr)
	event.Code = string(problem.Code(responseErr))
	return event
}

// auditResult classifies the error of a handler.
func auditResult(err error) audit.Result {
	if err == nil {
		return audit.Done
	}
	switch problem.Status(err) {
	case http.StatusForbidden:
		return audit.Denied
	case http.StatusGatewayTimeout:
		return audit.Unknown
	default:
		return audit.Failed
	}
}

// recordAuditEvent writes event to every audit log that the request concerns. It returns the first error.
func (r *request) recordAuditEvent(ctx context.Context, event audit.Event, before, after any) error {
	if r.auditLogs == nil {
		r.auditLogs = r.selectAuditLogs()
	}

	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentAuditWrites)
	for _, log := range r.auditLogs {
		logEvent := r.eventForAuditLog(log, event, before, after)
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, auditCommitTimeout)
			defer cancel()
			return r.guard.cfg.Recorder.Record(ctx, log.name, logEvent)
		})
	}
	return group.Wait()
}

// eventForAuditLog returns event with its object and its before and after values filled in, limited to the details
// that the readers of the given audit log may see.
func (r *request) eventForAuditLog(log auditLogDestination, event audit.Event, before, after any) audit.Event {
	if r.resource.ForTenant != nil && log.name != audit.Platform && event.Phase == audit.Intent {
		before, after = r.resource.ForTenant(log.tenant)
	}
	event.Tenant = log.tenant
	event.Before = encodeAuditDetail(before)
	event.After = encodeAuditDetail(after)
	if r.resource.Changed != nil {
		event.Object = formatRefsForAuditLog(r.resource.Changed, log)
	}
	return event
}

// selectAuditLogs returns the audit logs that record the request. A request for a tenant that never
// existed goes to the platform's log, so that a made-up name cannot create a log.
func (r *request) selectAuditLogs() []auditLogDestination {
	var logs []auditLogDestination
	needsPlatformLog := r.resource.Platform || len(r.resource.Tenants) == 0
	view := r.guard.node.View()
	for _, tenant := range slices.Compact(slices.Sorted(slices.Values(r.resource.Tenants))) {
		isBeingCreated := r.isAuthorized && slices.Contains(r.resource.NewTenants, tenant)
		if isBeingCreated || HasAuditLog(view, tenant) {
			logs = append(logs, auditLogDestination{name: audit.TenantLog(tenant), tenant: tenant})
		} else {
			needsPlatformLog = true
		}
	}
	if !needsPlatformLog {
		return logs
	}

	platform := auditLogDestination{name: audit.Platform}
	if len(r.resource.Tenants) == 1 {
		platform.tenant = bulkhead.TenantID(truncate(string(r.resource.Tenants[0])))
	}
	return append(logs, platform)
}

// HasAuditLog reports whether the tenant exists, or was deleted and left an audit log.
func HasAuditLog(view *state.View, tenant bulkhead.TenantID) bool {
	if _, ok := view.Tenant(tenant); ok {
		return true
	}
	_, ok := view.AuditLog(audit.TenantLog(tenant))
	return ok
}

// OwningTenant returns the tenant to which an object belongs, or "" for an object of the platform. A
// Tenant object belongs to the tenant that it defines.
func OwningTenant(ref manifest.Ref) bulkhead.TenantID {
	if ref.Kind == manifest.KindTenant {
		return bulkhead.TenantID(ref.Name)
	}
	return ref.Tenant
}

// formatRefsForAuditLog lists the refs that the readers of log may see, as many as fit into an audit event.
func formatRefsForAuditLog(refs []manifest.Ref, log auditLogDestination) string {
	const ellipsis = ", ..."
	var text string
	for _, ref := range refs {
		if log.name != audit.Platform && OwningTenant(ref) != log.tenant {
			continue
		}
		name := ref.String()
		if len(text)+len(name)+len(ellipsis) > audit.MaxText {
			return text + ellipsis
		}
		text = strings.TrimPrefix(text+", "+name, ", ")
	}
	return text
}

// truncate returns s as valid UTF-8 of at most audit.MaxText bytes.
func truncate(s string) string {
	if len(s) <= audit.MaxText {
		return strings.ToValidUTF8(s, "?")
	}
	return strings.ToValidUTF8(s[:audit.MaxText], "")
}

// encodeAuditDetail returns value as JSON of at most audit.MaxDetail bytes. It replaces a larger value by
// its summary (see Summarizer) or, failing that, by its length and hash.
func encodeAuditDetail(value any) json.RawMessage {
	if value == nil {
		return nil
	}

	raw, err := json.Marshal(value)
	if summarizer, ok := value.(Summarizer); ok && err == nil && len(raw) > audit.MaxDetail {
		raw, err = json.Marshal(summarizer.AuditSummary())
	}
	if err != nil {
		raw, _ = json.Marshal(map[string]string{"error": truncate(err.Error())})
	}
	if len(raw) <= audit.MaxDetail {
		return raw
	}

	sum := sha256.Sum256(raw)
	raw, _ = json.Marshal(map[string]any{"cut": true, "bytes": len(raw), "sha256": hex.EncodeToString(sum[:])})
	return raw
}
