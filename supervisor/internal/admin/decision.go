package admin

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/danielgtaylor/huma/v2"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
)

// AuditRecorder records events of the audit trail. Methods may be called concurrently.
type AuditRecorder interface {
	// Record returns nil once e is committed to the named log of the trail.
	Record(ctx context.Context, log string, e audit.Event) error
}

// Limits of recording.
const (
	recordTimeout = 5 * time.Second // per event
	recordAtOnce  = 64              // events of one request that are recorded concurrently
)

// decision is the state of one request while guarded authorizes and records it.
type decision struct {
	api      *API
	rule     access.Rule
	by       *caller
	subject  subject
	write    bool
	admitted bool
	role     string     // by which the request was allowed
	grant    string     // id of the grant by which the request was allowed
	places   []logPlace // logs that hold the intent; the outcome goes to the same ones
}

// begin returns the decision of a request. It refuses an unidentified caller: ServeHTTP has
// done so already, this is a second check.
func (a *API) begin(ctx context.Context, rule access.Rule, write bool) (*decision, error) {
	by := callerOf(ctx)
	if !rule.Public && !by.principal.IsAuthenticated() {
		a.cfg.Log.DPanic("internal error: a request of nobody reached " + rule.Action)
		return nil, coded(http.StatusUnauthorized, "unauthenticated", "want a valid token as Authorization: Bearer TOKEN")
	}
	return &decision{api: a, rule: rule, by: by, write: write}, nil
}

// silent reports whether the request leaves no event.
func (d *decision) silent() bool {
	return d.rule.Unaudited && (!d.by.record || d.rule.Public || d.rule.AnyAuthenticated)
}

// stops reports whether failed, the result of recording the request, keeps it from being answered.
// It logs a failure that does not.
func (d *decision) stops(failed error) bool {
	if failed != nil && d.rule.Unaudited {
		d.api.cfg.Log.Warn("answer "+d.rule.Action+" without a record", zap.String("subject", d.by.principal.Subject), zap.Error(failed))
	}
	return failed != nil && !d.rule.Unaudited
}

// intend records that a change is about to be made. An error means that the change must
// not be made.
func (d *decision) intend(ctx context.Context) error {
	e := d.event(audit.Intent, audit.Pending)
	if err := d.record(ctx, e, d.subject.before, d.subject.after); err != nil {
		d.conclude(ctx, audit.Failed, errTrail)
		return d.unrecorded(err)
	}
	return nil
}

// refuse records that the request failed with err before it was executed. It returns
// err, or another error if that cannot be recorded.
func (d *decision) refuse(ctx context.Context, err error) error {
	if d.subject.stranger && d.api.cfg.Refused != nil {
		d.api.cfg.Refused(d.by.address)
	}
	if d.silent() || d.subject.stranger {
		return err
	}
	result := audit.Failed
	if status := statusOf(err); status == http.StatusForbidden || status == http.StatusNotFound && d.subject.hides(d.by.principal) {
		result = audit.Denied
	}
	e := d.event(audit.Single, result)
	e.Status, e.Code = statusOf(err), codeOf(err)
	if failed := d.record(context.WithoutCancel(ctx), e, nil, nil); d.stops(failed) {
		return d.unrecorded(failed)
	}
	return err
}

// finish records how the request ended; err is the handler's error. It returns the
// error for the client: err, or another one if a read cannot be recorded.
func (d *decision) finish(ctx context.Context, err error) error {
	switch {
	case d.silent():
	case d.write:
		d.conclude(ctx, resultOf(err), err)
	default:
		e := d.event(audit.Single, resultOf(err))
		e.Status, e.Code = statusOf(err), codeOf(err)
		if failed := d.record(context.WithoutCancel(ctx), e, nil, d.shown(d.subject.after)); d.stops(failed) {
			if d.by.drop != nil {
				d.by.drop()
			}
			return d.unrecorded(failed)
		}
	}
	return err
}

// conclude records the outcome of a change, even if the client has disconnected.
func (d *decision) conclude(ctx context.Context, result audit.Result, err error) {
	e := d.event(audit.Outcome, result)
	e.Status, e.Code = statusOf(err), codeOf(err)
	if failed := d.record(context.WithoutCancel(ctx), e, nil, d.shown(nil)); failed != nil {
		d.api.lost.Inc()
		d.api.cfg.Log.Error("record the outcome of "+d.rule.Action, zap.String("request", e.Request), zap.Error(failed))
	}
}

// shown returns the value that the handler set with noteAfter, else otherwise.
func (d *decision) shown(otherwise any) any {
	if d.by.after != nil {
		return d.by.after
	}
	return otherwise
}

var errTrail = coded(http.StatusServiceUnavailable, "audit_unavailable", "the audit trail cannot be written, so nothing was done; try again")

func (d *decision) unrecorded(err error) error {
	d.api.cfg.Log.Error("record "+d.rule.Action, zap.String("request", string(d.by.request)), zap.Error(err))
	if fleet := d.api.cfg.Fleet; fleet != nil {
		if st, err := fleet.Status(context.Background()); err == nil && st.NoLeaderMessage() != "" {
			return huma.ErrorWithHeaders(coded(http.StatusServiceUnavailable, string(bulkhead.CodeNoLeader), "nothing was done: "+st.NoLeaderMessage()), http.Header{"Retry-After": {"5"}})
		}
	}
	return huma.ErrorWithHeaders(errTrail, http.Header{"Retry-After": {"5"}})
}

