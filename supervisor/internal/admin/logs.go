package admin

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"github.com/danielgtaylor/huma/v2"
)

// maxReceipt is the maximum length of a line from a worker in bytes. Workers are not
// trusted.
const maxReceipt = 1 << 20

// maxCollected is the maximum size in bytes of a worker's answer whose lines are kept in memory.
const maxCollected = 64 << 20

type logsInput struct {
	Tenant  string    `query:"tenant" required:"true" maxLength:"63"`
	Request string    `query:"request" doc:"only this request, or those whose ids begin so" maxLength:"64"`
	Project string    `query:"project" maxLength:"63"`
	Env     string    `query:"env" enum:"prod,test,sandbox" doc:"only this environment; wanted of who may read only some"`
	Account string    `query:"service_account" maxLength:"63"`
	Key     string    `query:"key" maxLength:"64"`
	Model   string    `query:"model" maxLength:"128"`
	User    string    `query:"user" maxLength:"256"`
	Outcome string    `query:"outcome" enum:"served,failed,timed_out,cancelled,refused_limit,refused_policy,refused_auth"`
	Failed  bool      `query:"failed" doc:"only requests that were neither served nor given up by their clients"`
	Follow  bool      `query:"follow" doc:"send the last lines, the oldest first, and then each new one"`
	From    time.Time `query:"from" doc:"not before"`
	To      time.Time `query:"to" doc:"before"`
	Before  uint64    `query:"before" doc:"only requests with a lower seq: the next page"`
	Content bool      `query:"content" doc:"with the texts of requests and answers, where the environment logs them"`
	Grep    string    `query:"grep" maxLength:"256" doc:"only requests whose logged prompt or answer has these whole words in this order, in any case"`
	Limit   int       `query:"limit" minimum:"1" doc:"at most so many, the newest; default: all"`
}

// query returns the filter as parameters of the worker's query socket.
func (in *logsInput) query() url.Values {
	q := url.Values{}
	for name, v := range map[string]string{
		"request": in.Request, "project": in.Project, "env": in.Env, "account": in.Account,
		"key": in.Key, "model": in.Model, "user": in.User, "outcome": in.Outcome, "grep": in.Grep,
	} {
		if v != "" {
			q.Set(name, v)
		}
	}
	if in.Failed {
		q.Set("failed", "true")
	}
	if in.Content {
		q.Set("content", "true")
	}
	for name, t := range map[string]time.Time{"from": in.From, "to": in.To} {
		if !t.IsZero() {
			q.Set(name, t.Format(time.RFC3339Nano))
		}
	}
	for name, n := range map[string]uint64{"limit": uint64(in.Limit), "before": in.Before} {
		if n != 0 {
			q.Set(name, strconv.FormatUint(n, 10))
		}
	}
	return q
}

// aboutLogs returns the subject of a log query. Its event contains the filter, so that
// auditors can find out what was read.
func (a *API) aboutLogs(_ context.Context, in *logsInput) (subject, error) {
	m, err := a.ofTenant(in.Tenant)
	if err == nil {
		err = checkRequest(in.Request)
	}
	if err == nil && in.Grep != "" && !strings.ContainsFunc(in.Grep, func(r rune) bool { return unicode.In(r, unicode.Letter, unicode.Digit) }) {
		err = coded(http.StatusBadRequest, "invalid_request", "grep: want whole words, not a regular expression")
	}
	m.env, m.content = in.Env, true
	filter := map[string]string{}
	for name, values := range in.query() {
		filter[name] = values[0]
	}
	if in.Grep != "" {
		filter["grep"] = "(not recorded)" // it is content, and the trail outlives the tenant
	}
	m.object, m.after = "log of "+in.Tenant, map[string]any{"filter": filter}
	return m, err
}

// checkRequest returns an error unless id is empty or the beginning of a request id.
func checkRequest(id string) error {
	if id == "" {
		return nil
	}
	if len(id) >= 8 && len(id) <= 36 {
		if _, err := bulkhead.ParseRequestID(id + strings.Repeat("0", 36-len(id))); err == nil {
			return nil
		}
	}
	return coded(http.StatusBadRequest, "invalid_request_id", "request: want req_ and 4 to 32 hexadecimal digits, as in the answer's x-request-id")
}

