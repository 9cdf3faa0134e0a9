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

	"github.com/bulkhead-ai/bulkhead"
)

// maxErrorResponseBytes limits the size of an error response.
const maxErrorResponseBytes = 4 << 20

// Problem is an error response of the API (RFC 9457).
type Problem struct {
	Status int            `json:"status"`
	Title  string         `json:"title"`
	Detail string         `json:"detail"`
	Code   string         `json:"code"`
	Errors []ProblemField `json:"errors"`

	// Unrecognized is true if the response was not a problem document, which suggests that the
	// address is not an admin port.
	Unrecognized bool `json:"-"`

	nodeAddr                  string
	flagNamesForErrorMessages Hints
}

// ProblemField describes one invalid field of a request.
type ProblemField struct {
	Location string `json:"location"`
	Message  string `json:"message"`
}

// readProblem converts an error response into a *Problem.
func (c *Client) readProblem(resp *http.Response, addr string) error {
	p := &Problem{nodeAddr: addr, flagNamesForErrorMessages: c.cfg.Hints}
	raw, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorResponseBytes)) // A truncated body is handled below.
	err := json.Unmarshal(raw, p)

	isEmpty := p.Detail == "" && len(p.Errors) == 0
	if err != nil || isEmpty {
		p.Unrecognized = true
		p.Title = "unexpected response " + resp.Status + "; is this the admin port?"
		if bytes.Contains(raw, []byte("HTTP request to an HTTPS server")) { // the error text of Go's HTTPS server
			p.Title = "the port requires TLS: use https://"
		}
	}

	p.Status = resp.StatusCode
	p.Title = replaceUnprintable(p.Title)
	p.Detail = replaceUnprintable(p.Detail)
	for i, field := range p.Errors {
		p.Errors[i] = ProblemField{Location: replaceUnprintable(field.Location), Message: replaceUnprintable(field.Message)}
	}
	return p
}

// Error returns the detail, followed by one line for each invalid field.
func (p *Problem) Error() string {
	if p.Status == http.StatusUnauthorized && !p.Unrecognized {
		return fmt.Sprintf("%s refused the admin token (see %s)", p.nodeAddr, p.flagNamesForErrorMessages.Token)
	}
	if p.Code == string(bulkhead.CodeReasonRequired) {
		return p.nodeAddr + ": give a reason with " + p.flagNamesForErrorMessages.Reason + "; it is recorded in the audit log"
	}

	lines := []string{p.nodeAddr + ": " + cmp.Or(p.Detail, p.Title)}
	for _, field := range p.Errors {
		if field.Message != "" && !strings.Contains(p.Detail, field.Message) {
			lines = append(lines, "  "+strings.TrimPrefix(field.Location+": "+field.Message, ": "))
		}
	}
	return strings.Join(lines, "\n")
}

// replaceUnprintable replaces unprintable characters, with which a server could control the terminal.
func replaceUnprintable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, s)
}

// explainConnectionError adds the address to err, and for common mistakes the setting to change.
func (c *Client) explainConnectionError(addr string, err error) error {
	if errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Errorf("nothing is listening at %s; is the node running? Set %s to its admin address", addr, c.cfg.Hints.Addr)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%s does not use TLS: use http://", addr)
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("request to %s: %w; set the CA with %s", addr, err, c.cfg.Hints.CA)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return err
	}
	return fmt.Errorf("request to %s: %w", addr, err)
}