// event returns an event with the fields that all events of the request share.
func (d *decision) event(phase audit.Phase, result audit.Result) audit.Event {
	p := d.by.principal
	e := audit.Event{
		Op: string(d.by.request), Phase: phase, Action: d.rule.Action, Object: cut(d.subject.object),
		Reason: cut(d.by.reason), Result: result, Request: string(d.by.request), Node: d.api.cfg.Node,
		Actor: audit.Actor{Subject: cut(p.Subject), Name: cut(p.Email), Method: p.Method, Issuer: cut(p.Issuer), Role: d.role},
	}
	if d.grant != "" {
		e.Actor.Role = "grantee " + d.grant
	}
	if d.by.address.IsValid() {
		e.Actor.Address = d.by.address.String()
	}
	return e
}

// record writes e to the logs of all tenants that the subject names, and to the
// platform's log if the subject concerns the platform. It returns the first error.
func (d *decision) record(ctx context.Context, e audit.Event, before, after any) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(recordAtOnce)
	if d.places == nil {
		d.places = d.logs()
	}
	for _, log := range d.places {
		one, b, a := e, before, after
		one.Tenant = log.tenant
		if d.subject.part != nil && log.name != audit.Platform && e.Phase == audit.Intent {
			b, a = d.subject.part(log.tenant)
		}
		one.Before, one.After = detail(b), detail(a)
		if d.subject.changed != nil {
			one.Object = namesOf(d.subject.changed, log)
		}
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, recordTimeout)
			defer cancel()
			return d.api.cfg.Trail.Record(ctx, log.name, one)
		})
	}
	return g.Wait()
}

type logPlace struct {
	name   string
	tenant bulkhead.TenantID
}

// namesOf lists the objects that a log may show, as many as fit into an event.
func namesOf(refs []manifest.Ref, in logPlace) string {
	var text string
	for _, ref := range refs {
		if in.name != audit.Platform && tenantOf(ref) != in.tenant {
			continue
		}
		if len(text)+len(ref.String()) > audit.MaxText-len(", ...") {
			return text + ", ..."
		}
		text = strings.TrimPrefix(text+", "+ref.String(), ", ")
	}
	return text
}

// logs returns the audit logs that record the request. Requests about a tenant that
// never existed are recorded in the platform's log: a made-up name must not create one.
func (d *decision) logs() []logPlace {
	var out []logPlace
	platform := d.subject.platform
	for _, t := range slices.Compact(slices.Sorted(slices.Values(d.subject.tenants))) {
		switch {
		case d.api.hasLog(t) || d.admitted && slices.Contains(d.subject.begins, t):
			out = append(out, logPlace{audit.TenantLog(t), t})
		default:
			platform = true
		}
	}
	if !platform && len(out) > 0 {
		return out
	}
	p := logPlace{name: audit.Platform}
	if ts := d.subject.tenants; len(ts) == 1 {
		p.tenant = bulkhead.TenantID(cut(string(ts[0])))
	}
	return append(out, p)
}

// hides reports whether the subject names a tenant that p may not see.
func (m *subject) hides(p access.Principal) bool {
	return slices.ContainsFunc(m.tenants, func(t bulkhead.TenantID) bool { return !p.CanSee(t) })
}

func resultOf(err error) audit.Result {
	switch status := statusOf(err); {
	case err == nil:
		return audit.Done
	case status == http.StatusForbidden:
		return audit.Denied
	case status == http.StatusGatewayTimeout:
		return audit.Unknown
	}
	return audit.Failed
}

func statusOf(err error) int {
	var s huma.StatusError
	switch {
	case err == nil:
		return http.StatusOK
	case errors.As(err, &s):
		return s.GetStatus()
	}
	return http.StatusInternalServerError
}

// cut returns s as valid UTF-8 of at most audit.MaxText bytes.
func cut(s string) string {
	if len(s) <= audit.MaxText {
		return strings.ToValidUTF8(s, "?")
	}
	return strings.ToValidUTF8(s[:audit.MaxText], "")
}

// brief is implemented by event details that have a shorter form.
type brief interface{ brief() any }

// detail returns v as JSON for an event. If that is longer than audit.MaxDetail, it
// returns v's shorter form (see brief), or else only length and hash.
func detail(v any) json.RawMessage {
	if v == nil {
		return nil
	}
	raw, err := json.Marshal(v)
	if short, ok := v.(brief); ok && err == nil && len(raw) > audit.MaxDetail {
		raw, err = json.Marshal(short.brief())
	}
	if err != nil {
		raw, _ = json.Marshal(map[string]string{"error": cut(err.Error())})
	}
	if len(raw) <= audit.MaxDetail {
		return raw
	}
	sum := sha256.Sum256(raw)
	raw, _ = json.Marshal(map[string]any{"cut": true, "bytes": len(raw), "sha256": hex.EncodeToString(sum[:])})
	return raw
}

// hasLog reports whether the tenant exists or has an audit log from an earlier time.
func (a *API) hasLog(t bulkhead.TenantID) bool {
	v := a.cfg.Cluster.State().View()
	if _, ok := v.Tenant(t); ok {
		return true
	}
	_, ok := v.AuditLog(audit.TenantLog(t))
	return ok
}
