package client

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

const (
	// readinessProbeTimeout limits the readiness probe. A frozen node accepts connections but never
	// responds; without the probe, each such node would cost the full timeout of a request.
	readinessProbeTimeout = 2 * time.Second

	// unresponsiveNodeResponseTimeout is how long a node whose probe timed out has to start its response.
	unresponsiveNodeResponseTimeout = 10 * time.Second

	// maxReadinessReasonBytes limits how much of the response to a failed readiness probe is reported.
	maxReadinessReasonBytes = 300
)

var errUnresponsive = errors.New("the node accepts connections but does not respond")

// retryableError is an error after which the next address is tried.
type retryableError struct {
	err            error
	outcomeUnknown bool // the node may have executed the request
}

func (e *retryableError) Error() string { return e.err.Error() }
func (e *retryableError) Unwrap() error { return e.err }

// do sends req and decodes the JSON response into out. The package comment describes the retries.
func (c *Client) do(ctx context.Context, req *request, out any) error {
	path, err := req.pathAndQuery()
	if err != nil {
		return err
	}
	encoded := &encodedRequest{request: req, path: path, idempotencyKey: strings.ToLower(rand.Text())}
	if req.body != nil {
		encoded.jsonBody, err = json.Marshal(req.body)
		if err != nil {
			return fmt.Errorf("encode request: %w", err)
		}
	}

	if c.cfg.OnWait != nil && req.readStream == nil && req.upload == nil {
		done := c.cfg.OnWait()
		defer done()
	}

	outcomeUnknown, err := c.tryEachNode(ctx, encoded, out)
	if outcomeUnknown && req.method != http.MethodGet {
		_, err = c.tryEachNode(ctx, encoded, out)
	}
	return err
}

// tryEachNode sends req to one node after another until it succeeds or fails with an error that is not
// retryable. outcomeUnknown is true if all attempts failed and at least one of them may have been executed.
func (c *Client) tryEachNode(ctx context.Context, req *encodedRequest, out any) (outcomeUnknown bool, err error) {
	var failures []error
	for addr, unresponsive := range c.candidateAddrs(ctx) {
		err := c.tryNode(ctx, addr, unresponsive, req, out)
		if err == nil {
			c.lastServingAddr.Store(&addr)
			return false, nil
		}
		if ctx.Err() != nil {
			return false, fmt.Errorf("request to %s: %w", addr, ctx.Err())
		}

		retryable, ok := errors.AsType[*retryableError](err)
		if !ok {
			return false, err
		}
		outcomeUnknown = outcomeUnknown || retryable.outcomeUnknown
		failures = append(failures, retryable.err)
	}
	return outcomeUnknown, errors.Join(failures...)
}

// candidateAddrs yields every address and whether its readiness probe timed out. Ready nodes come first,
// starting with the node that served the last call. Unresponsive nodes come last.
func (c *Client) candidateAddrs(ctx context.Context) iter.Seq2[string, bool] {
	return func(yield func(addr string, unresponsive bool) bool) {
		if len(c.cfg.Addrs) == 1 {
			yield(c.cfg.Addrs[0], false)
			return
		}

		addrs := slices.Clone(c.cfg.Addrs)
		if last := c.LastAddr(); last != "" {
			others := slices.DeleteFunc(addrs, func(addr string) bool { return addr == last })
			addrs = append([]string{last}, others...)
		}

		var notReady, unresponsive []string
		for _, addr := range addrs {
			err := c.CheckReady(ctx, addr)
			switch {
			case err == nil:
				if !yield(addr, false) {
					return
				}
			case errors.Is(err, context.DeadlineExceeded):
				unresponsive = append(unresponsive, addr)
			default:
				notReady = append(notReady, addr)
			}
		}
		for i, addr := range slices.Concat(notReady, unresponsive) {
			if !yield(addr, i >= len(notReady)) {
				return
			}
		}
	}
}

// CheckReady returns nil if the node at addr can serve requests, and otherwise the reason why it cannot.
// It does not send the token, and waits at most two seconds.
func (c *Client) CheckReady(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, readinessProbeTimeout)
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, addr+"/readyz", nil)
	if err != nil {
		return fmt.Errorf("create request: %w", err)
	}
	resp, err := c.httpClient.Do(req)
	if err != nil {
		return c.explainConnectionError(addr, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		return nil
	}

	reason, _ := io.ReadAll(io.LimitReader(resp.Body, maxReadinessReasonBytes)) // A partial reason is good enough.
	return fmt.Errorf("%s: %s", resp.Status, replaceUnprintable(strings.Join(strings.Fields(string(reason)), " ")))
}

// tryNode sends req to one address. It returns a *retryableError if another node may be tried. An
// unresponsive node must start its response within unresponsiveNodeResponseTimeout, except for an upload.
func (c *Client) tryNode(ctx context.Context, addr string, unresponsive bool, req *encodedRequest, out any) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	timer := time.AfterFunc(unresponsiveNodeResponseTimeout, func() {
		if unresponsive && req.upload == nil {
			cancel(errUnresponsive)
		}
	})
	resp, err := c.send(ctx, addr, req)
	timer.Stop()
	if err != nil {
		return c.classifySendError(addr, req.request, err)
	}

	err = c.readResponse(resp, addr, req.request, out)
	problem, ok := errors.AsType[*Problem](err)
	switch {
	case !ok:
		return err
	case problem.Status == http.StatusServiceUnavailable:
		return &retryableError{err: err}
	case problem.Status == http.StatusGatewayTimeout && !problem.Unrecognized && !req.noRetry:
		return &retryableError{err: err, outcomeUnknown: true}
	}
	return err
}

// classifySendError returns a *retryableError for a network failure after which req may be repeated.
func (c *Client) classifySendError(addr string, req *request, err error) error {
	if _, ok := errors.AsType[*url.Error](err); !ok {
		return err // The failure is local, such as an unreadable file.
	}

	opErr, ok := errors.AsType[*net.OpError](err)
	maybeSent := !ok || opErr.Op != "dial"
	if maybeSent && req.noRetry {
		return c.explainConnectionError(addr, err)
	}
	return &retryableError{err: c.explainConnectionError(addr, err), outcomeUnknown: maybeSent}
}
