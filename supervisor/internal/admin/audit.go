package admin

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/auditlog"
	"github.com/danielgtaylor/huma/v2"
	"go.uber.org/zap"
)

// AuditStore is this node's copy of the audit trail; see trail.Store. Methods may be called
// concurrently.
type AuditStore interface {
	Search(ctx context.Context, q auditlog.Query, fn func(line []byte) error) error
	Verify(ctx context.Context, log string, fn func(auditlog.LogReport) error) error
	Export(ctx context.Context, log string, w io.Writer) error
	// Key returns the public key that verifies checkpoints and exports.
	Key() string
}

// auditPlace selects a log of the trail.
type auditPlace struct {
	Tenant string `query:"tenant" doc:"this tenant's log" maxLength:"63"`
	Log    string `query:"log" doc:"platform, or tenant/NAME; instead of tenant" maxLength:"80"`
}

type auditInput struct {
	AuditPlace
	After   uint64    `query:"after" doc:"only records with a higher seq: what is new since the last question"`
	Before  uint64    `query:"before" doc:"only records with a lower seq: the next page"`
	From    time.Time `query:"from" doc:"not before"`
	To      time.Time `query:"to" doc:"before"`
	Action  string    `query:"action" maxLength:"128"`
	Actor   string    `query:"actor" doc:"subject, e-mail address or client address" maxLength:"256"`
	Object  string    `query:"object" maxLength:"256"`
	Result  string    `query:"result" enum:"pending,done,denied,failed,unknown"`
	Request string    `query:"request" maxLength:"64"`
	Changes bool      `query:"changes" doc:"only how changes ended, no reads"`
	Limit   int       `query:"limit" doc:"at most so many, the newest; default: all" minimum:"1"`
}

// knownAction returns an error if no event can have the action: an empty list would look as if
// nobody had done it.
func (a *API) knownAction(action string) error {
	known := slices.AppendSeq(auditlog.Actions(), maps.Keys(a.rules))
	if slices.Contains(known, action) {
		return nil
	}
	return invalid("action", fmt.Sprintf("%.80q is never recorded", action)+documents.Suggest(action, known))
}

// AuditPlace is exported because huma fills only exported embedded fields.
type AuditPlace = auditPlace

type auditPlaceInput struct{ AuditPlace }

func (a *API) auditRoutes() {
	search := operation("audit", http.MethodGet, "/audit", "Who did what, newest first, one JSON object a line; the platform's log by default")
	search.Responses = a.lines("one record a line", reflect.TypeFor[audit.Record](), "AuditRecord")
	guarded(a, search, func(_ context.Context, in *auditInput) (subject, error) {
		m, err := a.ofLog(in.AuditPlace, audit.Platform)
		if err == nil && in.Action != "" {
			err = a.knownAction(in.Action)
		}
		m.after = map[string]any{"filter": in}
		return m, err
	}, a.searchAudit)

	verify := operation("verify-audit", http.MethodGet, "/audit/verify", "Hold this node's copy of the audit trail against its chain, tree and signed checkpoints; all logs by default")
	verify.Responses = a.lines("one log a line, then a line with end and ok", reflect.TypeFor[auditlog.LogReport](), "AuditLogReport")
	guarded(a, verify, func(_ context.Context, in *auditPlaceInput) (subject, error) { return a.ofLog(in.AuditPlace, "") }, a.verifyAudit)

	export := operation("export-audit", http.MethodGet, "/audit/export", "A whole log with its signed checkpoints, to be verified without a node; the platform's by default")
	export.Responses = a.lines("the bundle", nil, "")
	guarded(a, export, func(_ context.Context, in *auditPlaceInput) (subject, error) {
		return a.ofLog(in.AuditPlace, audit.Platform)
	}, a.exportAudit)

	guarded(a, operation("audit-key", http.MethodGet, "/audit/key", "The public key that verifies checkpoints and exports"),
		ofPlatform[struct{}]("key of the audit trail"),
		func(context.Context, *struct{}) (*reply[wire.AuditKey], error) {
			if a.cfg.Audit == nil {
				return nil, errNoAudit()
			}
			return answer(wire.AuditKey{Key: a.cfg.Audit.Key()}), nil
		})
}

// lines returns the OpenAPI description of a response that streams JSON lines.
func (a *API) lines(what string, line reflect.Type, name string) map[string]*huma.Response {
	media := &huma.MediaType{}
	if line != nil {
		media.Schema = a.huma.OpenAPI().Components.Schemas.Schema(line, true, name)
	}
	return map[string]*huma.Response{"200": {Description: what, Content: map[string]*huma.MediaType{"application/x-ndjson": media}}}
}

func errNoAudit() error { return huma.Error501NotImplemented("this node keeps no audit trail") }

