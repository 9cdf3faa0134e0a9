// Package provider defines the interface between the worker and a provider adapter.
//
// An adapter only translates: a client's request to the provider's API, and the provider's
// response, events and usage back. The worker owns the connection, the credential and the timeouts.
// An adapter therefore needs neither network nor secrets, and the same code can be linked into the
// worker or run as a plugin process in its own sandbox (see package sdk).
//
// The worker guarantees that a JSON body is one valid object without duplicate keys, and that a
// Stream is used by one goroutine at a time. It does not trust an adapter: it validates usage,
// limits sizes, and sets deadlines on calls.
package provider

import (
	"context"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// Adapter translates between the clients' APIs and the API of one kind of provider. Its methods
// must be safe for concurrent use.
type Adapter interface {
	// Info describes the adapter. It must always return the same value.
	Info() Info

	// Request translates c to an upstream request. An error of type *bulkhead.Error is shown to
	// the client. Any other error is reported as an adapter failure with status 502.
	Request(ctx context.Context, c *Call) (*Request, error)

	// Response translates a complete upstream response with any HTTP status.
	Response(ctx context.Context, c *Call, r *UpstreamResponse) (*Response, error)

	// Stream starts translating an upstream event stream that has status 200. The worker
	// converts each message of Amazon's binary event stream to a server-sent event whose name
	// is the :event-type or :exception-type header and whose data is the payload.
	Stream(ctx context.Context, c *Call) (Stream, error)
}

// Stream translates the events of one upstream response, in order.
type Stream interface {
	// Translate translates one or more complete server-sent events, each ending with a blank
	// line. The slices in the Delta may share memory with events and are valid until the next
	// call. An error means that the stream is invalid; Translate is not called again after it.
	//
	// The worker passes no events once the upstream body has ended, normally or not. If the
	// response is complete, the Delta must then have Done set and hold the remaining events of
	// the client's protocol in Terminal. Otherwise the response counts as truncated.
	Translate(events []byte) (Delta, error)

	// Close releases the stream's resources. It is called exactly once.
	Close()
}

// Responder is implemented by an adapter that sets Info.Local and generates responses itself
// instead of having the worker call a provider.
type Responder interface {
	// Respond generates the upstream response to r. It calls emit once with the whole body, or
	// once for each event of a stream. emit fails if the client has disconnected.
	Respond(ctx context.Context, c *Call, r *Request, emit func(status int, data []byte) error) error
}

// Info describes an adapter.
type Info struct {
	Name       string
	Version    string
	Endpoints  []bulkhead.Endpoint // client endpoints that the adapter serves
	AuthHeader string              // header in which the worker sends the credential; empty if none is needed
	AuthPrefix string              // text before the credential, such as "Bearer "
	Local      bool                // the adapter implements Responder and needs no upstream connection
	Options    []Option
}

// Option describes a setting that the adapter accepts in a Provider manifest. A manifest with any
// other option is rejected.
type Option struct {
	Name   string
	Doc    string   // one-sentence description
	Values []string // allowed values; nil allows any text
}

// ClientHeaders returns the canonical names of the client's request headers that adapters receive.
// They select the version and the beta features of an API.
func ClientHeaders() []string {
	return []string{"Anthropic-Version", "Anthropic-Beta", "Openai-Beta"}
}

// Call is a client's request, as routed to one provider and model.
type Call struct {
	Endpoint     bulkhead.Endpoint
	Model        string            // the model's name at the provider
	Body         []byte            // the client's body; the adapter must not modify or retain it
	ContentType  string            // media type of Body with its parameters; empty for JSON
	Header       map[string]string // the client's headers that ClientHeaders lists
	Method       string            // HTTP method; empty for POST
	ID           string            // the provider's ID of the resource in the path, if any
	Stream       bool              // the client asked for a stream
	IncludeUsage bool              // the client expects usage: it asked for it, or the response is not streamed
	MaxOutput    int64             // if positive, the adapter must limit the output of each choice to this many tokens
	Options      map[string]string // options from the Provider manifest
}

// Request is the HTTP request that the worker sends to the provider.
type Request struct {
	Method      string            // HTTP method; empty for POST
	Path        string            // percent-encoded path below the provider's base URL, such as "/chat/completions"
	Query       string            // encoded query, without the question mark
	Header      map[string]string // provider-specific headers; never a credential
	Body        []byte
	ContentType string // media type of Body; empty for JSON

	// InputBound is an upper bound of the prompt tokens that the provider can charge. If it is
	// 0, the worker derives a bound from the size of the body.
	InputBound int64

	// Changed lists the fields of the client's request that were adapted or dropped, such as
	// "seed". The client receives them in x-bulkhead-changed.
	Changed []string

	// Verbatim promises that the adapter will not change the provider's response body (Response.Body will
	// be nil), which lets the worker forward a large response while it arrives. It is ignored for plugins.
	Verbatim bool
}

// UpstreamResponse is a complete HTTP response from a provider.
type UpstreamResponse struct {
	Status int

	// Header holds the content type and the headers that report error types or token counts,
	// by lowercase name.
	Header map[string]string

	Body []byte
}

// Response is a complete response after translation.
type Response struct {
	Body        []byte // body for the client; nil forwards the upstream body unchanged
	ContentType string // media type of Body; empty for JSON

	// Usage is nil if the provider reported none. Its prompt or output count is 0 if the
	// provider did not report that count.
	Usage *bulkhead.Usage

	// UsageInvalid is true if part of the usage report was negative, fractional or
	// contradictory. Usage then holds the remaining counts.
	UsageInvalid bool

	Tier string   // service tier as price books name it; empty for the default tier
	Err  *Failure // set if the provider returned an error
}

// Failure is a provider's error, classified for the gateway.
//
// The adapter passes on the provider's words unchanged. The worker, which knows the credentials, redacts and shortens
// them. It shows them to the client if the request was at fault, and keeps them in the tenant's request log.
type Failure struct {
	Kind       bulkhead.Kind // determines the HTTP status for the client
	Code       bulkhead.Code // recorded in the receipt, so it must not be taken from the provider's response
	Message    string        // the adapter's own description, which the client always sees
	Param      string        // field of the client's request that caused the error, if any
	Retryable  bool          // another provider or model, or a later attempt, may succeed
	NotCharged bool          // the provider certainly did not charge for the attempt
	RetryAfter int64         // delay before a retry in milliseconds; 0 if unknown

	ProviderMessage string // the provider's text: valid UTF-8 of at most MaxProviderMessageBytes, or empty
	ProviderCode    string // the provider's own error code, if any
}

// MaxProviderMessageBytes is the maximum length of Failure.ProviderMessage.
const MaxProviderMessageBytes = 4 << 10

// NewFailure returns a Failure with the given code and its kind and default message.
func NewFailure(c bulkhead.Code) *Failure {
	return &Failure{Kind: c.Kind(), Code: c, Message: c.Message()}
}

// ClientError converts f to an error for the client, without the provider's message and code.
func (f *Failure) ClientError() *bulkhead.Error {
	return &bulkhead.Error{
		Kind:       f.Kind,
		Code:       f.Code,
		Message:    f.Message,
		Param:      f.Param,
		RetryAfter: time.Duration(f.RetryAfter) * time.Millisecond,
	}
}

// Delta is the translation of a batch of stream events. Data and Terminal belong to this batch
// only. The other fields describe the whole response so far.
type Delta struct {
	Data []byte // complete events to send to the client

	// Terminal holds the events that end the response, such as finish_reason, usage and [DONE].
	// The worker holds them back until the usage is recorded, or until more Data follows.
	Terminal []byte

	Usage        *bulkhead.Usage // token usage that the provider has reported so far; nil if none
	UsageInvalid bool            // part of the reported usage was negative, fractional or contradictory
	Tier         string          // service tier that the provider reported; empty for the default tier
	Output       int64           // estimate of the output tokens delivered so far; see OutputEstimator
	Done         bool            // the response is complete, and further events are not read

	// Err is set if the provider reported an error inside the stream. Data and Terminal still
	// hold the events that preceded it.
	Err *Failure
}
