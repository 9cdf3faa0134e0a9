package call

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/convert"
	"github.com/bulkhead-ai/bulkhead/worker/internal/upstream"
)

const (
	maxAnswer      = 32 << 20 // largest answer in bytes that is changed for the client, and so held in memory
	usualAnswer    = 1 << 20  // bytes of an answer that every request may hold in memory
	maxErrorAnswer = 64 << 10 // how much of a provider's error response is read, in bytes
)

var errAnswerTooLarge = bulkhead.NewError(bulkhead.CodeResponseTooLarge, "The provider's response is too large.")

// providerError is an error that the provider itself reported.
type providerError struct {
	*provider.Failure
	status int
}

func (e *providerError) Error() string { return "provider: " + string(e.Code) }

// plain is the sink of a response that is not an event stream. It collects the whole
// response first, so that the client never gets a response without a receipt. A longer
// one than usualAnswer passes on while it comes, but for its end, and so does one that is not
// JSON, but for its last piece or event.
type plain struct {
	*attempts
	target   *target
	status   int
	answered http.Header            // of the response
	vectors  *convert.Base64Encoder // nil = the client gets the answer as it is
	json     convert.Document
	kind     string        // media type; "" = JSON
	events   *sse.Splitter // nil = it is no event stream
	body     []byte        // what the client has not received
	size     int           // bytes of the whole answer
	passing  bool          // the client has received a part
	failed   *metered      // usage of an answer that is not served
}

func (p *plain) data(ctx context.Context, b []byte) error {
	if p.kind != "" {
		return p.piece(b)
	}
	if p.vectors != nil {
		b = p.vectors.Feed(b)
	}
	n, whole := p.json.Feed(b)
	b = b[:n]
	p.size += n
	if !p.good() && p.size > maxErrorAnswer {
		p.body = append(p.body, b[:maxErrorAnswer-len(p.body)]...)
		return errComplete
	}
	if p.size > usualAnswer && !whole {
		if p.target.out.Verbatim && p.reply == nil && !p.responses && !(p.masks.InspectsResponses() && p.doc.Outputs() > 0) {
			return p.pass(b)
		}
		if p.size > maxAnswer {
			return errAnswerTooLarge
		}
	}
	if need := len(p.body) + len(b); need > cap(p.body) {
		grown, err := p.memory.grow(ctx, p.body, max(need, 2*cap(p.body)))
		if err != nil {
			return context.Cause(ctx)
		}
		p.body = grown
	}
	p.body = append(p.body, b...)
	if whole {
		return errComplete
	}
	return nil
}

// piece takes the next piece of an answer that is not JSON.
func (p *plain) piece(b []byte) error {
	last := 0
	if p.events != nil {
		var err error
		if b, err = p.events.Feed(b); err != nil {
			return bulkhead.NewError(bulkhead.CodeEventTooLarge, "The provider sent an event that is too large.").WithCause(err)
		}
		last = lastEvent(b)
	}
	if len(b) == 0 {
		return nil
	}
	before := append(p.body, b[:last]...)
	if p.body = bytes.Clone(b[last:]); len(before) == 0 {
		return nil
	}
	return p.pass(before)
}

// pass sends b to the client, which is not the end of the answer.
func (p *plain) pass(b []byte) error {
	if !p.passing && p.kind == "" {
		b = append(p.body, b...)
		p.body = nil
		p.json = convert.Document{KeepOutline: true}
		p.json.Feed(b)
	}
	if !p.passing {
		p.passing, p.until = true, p.due(true)
		p.begin(p.target, p.kind)
	}
	if _, err := p.out.Write(b); err != nil {
		return errClientGone
	}
	return nil
}

func (p *plain) good() bool { return p.status >= 200 && p.status <= 299 }

func (p *plain) end() (bool, *metered) { return p.passing, p.failed }

