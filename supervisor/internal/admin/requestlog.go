package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"github.com/danielgtaylor/huma/v2"
)

// Settings for following request logs.
const (
	logFollowPollInterval = time.Second // time between two polls
	defaultTailLines      = 10          // default number of existing lines to send first

	// maxLogPollsWithoutNewUsage is the number of polls without new usage of a tenant after which its worker is no longer
	// queried, so that the idle worker can be stopped.
	maxLogPollsWithoutNewUsage = 2
	// logFollowPollOverlap is how far before the previous poll the next poll starts to search for new records. The
	// overlap is needed because the clocks of nodes differ.
	logFollowPollOverlap = time.Minute
)

// Lengths of a request ID and of its shortest accepted prefix, including "req_".
const (
	requestIDLength          = 36
	minRequestIDPrefixLength = 8
)

// requestLogHandlers serves the operations that read request logs from the tenants' workers.
type requestLogHandlers struct {
	*handlerBase
	workers     Workers
	flushLedger func()
}

func (h *requestLogHandlers) register(api *API) {
	logs := get("logs", "/logs")
	registerOperation(api, logs.withJSONLines("One request per line.", schemaOf[wire.LogLine](api)), h.authzResourceForLogs, h.streamLogs)

	registerOperation(api, get("list-requests", "/requests"), authzResourceForRequestList, h.listRequests)
	follow := get("follow-requests", "/requests/follow")
	registerOperation(api, follow.withJSONLines("One request per line.", schemaOf[wire.RequestLine](api)),
		authzResourceForRequestList, h.followRequests)

	registerOperation(api, get("latency", "/latency"), h.authzResourceFuncForList("latency"), h.reportLatency)
}

// logFilterParams returns the filters of query as parameters for a worker's query socket.
func logFilterParams(query *wire.LogsQuery) url.Values {
	params := url.Values{}
	for name, value := range map[string]string{
		"request": query.Request,
		"project": query.Project,
		"env":     query.Env,
		"account": query.Account,
		"key":     query.Key,
		"model":   query.Model,
		"user":    query.User,
		"outcome": query.Outcome,
		"grep":    query.Grep,
	} {
		if value != "" {
			params.Set(name, value)
		}
	}

	if query.Failed {
		params.Set("failed", "true")
	}
	if query.Content {
		params.Set("content", "true")
	}
	if !query.From.IsZero() {
		params.Set("from", query.From.Format(time.RFC3339Nano))
	}
	if !query.To.IsZero() {
		params.Set("to", query.To.Format(time.RFC3339Nano))
	}
	if query.Limit != 0 {
		params.Set("limit", strconv.Itoa(query.Limit))
	}
	if query.Before != 0 {
		params.Set("before", strconv.FormatUint(query.Before, 10))
	}
	return params
}

// finalAttemptLogQueryParams returns the filters of query as parameters for a worker. A request can have one record per
// upstream attempt; the parameters select only the last.
func finalAttemptLogQueryParams(query *wire.LogsQuery) url.Values {
	params := logFilterParams(query)
	params.Set("final", "true")
	return params
}

// setStartTimeFromLastPoll adds a start time to params, so that the worker skips the records that the previous
// poll, at polledAt, has already covered. Otherwise a filter that matches nothing would scan the whole log in
// every poll.
func setStartTimeFromLastPoll(params url.Values, polledAt time.Time) {
	params.Set("settled", polledAt.Add(-logFollowPollOverlap).Format(time.RFC3339Nano))
}

// authzResourceForLogs validates a log query and adds its filters to the audit event, so that auditors can tell
// which records were read.
func (h *requestLogHandlers) authzResourceForLogs(_ context.Context, query *wire.LogsQuery) (authz.Resource, error) {
	filter := map[string]string{}
	for name, values := range logFilterParams(query) {
		filter[name] = values[0]
	}
	if query.Grep != "" {
		filter["grep"] = "(not recorded)" // Search terms are tenant content, and the audit log outlives the tenant.
	}

	resource, err := h.authzResourceForTenant(query.Tenant)
	resource.Env = query.Env
	resource.Object = "log of " + query.Tenant
	resource.After = map[string]any{"filter": filter}
	return resource, cmp.Or(err, checkRequestIDPrefix(query.Request), checkSearchTerms(query.Grep))
}

// checkRequestIDPrefix returns an error unless prefix is empty or the start of a request ID.
func checkRequestIDPrefix(prefix string) error {
	if prefix == "" {
		return nil
	}
	if len(prefix) >= minRequestIDPrefixLength && len(prefix) <= requestIDLength {
		if _, err := bulkhead.ParseRequestID(padRequestID(prefix)); err == nil {
			return nil
		}
	}
	return problem.New(http.StatusBadRequest, bulkhead.CodeInvalidRequestID,
		"request must be req_ and 4 to 32 hexadecimal digits, as in the response header x-request-id")
}

// padRequestID returns the lowest request ID with the given prefix, which must not be longer than an ID.
func padRequestID(prefix string) string {
	return prefix + strings.Repeat("0", requestIDLength-len(prefix))
}