// logs streams the tenant's log.
func (a *API) logs(ctx context.Context, in *logsInput) (*huma.StreamResponse, error) {
	tenant := bulkhead.TenantID(in.Tenant)
	q := in.query()
	q.Set("final", "true")
	answer, err := ask(ctx, a.cfg.Workers, tenant, "logs", q, nil)
	if err != nil {
		return nil, a.fail("query log", err)
	}
	done := sync.OnceFunc(func() { answer.Close() })
	onDrop(ctx, done)
	return a.streamLines("stream the log of "+in.Tenant, func(ctx context.Context, out *bufio.Writer, flush func() error) error {
		defer done()
		enc := json.NewEncoder(out)
		enc.SetEscapeHTML(false)
		if in.Follow {
			done()
			return a.follow(ctx, enc, flush, in)
		}
		return eachReceipt(answer, tenant, in.Env, func(rec *receipt.Record) error { return enc.Encode(lineOf(rec)) })
	}), nil
}

// ask queries the tenant's worker, which alone can read the tenant's log and counters. It
// starts the worker if needed, and holds it until the answer is closed, once. body may be nil.
func ask(ctx context.Context, workers Workers, tenant bulkhead.TenantID, what string, q url.Values, body io.Reader) (io.ReadCloser, error) {
	client, release, err := workers.Query(ctx, tenant)
	if err != nil {
		return nil, err
	}
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://worker/"+what+"?"+q.Encode(), body)
	if err != nil {
		release()
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		release()
		return nil, bulkhead.NewError(bulkhead.CodeWorkerUnavailable, "The tenant's worker does not respond.").WithCause(errors.Unwrap(err)) // without the URL, whose filter may be content
	}
	answer := &held{resp.Body, release}
	if resp.StatusCode != http.StatusOK {
		answer.Close()
		return nil, bulkhead.NewError(bulkhead.CodeWorkerFailed, "The tenant's worker refused the query.").WithCause(errors.New(resp.Status))
	}
	return answer, nil
}

// held is the answer of a worker that is held until Close.
type held struct {
	io.ReadCloser
	release func()
}

func (h *held) Close() error {
	defer h.release()
	return h.ReadCloser.Close()
}

// errEnough ends eachReceipt without an error.
var errEnough = errors.New("enough")

// eachReceipt calls fn for the last receipt of each request. It skips the receipts of
// earlier attempts, which workers of older builds send too: they were not charged, and
// the final receipt's details tell of them.
//
// It fails at a receipt of another tenant or environment, which the reader may not be
// allowed to see.
func eachReceipt(r io.Reader, tenant bulkhead.TenantID, env string, fn func(*receipt.Record) error) error {
	in := bufio.NewScanner(r)
	in.Buffer(make([]byte, 4<<10), maxReceipt)
	for in.Scan() {
		var rec receipt.Record
		if err := json.Unmarshal(in.Bytes(), &rec); err != nil {
			return fmt.Errorf("read receipt: %w", err)
		}
		if rec.Tenant != tenant {
			return fmt.Errorf("worker of %s answered a receipt of %q", tenant, rec.Tenant)
		}
		if env != "" && rec.Env != env {
			return fmt.Errorf("worker of %s answered a receipt of %q for %q", tenant, rec.Env, env)
		}
		if !rec.Final {
			continue
		}
		if err := fn(&rec); errors.Is(err, errEnough) {
			return nil
		} else if err != nil {
			return fmt.Errorf("write log: %w", err)
		}
	}
	if err := in.Err(); err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	return nil
}

const (
	followEvery = time.Second // how often follow looks for new lines
	followQuiet = 2           // looks without a new booking after which it leaves the worker alone, so that it can hibernate
	followFirst = "10"        // lines that it begins with
	followBack  = time.Minute // how much older than the last look a line may be that is new: clocks differ
)

