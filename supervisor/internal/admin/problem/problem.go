// Package problem builds the error responses of the admin API, which are problem documents
// (RFC 9457) with an additional machine-readable code.
//
// Handlers and the authorization layer both return these errors, and huma writes them to the client.
// Only text that was written for clients gets into a response. Other errors are logged instead,
// because they may contain paths or secrets.
package problem

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/danielgtaylor/huma/v2"
	"go.uber.org/zap"
)

// ContentType is the media type of a problem document.
const ContentType = "application/problem+json"

// statusClientClosedRequest is nginx's status for a client that disconnected before the response.
const statusClientClosedRequest = 499

// document is a problem document with an error code.
type document struct {
	*huma.ErrorModel
	Code bulkhead.Code `json:"code,omitempty"`
}

var _ huma.StatusError = (*document)(nil)

// New returns an error that is sent to the client with the given HTTP status and code.
func New(status int, code bulkhead.Code, detail string, fields ...*huma.ErrorDetail) error {
	model := &huma.ErrorModel{Status: status, Title: http.StatusText(status), Detail: detail, Errors: fields}
	return &document{ErrorModel: model, Code: code}
}

// NotFound returns a 404 error. Its detail is the formatted sentence, followed by the remedy of code.
func NotFound(code bulkhead.Code, format string, args ...any) error {
	return New(http.StatusNotFound, code, code.Errorf(format, args...).Message)
}

// InvalidParam returns a 422 error for one parameter. reason continues a sentence that starts with
// the parameter's name, as in "is not an email address".
func InvalidParam(param, reason string) error {
	return huma.Error422UnprocessableEntity(param+" "+reason, &huma.ErrorDetail{Location: param, Message: reason})
}

// WithRetryAfter adds a Retry-After header to err, rounded up to whole seconds.
func WithRetryAfter(err error, delay time.Duration) error {
	seconds := int64((delay + time.Second - 1) / time.Second)
	return huma.ErrorWithHeaders(err, http.Header{"Retry-After": {strconv.FormatInt(seconds, 10)}})
}

// FromError converts err into a problem document. The client sees the message of a *bulkhead.Error,
// but no details of other errors. Server errors are logged with action as the message.
func FromError(log *zap.Logger, action string, err error) error {
	if errors.Is(err, cluster.ErrUnknownOutcome) {
		log.Warn(action, zap.Error(err))
		return huma.Error504GatewayTimeout("the change may or may not have been applied; retry with the same Idempotency-Key")
	}
	if errors.Is(err, context.Canceled) {
		return huma.NewError(statusClientClosedRequest, "the client disconnected")
	}

	public := bulkhead.AsError(err)
	status := public.Status()
	if status >= http.StatusInternalServerError {
		log.Error(action, zap.Error(err))
	}
	if public.Kind == bulkhead.InvalidRequest {
		status = http.StatusUnprocessableEntity
	}

	var fields []*huma.ErrorDetail
	if public.Param != "" {
		fields = append(fields, &huma.ErrorDetail{Location: public.Param, Message: public.Message})
	}
	doc := New(status, public.Code, public.Message, fields...)
	if public.RetryAfter > 0 {
		return WithRetryAfter(doc, public.RetryAfter)
	}
	return doc
}

// Status returns the HTTP status with which err is sent, and 200 for nil.
func Status(err error) int {
	if err == nil {
		return http.StatusOK
	}
	if statusErr, ok := errors.AsType[huma.StatusError](err); ok {
		return statusErr.GetStatus()
	}
	return http.StatusInternalServerError
}

// Code returns the code of an error that New created, and "" for other errors.
func Code(err error) bulkhead.Code {
	if doc, ok := errors.AsType[*document](err); ok {
		return doc.Code
	}
	return ""
}

// Write sends a problem document for a request that does not reach an operation.
func Write(w http.ResponseWriter, status int, detail string) {
	w.Header().Set("Content-Type", ContentType)
	w.WriteHeader(status)
	// Encoding fails only if the client has disconnected.
	_ = json.NewEncoder(w).Encode(&huma.ErrorModel{Status: status, Title: http.StatusText(status), Detail: detail})
}

// RedactValues is a huma.Transformer that removes the submitted values from validation errors. A
// malformed body may contain a secret, and responses end up in logs and tickets.
func RedactValues(_ huma.Context, _ string, response any) (any, error) {
	if model, ok := response.(*huma.ErrorModel); ok {
		for _, field := range model.Errors {
			field.Value = nil
		}
	}
	return response, nil
}