// checkSearchTerms rejects a search without letters and digits, which is probably a regular expression.
func checkSearchTerms(terms string) error {
	isWordRune := func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
	if terms != "" && !strings.ContainsFunc(terms, isWordRune) {
		return problem.New(http.StatusBadRequest, bulkhead.CodeInvalidRequest, "grep takes whole words, not a regular expression")
	}
	return nil
}

// streamLogs streams a tenant's request log. It queries the worker before responding, also when following,
// so that an unavailable worker is reported as a problem document.
func (h *requestLogHandlers) streamLogs(ctx context.Context, query *wire.LogsQuery) (*huma.StreamResponse, error) {
	tenant := bulkhead.TenantID(query.Tenant)
	body, err := queryWorker(ctx, h.workers, tenant, "logs", finalAttemptLogQueryParams(query), nil)
	if err != nil {
		return nil, h.toHTTPError("query log", err)
	}
	authz.CallerFrom(ctx).OnDiscard(func() { body.Close() })

	return h.streamLines("stream the log of "+query.Tenant, func(ctx context.Context, out lineWriter) error {
		if query.Follow {
			body.Close()
			return h.followLogs(ctx, out, query)
		}

		defer body.Close()
		encoder := newLogEncoder(out)
		return forEachLastAttemptRecord(body, tenant, query.Env, func(record *receipt.Record) error {
			return encoder.Encode(wire.NewLogLine(record))
		})
	}), nil
}

// newLogEncoder returns an encoder that leaves the HTML characters in prompts and responses readable.
func newLogEncoder(out lineWriter) *json.Encoder {
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	return encoder
}

// followLogs sends the most recent lines of a request log, oldest first, and then each new line until ctx
// ends. It fails as soon as the caller may no longer read the log.
func (h *requestLogHandlers) followLogs(ctx context.Context, out lineWriter, query *wire.LogsQuery) error {
	params := finalAttemptLogQueryParams(query)
	if query.Limit == 0 {
		params.Set("limit", strconv.Itoa(defaultTailLines))
	}
	encoder := newLogEncoder(out)
	cursors := lastSeenUsageSeqByTenant{}
	lastSent := new(receipt.Record)

	for idlePolls := 0; ; idlePolls++ {
		if err := h.reauthorizeLogs(ctx, query); err != nil {
			return errors.Join(err, out.flushToClient())
		}
		if cursors.advance(h.stateSnapshot(), bulkhead.TenantID(query.Tenant)) {
			idlePolls = 0
		}

		var pollErr error
		if idlePolls < maxLogPollsWithoutNewUsage {
			polledAt := time.Now()
			lastSent, pollErr = h.sendNewLines(ctx, encoder, query, params, lastSent)
			params.Del("limit")
			setStartTimeFromLastPoll(params, polledAt)
		}
		if err := errors.Join(pollErr, out.flushToClient()); err != nil {
			return err
		}
		if !sleep(ctx, logFollowPollInterval) {
			return nil
		}
	}
}

// reauthorizeLogs returns an error unless the tenant still exists and the caller may still read its log.
func (h *requestLogHandlers) reauthorizeLogs(ctx context.Context, query *wire.LogsQuery) error {
	resource, err := h.authzResourceForLogs(ctx, query)
	if err != nil {
		return err
	}
	return authz.CallerFrom(ctx).Reauthorize(ctx, resource)
}

// sendNewLines encodes the records that match params and are newer than lastSent, oldest first. It returns
// the newest record that has been sent.
func (h *requestLogHandlers) sendNewLines(
	ctx context.Context, encoder *json.Encoder, query *wire.LogsQuery, params url.Values, lastSent *receipt.Record,
) (*receipt.Record, error) {
	tenant := bulkhead.TenantID(query.Tenant)
	body, err := queryWorker(ctx, h.workers, tenant, "logs", params, nil)
	if err != nil {
		return lastSent, err
	}

	var newestFirst []*receipt.Record
	err = forEachLastAttemptRecord(http.MaxBytesReader(nil, body, maxWorkerBufferedBytes), tenant, query.Env,
		func(record *receipt.Record) error {
			isNew := cmp.Or(cmp.Compare(record.Epoch, lastSent.Epoch), cmp.Compare(record.Seq, lastSent.Seq)) > 0
			if !isNew {
				return errStopReading
			}
			newestFirst = append(newestFirst, record)
			return nil
		})
	// Close the response, which lets the tenant's idle worker process be stopped, before writing to a client that
	// may be slow.
	body.Close()

	for _, record := range slices.Backward(newestFirst) {
		err = errors.Join(err, encoder.Encode(wire.NewLogLine(record)))
		lastSent = record
	}
	return lastSent, err
}

// lastSeenUsageSeqByTenant holds, for each tenant, the sequence number of the last receipt that a log stream has seen
// in the ledger. Streams use it to query only the workers that have new records, so that idle workers can be stopped.
type lastSeenUsageSeqByTenant map[bulkhead.TenantID]uint64

// advance stores the sequence number of the tenant's newest receipt, and reports whether there were new records since
// the last call.
func (c lastSeenUsageSeqByTenant) advance(view *state.View, id bulkhead.TenantID) bool {
	tenant, _ := view.Tenant(id)
	moved := c[id] != tenant.AppliedSeq
	c[id] = tenant.AppliedSeq
	return moved
}
