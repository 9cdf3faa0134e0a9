package upstream

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// NotSentError wraps an error that proves that the provider did not receive the whole request, and
// therefore cannot have charged for it.
type NotSentError struct{ Err error }

// Error implements error.
func (e *NotSentError) Error() string { return "connect: " + e.Err.Error() }

// Unwrap returns the underlying error.
func (e *NotSentError) Unwrap() error { return e.Err }

// IsNotSent reports whether err is or wraps a NotSentError.
func IsNotSent(err error) bool {
	var notSent *NotSentError
	return errors.As(err, &notSent)
}

// sendProgress tracks how far a request got. net/http resends a request on another connection only
// if none of it was written, so only the latest connection and upload matter.
type sendProgress struct {
	conn   atomic.Pointer[requestConn] // nil until the request has a connection
	upload atomic.Pointer[upload]
}

// setBody gives req the body of r. It keeps no reference to the bytes, so that the caller can free
// them by clearing r.Body while the response is still flowing.
func (p *sendProgress) setBody(req *http.Request, r *provider.Request) {
	req.GetBody = func() (io.ReadCloser, error) {
		body := &upload{remaining: r.Body}
		p.upload.Store(body)
		if len(r.Body) == 0 {
			body.complete.Store(true)
			return http.NoBody, nil
		}
		return body, nil
	}
	req.Body, _ = req.GetBody()
}

// classifyError redacts the error of a failed round trip, and wraps it in a NotSentError if the provider
// cannot have received the whole request.
func (p *sendProgress) classifyError(err error) error {
	if IsNotSent(err) {
		return redact(err)
	}
	conn := p.conn.Load()
	if conn == nil {
		return &NotSentError{redact(err)}
	}

	err = conn.rootCause(err)
	if conn.wasUnsentBecauseLeaseExpired() || !p.upload.Load().complete.Load() || isWriteError(err) || isHandshakeAlert(err) {
		return &NotSentError{redact(err)}
	}
	return redact(err)
}

// upload is the body of a request. A provider cannot have processed a body that the transport has
// not read to the end, because the Content-Length announces more.
type upload struct {
	remaining []byte
	complete  atomic.Bool // the transport has read the last byte
}

// Read implements io.Reader.
func (u *upload) Read(p []byte) (int, error) {
	if len(u.remaining) == 0 {
		return 0, io.EOF
	}
	n := copy(p, u.remaining)
	u.remaining = u.remaining[n:]
	if len(u.remaining) == 0 {
		// net/http keeps the request until its response ends, and an empty slice would pin the body.
		u.remaining = nil
		u.complete.Store(true)
	}
	return n, nil
}

// Close implements io.Closer.
func (u *upload) Close() error { return nil }

// isWriteError reports whether err is from a failed write, so that part of the request was not sent.
func isWriteError(err error) bool {
	opErr, ok := errors.AsType[*net.OpError](err)
	return ok && opErr.Op == "write"
}

// isHandshakeAlert reports whether err is a TLS alert with which the server rejected the handshake.
// In TLS 1.3, a client without a valid certificate learns this only after sending its request. The
// server cannot have read that request, because it reads no application data before the handshake is
// complete (RFC 8446, sections 4.4 and 6.2).
func isHandshakeAlert(err error) bool {
	opErr, ok := errors.AsType[*net.OpError](err)
	if !ok || opErr.Op != "remote error" || opErr.Err == nil {
		return false
	}
	return slices.ContainsFunc(handshakeAlerts[:], func(alert tls.AlertError) bool { return alert.Error() == opErr.Err.Error() })
}

// handshakeAlerts lists the alerts that servers send only during a handshake.
var handshakeAlerts = [...]tls.AlertError{
	40,  // handshake_failure
	42,  // bad_certificate
	43,  // unsupported_certificate
	44,  // certificate_revoked
	45,  // certificate_expired
	46,  // certificate_unknown
	48,  // unknown_ca
	49,  // access_denied
	70,  // protocol_version
	71,  // insufficient_security
	109, // missing_extension
	112, // unrecognized_name
	116, // certificate_required
	120, // no_application_protocol
}