func (p *plain) finish(ctx context.Context, broke error) error {
	if broke != nil && p.good() { // an error is known by its status
		return broke
	}
	if f := blocked(p.status, p.answered); f != nil {
		return &providerError{f, p.status}
	}
	read := p.body
	switch {
	case p.events != nil:
		read = sse.ParseEvent(p.body).Data // the last one reports the usage
	case p.kind != "":
		read = []byte("{}")
	case p.passing:
		read = p.json.Outline()
	}
	answer, err := p.target.adapter.Response(ctx, &p.target.call, &provider.UpstreamResponse{Status: p.status, Header: upstream.AdapterHeaders(p.answered), Body: read})
	if err != nil {
		return adapterError(err)
	}
	if p.target.tier = answer.Tier; answer.Err != nil {
		if answer.Usage != nil {
			p.failed = p.meter(p.target, answer.Usage, answer.UsageInvalid, func() int64 { return 0 })
		}
		return &providerError{answer.Err, p.status}
	}
	body := p.body
	if answer.Body != nil {
		body = answer.Body
	}
	used := p.meter(p.target, answer.Usage, answer.UsageInvalid, func() int64 { return bytesToTokens(int(generated(read))) })
	if p.responses {
		ids := slices.Clip(p.names)
		ids.own(p.attempts, p.target, body)
		body = ids.in(body)
	}
	if !p.passing && p.kind == "" && p.endpoint != bulkhead.Embeddings {
		p.hear(body, false, false)
		if body, err = p.masks.UnmaskResponse(body); err != nil {
			p.failed = used
			return err
		}
		p.hear(body, false, true)
	}
	if p.reply != nil {
		if body, err = convert.ToStream(p.endpoint, body, p.doc.IncludeUsage); err != nil {
			p.failed = used
			return bulkhead.NewError(bulkhead.CodeUpstreamInvalidResponse, "The provider's response is not valid.").WithCause(err)
		}
	}
	line, err := p.served(p.target, time.Since(p.start), used, body)
	if err != nil {
		return err
	}
	switch {
	case p.passing:
		_, _ = p.out.Write(body) // the receipt is durable: an error means that the client has disconnected
	case p.reply != nil:
		_ = p.reply.send(body) // as above
	default:
		p.write(p.target, cmp.Or(answer.ContentType, p.kind), body, line)
	}
	return nil
}

// blocked returns the failure for a web page that refuses: no provider's API answers so, but proxies
// and filters on the way do. It returns nil for other answers.
func blocked(status int, h http.Header) *provider.Failure {
	if status != http.StatusUnauthorized && status != http.StatusForbidden && status != http.StatusProxyAuthRequired ||
		!strings.HasPrefix(strings.ToLower(h.Get("Content-Type")), "text/html") {
		return nil
	}
	f := provider.NewFailure(bulkhead.CodeUpstreamUnreachable)
	f.Message = fmt.Sprintf("A web page with status %d came in place of the provider's answer: a proxy or a filter on the way blocks it.", status)
	f.Retryable, f.NotCharged = true, true
	return f
}

// served settles the entry of a request that target t has served, before the client gets
// last, which completes its answer. first is the time until the answer began.
func (a *attempts) served(t *target, first time.Duration, used *metered, last []byte) (*accounting.Settlement, error) {
	if a.reply != nil {
		a.reply.end() // nothing is left to wait for but the books
		last = a.reply.completed(last)
	}
	res := accounting.Result{Outcome: bulkhead.Served, Status: http.StatusOK, FirstByte: first, ResponseHash: a.answerHash(last)}
	res.Content = a.logged()
	if a.kept != nil {
		res.Response = a.answerToKeep(last)
	}
	line, err := a.book(t, res, used)
	if err != nil {
		return nil, accounting.ClientError(err)
	}
	return line, nil
}

// write sends a whole plain answer of a media type to the client; "" = JSON.
func (a *attempts) write(t *target, mediaType string, body []byte, line *accounting.Settlement) {
	a.header["Content-Length"] = []string{strconv.Itoa(len(body))}
	if !line.Unpriced {
		a.header["X-Bulkhead-Cost"] = []string{line.Cost.String()}
	}
	a.begin(t, mediaType)
	a.out.Write(body)
}

// begin sends the headers of such an answer.
func (a *attempts) begin(t *target, mediaType string) {
	a.routeHeaders(t)
	a.rateHeaders()
	a.header["Content-Type"] = []string{cmp.Or(mediaType, "application/json")}
	a.out.WriteHeader(http.StatusOK, a.header)
}
