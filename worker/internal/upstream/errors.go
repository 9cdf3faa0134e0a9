package upstream

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"syscall"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// redactedError replaces the text of an error from net/http or crypto/tls. Those texts quote data
// from the provider, such as a malformed header that echoes the credential, or the names in a
// certificate. errors.Is and errors.As still find the original error.
type redactedError struct {
	text string
	err  error
}

func (e *redactedError) Error() string { return e.text }

func (e *redactedError) Unwrap() error { return e.err }

// redact wraps err in an error whose text contains nothing from the provider.
func redact(err error) error { return &redactedError{text: describeError(err), err: err} }

// describeError returns a description of err that quotes nothing from the provider. The description calls the
// provider "it", as in "it refuses the TLS handshake".
func describeError(err error) string {
	var (
		clientErr    *bulkhead.Error
		brokerErr    *control.BrokerError
		authorityErr x509.UnknownAuthorityError
		hostnameErr  x509.HostnameError
		invalidErr   x509.CertificateInvalidError
		recordErr    tls.RecordHeaderError
		errno        syscall.Errno
		netErr       net.Error
		opErr        *net.OpError
	)
	switch {
	case errors.As(err, &clientErr):
		return clientErr.Error()
	case errors.As(err, &brokerErr):
		return brokerErr.Error()
	case errors.Is(err, context.Canceled):
		return context.Canceled.Error()
	case errors.As(err, &authorityErr):
		return "its certificate is signed by an unknown authority"
	case errors.As(err, &hostnameErr):
		return "its certificate is for another name"
	case errors.As(err, &invalidErr):
		return "its certificate is not valid"
	case errors.As(err, &recordErr), errors.Is(err, http.ErrSchemeMismatch):
		return "it does not speak TLS"
	case isHandshakeAlert(err) && errors.As(err, &opErr):
		return "it refuses the TLS handshake: " + opErr.Err.Error() // the name of the alert comes from crypto/tls
	case errors.As(err, &errno):
		return errno.Error()
	case errors.As(err, &netErr) && netErr.Timeout():
		return "timeout"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "it closed the connection too early"
	}
	return "it violates the HTTP protocol"
}

// dialFailureMessages maps the egress broker's error codes to explanations for clients.
var dialFailureMessages = map[string]string{
	control.CodeDenied:  "its address is not allowed (a private address needs allow_private: true)",
	control.CodeRefused: "the connection was refused",
	control.CodeTimeout: "the connection timed out",
	control.CodeDNS:     "its host name cannot be resolved",
	control.CodeBusy:    "the tenant has too many open connections",
}

// Reason explains why a request did not reach its provider, in words that clients may see.
func Reason(err error) string {
	if brokerErr, ok := errors.AsType[*control.BrokerError](err); ok {
		return cmp.Or(dialFailureMessages[brokerErr.Code], "no connection could be made")
	}
	return describeError(err)
}