// name returns the name of the selected log, or otherwise if none is selected.
func (p *auditPlace) name(otherwise string) (string, error) {
	switch log, ok := auditlog.LogName(p.Tenant); {
	case p.Log != "" && p.Tenant != "":
		return "", invalid("log", "and tenant are one too many")
	case p.Log != "":
		return p.Log, nil
	case p.Tenant == "":
		return otherwise, nil
	case !ok:
		return "", noTenant(bulkhead.TenantID(p.Tenant))
	default:
		return log, nil
	}
}

// ofLog returns the subject of a request about an audit log. That is the log's tenant,
// which may be erased by now, or the platform for its own log and for all logs.
func (a *API) ofLog(p auditPlace, otherwise string) (subject, error) {
	log, err := p.name(otherwise)
	switch {
	case err != nil:
		return subject{}, err
	case log == "":
		return subject{object: "all logs"}, nil
	case log == audit.Platform:
		return subject{object: "log " + log}, nil
	}
	tenant, ok := auditlog.TenantOf(log)
	if !ok {
		return subject{}, invalid("log", "is neither platform nor tenant/NAME")
	}
	m := subject{tenants: []bulkhead.TenantID{tenant}, object: "log " + log}
	if !a.hasLog(tenant) {
		return m, noTenant(tenant)
	}
	return m, nil
}

func (a *API) searchAudit(_ context.Context, in *auditInput) (*huma.StreamResponse, error) {
	log, err := in.name(audit.Platform)
	if err == nil && a.cfg.Audit == nil {
		err = errNoAudit()
	}
	if err != nil {
		return nil, err
	}
	q := auditlog.Query{
		Log: log, After: in.After, Before: in.Before, From: in.From, To: in.To, Action: in.Action, Actor: in.Actor, Object: in.Object,
		Result: audit.Result(in.Result), Request: in.Request, Changes: in.Changes, Limit: in.Limit,
	}
	return a.streamLines("search the audit trail", func(ctx context.Context, out *bufio.Writer, _ func() error) error {
		return a.cfg.Audit.Search(ctx, q, func(line []byte) error {
			out.Write(line)
			return out.WriteByte('\n')
		})
	}), nil
}

func (a *API) verifyAudit(_ context.Context, in *auditPlaceInput) (*huma.StreamResponse, error) {
	log, err := in.name("")
	if err == nil && a.cfg.Audit == nil {
		err = errNoAudit()
	}
	if err != nil {
		return nil, err
	}
	return a.streamLines("verify the audit trail", func(ctx context.Context, out *bufio.Writer, flush func() error) error {
		enc := json.NewEncoder(out)
		end := wire.AuditVerifySummary{End: true, OK: true}
		err := a.cfg.Audit.Verify(ctx, log, func(r auditlog.LogReport) error {
			end.OK, end.Logs = end.OK && r.OK, end.Logs+1
			if err := enc.Encode(r); err != nil {
				return fmt.Errorf("write report: %w", err)
			}
			return flush()
		})
		if err != nil {
			return err
		}
		return enc.Encode(end)
	}), nil
}

func (a *API) exportAudit(_ context.Context, in *auditPlaceInput) (*huma.StreamResponse, error) {
	log, err := in.name(audit.Platform)
	if err == nil && a.cfg.Audit == nil {
		err = errNoAudit()
	}
	if err != nil {
		return nil, err
	}
	if l, ok := a.cfg.Cluster.State().View().AuditLog(log); !ok || l.Size == 0 {
		return nil, coded(http.StatusNotFound, "log_not_found", "nothing was ever written to this log")
	}
	return a.streamLines("export the audit trail", func(ctx context.Context, out *bufio.Writer, _ func() error) error {
		return a.cfg.Audit.Export(ctx, log, out)
	}), nil
}

// streamLines returns a response whose body is produced by write. If write fails, it
// breaks the connection, so that the client does not take a truncated response for a
// complete one.
func (a *API) streamLines(what string, write func(ctx context.Context, out *bufio.Writer, flush func() error) error) *huma.StreamResponse {
	return &huma.StreamResponse{Body: func(answer huma.Context) {
		answer.SetHeader("Content-Type", "application/x-ndjson")
		w := answer.BodyWriter()
		out := bufio.NewWriterSize(w, 32<<10)
		flush := func() error {
			err := out.Flush()
			if f, ok := w.(http.Flusher); ok {
				f.Flush()
			}
			return err
		}
		err := write(answer.Context(), out, flush)
		if err == nil {
			err = out.Flush()
		}
		if err != nil {
			a.cfg.Log.Warn(what, zap.Error(err))
			panic(http.ErrAbortHandler)
		}
	}}
}