// follow sends the last lines of a log, the oldest first, and then each new one, until ctx
// ends. It fails when the caller may not read them any more.
func (a *API) follow(ctx context.Context, enc *json.Encoder, flush func() error, in *logsInput) error {
	q, last := in.query(), new(receipt.Record)
	q.Set("final", "true")
	if in.Limit == 0 {
		q.Set("limit", followFirst)
	}
	tenant, booked := bulkhead.TenantID(in.Tenant), bookings{}
	for quiet := 0; ; quiet++ {
		m, err := a.aboutLogs(ctx, in)
		if err == nil {
			err = a.reauthorize(ctx, "logs", m)
		}
		if booked.moved(a.cfg.Cluster.State().View(), tenant) {
			quiet = 0
		}
		looked := time.Now()
		if err == nil && quiet < followQuiet {
			last, err = a.sendAfter(ctx, enc, in, q, last)
			q.Del("limit")
			q.Set("settled", looked.Add(-followBack).Format(time.RFC3339Nano)) // else a filter that nothing fits reads the whole log each time
		}
		if err := errors.Join(err, flush()); err != nil {
			return err
		}
		select {
		case <-time.After(followEvery):
		case <-ctx.Done():
			return nil
		}
	}
}

// sendAfter encodes the lines that match q and are newer than last, the oldest first. It returns
// the newest record that has been sent.
func (a *API) sendAfter(ctx context.Context, enc *json.Encoder, in *logsInput, q url.Values, last *receipt.Record) (*receipt.Record, error) {
	answer, err := ask(ctx, a.cfg.Workers, bulkhead.TenantID(in.Tenant), "logs", q, nil)
	if err != nil {
		return last, err
	}
	var fresh []*receipt.Record
	err = eachReceipt(http.MaxBytesReader(nil, answer, maxCollected), bulkhead.TenantID(in.Tenant), in.Env, func(r *receipt.Record) error {
		if r.Epoch < last.Epoch || r.Epoch == last.Epoch && r.Seq <= last.Seq {
			return errEnough
		}
		fresh = append(fresh, r)
		return nil
	})
	answer.Close()
	for _, r := range slices.Backward(fresh) {
		err, last = errors.Join(err, enc.Encode(lineOf(r))), r
	}
	return last, err
}

func lineOf(r *receipt.Record) wire.LogLine {
	return wire.LogLine{
		RequestID: r.Request, Tenant: r.Tenant, Project: r.Project, Env: r.Env, Account: r.Account,
		KeyID: r.Key, KeyOwner: r.KeyOwner, User: r.User, Feature: r.Feature,
		Endpoint: r.Endpoint, Model: r.Model, Provider: r.Provider,
		Status: r.Status, Outcome: r.Outcome, Code: r.Code, Attempts: r.Attempt,
		InputTokens: r.Usage.InputTokens(), OutputTokens: r.Usage.OutputTokens(),
		Cost: r.Cost, Currency: r.Currency, LatencyMS: r.LatencyMS, QueueMS: r.QueueMS,
		StartedAt: wire.FormatMillis(r.StartedAt), Epoch: r.Epoch, Seq: r.Seq,
		UpstreamModel: r.UpstreamModel, CacheReadTokens: r.Usage.CacheRead, CacheWriteTokens: r.Usage.CacheWrite, ReasoningTokens: r.Usage.Reasoning,
		Estimated: r.Estimated, Suspect: r.Suspect, Unknown: r.Unknown, UpperBound: r.UpperBound, Unpriced: r.Unpriced, PriceBook: r.PriceBook,
		FirstMS: r.FirstMS, Stream: r.Stream, Clamped: r.Clamped, SettledAt: wire.FormatMillis(r.SettledAt), Day: r.Day, Usage: classesOf(&r.Usage), Details: r.Details,
		Found: r.Masked, Instructions: r.Instructions,
	}
}

func classesOf(u *bulkhead.Usage) map[string]int64 {
	out := map[string]int64{}
	for c := range bulkhead.Class(bulkhead.NumClasses) {
		if n := *u.Counter(c); n != 0 {
			out[c.Name()] = n
		}
	}
	return out
}
