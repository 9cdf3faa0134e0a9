package call

import (
	"cmp"
	"context"
	"crypto/cipher"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/idempotency"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
	"github.com/bulkhead-ai/bulkhead/worker/internal/policy"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"go.uber.org/zap"
)

// survive turns a panic before the request was admitted into an error response and a
// receipt. attempts.survive handles later panics.
func (q *request) survive(whole *bool) {
	if p := recover(); p != nil {
		q.refuse(fmt.Errorf("panic: %v\n%s", p, debug.Stack()))
		*whole = true
	}
}

// request is the state of one request. Only one goroutine uses it.
type request struct {
	h        *Caller
	ctx      context.Context // ends when the client disconnects; after enter, also when the key becomes invalid
	in       Request
	out      ResponseWriter
	header   http.Header // for Sink.WriteHeader
	broken   bool        // the response is incomplete, and out has got no error that says so
	start    time.Time
	head     control.RequestMeta
	shape    bulkhead.APIFormat
	endpoint bulkhead.Endpoint
	spec     *bulkhead.EndpointSpec

	responses bool    // answers name responses, which the provider may store
	stored    *stored // the one that the request needs; nil = none
	needs     string  // the field that names it; "" = the path does
	names     names   // of stored

	steps      []step
	current    int  // index in steps of the last attempt
	failedLate bool // the client has got status 200 before the error

	memory share
	view   *policy.View
	key    *control.Key
	body   []byte // see unload
	size   int    // of the whole body in bytes
	sum    uint64 // of the whole body, for learned
	route  policy.Route
	probes bool     // the request may be probing a target, see health
	strips []string // what the route took out of the body
	doc    scan.Summary
	line   receipt.Receipt // the receipt as far as it is known
	masks  *pii.Session    // of the values in the body; nil = nothing is looked for

	content  string              // what the log has of the texts, as policy.View.Content says
	asked    string              // for the log
	said     []byte              // for the log: the answer so far
	hashed   *hashed             // what out passes on; nil = receipts have no hashes of bodies
	details  receipt.Details     // of the receipt
	claim    *idempotency.Record // of the idempotency key; nil = none
	kept     *recorder           // of the answer, for the client's retry; nil = none
	keep     cipher.AEAD         // for an answer with masked values; set with claim
	admitted atomic.Bool         // see detach
}

// serve runs the request. It returns an error only if the books have not admitted the
// request; later errors are sent to the client and recorded by attempts.
func (q *request) serve() error {
	err := q.identify()
	q.unlabel()
	if err != nil {
		return err
	}
	leave, err := q.enter()
	if err != nil {
		return err
	}
	defer leave()
	if q.head.Retried && q.in.ContentLength == 0 && !q.endpoint.HasID() {
		return accounting.ErrNotExecuted // the gateway has only asked, because it did not keep the body
	}
	if err := q.view.CheckSender(q.key, q.in.Feature, q.in.User); err != nil {
		return err
	}
	if err := q.read(); err != nil {
		return err
	}
	if err := q.find(); err != nil {
		return err
	}
	if q.doc.Model == "" {
		return errNoModel
	}
	if err := q.view.CheckAccess(q.key, q.endpoint, q.doc.Model); err != nil {
		return err
	}
	if answered, err := q.once(); answered || err != nil {
		return err
	}
	targets, err := q.targets()
	if err != nil {
		return err
	}
	q.line.Model = cmp.Or(q.route.Name, q.doc.Model) // of names with a star clients could make up any number
	return q.run(targets)
}

// identify finds the request's key, under a policy at least as new as the one that the
// gateway used.
func (q *request) identify() error {
	now := q.h.current.View()
	q.place(now)
	if q.h.draining.Load() {
		return &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeWorkerDraining, Message: "The tenant is being restarted; try again.", RetryAfter: time.Second}
	}
	v, err := q.h.current.WaitForRevision(q.ctx, q.head.Rev)
	if err != nil {
		if gone := q.gone(); gone != nil {
			return gone
		}
		return err
	}
	q.view = v
	if v != now {
		q.place(v)
	}
	k, err := v.Authenticate(&q.head, q.start)
	if err != nil {
		return err
	}
	q.key = k
	return nil
}

// place fills in the receipt's day, key, project, environment and service account.
// Refused requests need them too, because the ledger accepts a key only together with
// its project, environment and account.
func (q *request) place(v *policy.View) {
	q.line.Day = v.Day(q.start)
	if k := v.LookupKey(&q.head); k != nil {
		q.line.Key, q.line.KeyOwner = k.ID, k.Owner
		q.line.Project, q.line.Env, q.line.Account = k.Project, k.Env, k.Account
	}
}

