package client

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// probeTimeout limits the check whether a node is ready. A frozen node accepts
// connections but never answers; without the check, each would cost the full timeout of
// a request.
const probeTimeout = 2 * time.Second

// silentTimeout limits how long a node that did not answer the check has for a request.
const silentTimeout = 10 * time.Second

// Do sends the call and decodes the JSON response into out.
//
// It tries the addresses in turn, beginning with nodes that report to be ready. It goes
// on to the next address if a node is unreachable or cannot serve now (503), or if the
// outcome of a write is unknown. All attempts have the same idempotency key, so that a
// write takes effect once. If an outcome stays unknown, Do tries all addresses a second
// time.
func (c *Client) Do(ctx context.Context, r Call, out any) error {
	var body []byte
	if r.Body != nil {
		var err error
		if body, err = json.Marshal(r.Body); err != nil {
			return fmt.Errorf("encode request: %w", err)
		}
	}
	op := strings.ToLower(rand.Text())
	var failures []error
	for range 2 {
		failures = nil
		unknown := false
		for addr, silent := range c.inTurn(ctx) {
			err := c.ask(ctx, addr, silent, op, r, body, out)
			if err == nil {
				c.served.Store(&addr)
				return nil
			}
			if ctx.Err() != nil {
				return fmt.Errorf("ask %s: %w", addr, ctx.Err())
			}
			var t *turnError
			if !errors.As(err, &t) {
				return err
			}
			unknown = unknown || t.unknown
			failures = append(failures, t.err)
		}
		if !unknown || r.Method == http.MethodGet {
			break
		}
	}
	return errors.Join(failures...)
}

// inTurn yields all addresses, and whether the node there was silent when it was checked. The address
// that served the last call comes first; nodes that are not ready come later, silent ones last.
func (c *Client) inTurn(ctx context.Context) func(yield func(string, bool) bool) {
	return func(yield func(string, bool) bool) {
		if len(c.cfg.Addrs) == 1 {
			yield(c.cfg.Addrs[0], false)
			return
		}
		addrs := slices.Clone(c.cfg.Addrs)
		if served := c.served.Load(); served != nil {
			addrs = append([]string{*served}, slices.DeleteFunc(addrs, func(addr string) bool { return addr == *served })...)
		}
		var later, silent []string
		for _, addr := range addrs {
			switch ready, err := c.ready(ctx, addr); {
			case ready:
				if !yield(addr, false) {
					return
				}
			case errors.Is(err, context.DeadlineExceeded):
				silent = append(silent, addr)
			default:
				later = append(later, addr)
			}
		}
		for _, addr := range later {
			if !yield(addr, false) {
				return
			}
		}
		for _, addr := range silent {
			if !yield(addr, true) {
				return
			}
		}
	}
}

// ready reports whether the node at addr can serve. It does not send the token. The error is that of
// a node that does not answer.
func (c *Client) ready(ctx context.Context, addr string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, addr+"/readyz", nil)
	if err != nil {
		return false, err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return false, err
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK, nil
}

// turnError is an error after which the next address is tried.
type turnError struct {
	err     error
	unknown bool // the write may have been made
}

func (e *turnError) Error() string { return e.err.Error() }
func (e *turnError) Unwrap() error { return e.err }

var errSilent = errors.New("it accepts connections, but does not answer")

// ask sends the call to one address. A silent node has only silentTimeout to begin to answer, but for
// an upload.
func (c *Client) ask(ctx context.Context, addr string, silent bool, op string, r Call, body []byte, out any) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(silentTimeout, func() {
		if silent && r.Upload == nil {
			cancel(errSilent)
		}
	})
	resp, err := c.send(ctx, addr, op, r, body)
	late.Stop()
	if err != nil {
		var request *url.Error
		if !errors.As(err, &request) {
			return err // a local error, such as an unreadable file
		}
		var dial *net.OpError
		sent := !errors.As(err, &dial) || dial.Op != "dial"
		if sent && r.Once {
			return c.unreachable(addr, err)
		}
		return &turnError{c.unreachable(addr, err), sent}
	}
	err = c.take(resp, addr, r, out)
	var p *Problem
	if !errors.As(err, &p) || p.Unrecognized && p.Status != http.StatusServiceUnavailable {
		return err
	}
	switch {
	case p.Status == http.StatusServiceUnavailable:
		return &turnError{err, false}
	case p.Status == http.StatusGatewayTimeout && !r.Once:
		return &turnError{err, true}
	}
	return err
}
