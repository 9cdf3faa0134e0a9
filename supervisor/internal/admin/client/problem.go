package client

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"syscall"
	"unicode"
)

// maxProblem is the maximum size of an error response in bytes.
const maxProblem = 4 << 20

// Problem is an error response of the API (RFC 9457).
type Problem struct {
	Status int            `json:"status"`
	Title  string         `json:"title"`
	Detail string         `json:"detail"`
	Code   string         `json:"code"`
	Errors []ProblemField `json:"errors"`

	Unrecognized bool `json:"-"` // the response is no problem document: the address may not be an admin port

	addr  string
	hints Hints
}

// ProblemField describes one error in a request.
type ProblemField struct {
	Location string `json:"location"`
	Message  string `json:"message"`
}

func (c *Client) problem(resp *http.Response, addr string) error {
	p := &Problem{addr: addr, hints: c.cfg.Hints}
	raw, _ := io.ReadAll(io.LimitReader(resp.Body, maxProblem)) // what came will do
	if json.Unmarshal(raw, p) != nil || p.Detail == "" && len(p.Errors) == 0 {
		p.Title, p.Unrecognized = "unexpected answer "+resp.Status+"; is this the admin port?", true
		if bytes.Contains(raw, []byte("HTTP request to an HTTPS server")) { // net/http
			p.Title = "wants TLS: write https://"
		}
	}
	p.Status = resp.StatusCode
	p.Title, p.Detail = printable(p.Title), printable(p.Detail)
	for i := range p.Errors {
		p.Errors[i].Location, p.Errors[i].Message = printable(p.Errors[i].Location), printable(p.Errors[i].Message)
	}
	return p
}

// Error returns the detail, followed by one line for each single error.
func (p *Problem) Error() string {
	if p.Status == http.StatusUnauthorized && !p.Unrecognized {
		return fmt.Sprintf("%s refused the admin token (see %s)", p.addr, p.hints.Token)
	}
	if p.Code == "reason_required" {
		return p.addr + ": say why with " + p.hints.Reason + "; it is kept in the audit trail"
	}
	lines := []string{p.addr + ": " + cmp.Or(p.Detail, p.Title)}
	for _, e := range p.Errors {
		if e.Message != "" && !strings.Contains(p.Detail, e.Message) {
			lines = append(lines, "  "+strings.TrimPrefix(e.Location+": "+e.Message, ": "))
		}
	}
	return strings.Join(lines, "\n")
}

// printable replaces unprintable characters, with which a server could control the
// terminal.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, s)
}

// unreachable returns an error that says which address failed and how to configure
// another.
func (c *Client) unreachable(addr string, err error) error {
	if errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Errorf("nothing answers at %s; is the node running? Set %s to its admin address", addr, c.cfg.Hints.Addr)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%s has no TLS: write http://", addr)
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("ask %s: %w; name it with %s", addr, err, c.cfg.Hints.CA)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return err
	}
	return fmt.Errorf("ask %s: %w", addr, err)
}