// unlabel masks personal data in the user and feature tags of the receipt. If the environment logs
// usage only, it removes the tags, and the client's address from the details.
func (q *request) unlabel() {
	v := q.view
	if v == nil {
		v = q.h.current.View()
	}
	if q.line.Project != "" && v.LogsUsageOnly(q.line.Project, q.line.Env) {
		q.line.User, q.line.Feature, q.details.Client = "", "", ""
	}
	q.line.Feature = v.RedactTag(q.line.Project, q.line.Env, q.line.Account, q.line.Feature)
	if q.head.User == nil || q.line.User != q.head.User.Owner {
		q.line.User = v.RedactTag(q.line.Project, q.line.Env, q.line.Account, q.line.User)
	}
}

// read reads the request body and scans it for the fields that the worker needs.
func (q *request) read() error {
	if q.endpoint.HasID() {
		q.in.ContentType = "" // some clients name the type of a body that such a request does not have
		return nil
	}
	body, err := q.receive()
	if err != nil {
		return err
	}
	q.line.RequestHash = q.bodyHash(body)
	var doc scan.Summary
	if unit := q.spec.Unit; unit == bulkhead.ClassAudioSeconds || unit == bulkhead.ClassImages && strings.HasPrefix(q.in.ContentType, "multipart/") {
		doc, err = scan.Form(body, q.in.ContentType, q.endpoint)
	} else {
		q.in.ContentType = ""
		doc, err = scan.Body(body, q.endpoint)
	}
	if err != nil {
		return err
	}
	doc.Model = cmp.Or(q.in.PathID, doc.Model)
	q.body, q.doc, q.size, q.sum = body, doc, len(body), q.h.learned.sum(body)
	q.line.Stream = doc.Stream
	return nil
}

var errNoModel = &bulkhead.Error{
	Kind: bulkhead.InvalidRequest, Code: bulkhead.CodeMissingRequiredParameter, Param: "model", Message: "The request names no model.",
}

var errBodyTooLarge = bulkhead.NewError(bulkhead.CodeRequestTooLarge, "The request body is larger than the gateway accepts.")

// refuse ends a request that was not admitted: it records a receipt and sends err to
// the client.
func (q *request) refuse(err error) {
	if q.gone() == errKeyRevoked && !accounting.IsSettled(err) {
		err = errKeyRevoked // the revocation caused err
	}
	outcome := bulkhead.RefusedPolicy
	e := bulkhead.AsError(err)
	switch {
	case errors.Is(err, errClientGone) || errors.Is(err, context.Canceled):
		outcome, e = bulkhead.Cancelled, clientGone
	case e.Kind == bulkhead.RateLimited || e.Kind == bulkhead.QuotaExhausted:
		outcome = bulkhead.RefusedLimit
	case e.Kind == bulkhead.Unauthenticated:
		outcome = bulkhead.RefusedAuth
	case e.Kind == bulkhead.UpstreamTimeout:
		outcome = bulkhead.TimedOut
	case e.Kind == bulkhead.Upstream || e.Kind == bulkhead.UpstreamRefused || e.Kind == bulkhead.Unavailable || e.Kind == bulkhead.Internal:
		outcome = bulkhead.Failed
	}
	q.line.Code, q.line.Status = string(e.Code), e.Status()
	if e == clientGone {
		q.line.Status = statusClientGone
	}
	q.line.LatencyMS = time.Since(q.start).Milliseconds()
	if q.line.Model == "" && q.view != nil { // the ledger has no models of clients' invention
		q.details.RequestedModel = q.view.RedactTag(q.line.Project, q.line.Env, q.line.Account, q.doc.Model)
	}
	if outcome == bulkhead.RefusedLimit {
		q.details.Limit = e.Message
	}
	if q.view != nil {
		q.rateHeaders()
	}
	if e != clientGone {
		q.line.ResponseHash = q.answerHash(e.Body(q.shape, q.head.Request))
	}
	if accounting.IsSettled(err) {
		// The books hold its receipt already.
	} else if err := q.h.cfg.Accountant.RecordRefusal(q.line, q.details, outcome); err != nil {
		q.h.cfg.Log.Warn("refusal not recorded", zap.String("request_id", string(q.head.Request)), zap.Error(err))
		e = accounting.ErrJournalUnavailable.WithCause(err)
	}
	if e != clientGone {
		q.writeError(e)
	}
}

// clientGone is the error in the receipt of a request whose client disconnected.
var clientGone = bulkhead.NewError(bulkhead.CodeClientDisconnected, "The client disconnected.")

func (q *request) writeError(e *bulkhead.Error) {
	if e.Kind == bulkhead.Internal {
		q.h.cfg.Log.Error("request failed", zap.String("request_id", string(q.head.Request)), zap.Error(e))
	}
	WriteError(q.out, q.header, e, q.shape, q.head.Request)
}

// WriteError sends e to out as the whole response, in the error format s. It adds the
// error's headers to header and sends them all.
func WriteError(out ResponseWriter, header http.Header, e *bulkhead.Error, s bulkhead.APIFormat, id bulkhead.RequestID) {
	body := e.Body(s, id)
	e.SetHeader(header)
	header["Content-Length"] = []string{strconv.Itoa(len(body))}
	out.WriteHeader(e.Status(), header)
	_, _ = out.Write(body) // an error means that the client has disconnected
}
