// Package provider is the contract of a provider adapter.
//
// An adapter translates, and only translates: a client's request into the
// provider's, the provider's answer, events and usage back. The worker owns the
// connection, the credential and the clock, so an adapter needs neither network
// nor secrets, and the same code runs linked into the worker or as a plugin
// process in a sandbox of its own.
//
// The worker guarantees to an adapter: the body passed its strict scanner (one
// valid JSON object, no duplicate keys), and one Stream is used by one goroutine
// at a time. It does not trust an adapter: usage is checked, sizes are bounded,
// calls have deadlines.
package provider

import (
	"context"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// Info describes an adapter.
type Info struct {
	Name       string
	Version    string
	Endpoints  []bulkhead.Endpoint
	AuthHeader string // header that carries the credential, e.g. "Authorization"; "" = none
	AuthPrefix string // put before the credential, e.g. "Bearer "
	Local      bool   // the adapter answers itself (echo): the worker calls Answerer instead of dialling
	Options    []Option
}

// Option describes an option of the provider that the adapter knows. Others are refused when
// the provider is applied.
type Option struct {
	Name   string
	Doc    string   // one sentence
	Values []string // the only ones; nil = any text
}

// ClientHeaders are the headers of a client's request that adapters get, in canonical form:
// the versions and features of an API that the client has chosen.
func ClientHeaders() []string {
	return []string{"Anthropic-Version", "Anthropic-Beta", "Openai-Beta"}
}

// Call is one attempt as an adapter sees it.
type Call struct {
	Endpoint     bulkhead.Endpoint
	Model        string            // the provider's model name
	Body         []byte            // the client's body; not to be modified or kept
	ContentType  string            // the body's media type with its parameters; "" = JSON
	Header       map[string]string // the client's, as far as ClientHeaders names them
	Method       string            // HTTP method; "" = POST
	ID           string            // the provider's id of the resource that the path names; "" = none
	Stream       bool              // the client asked for a stream
	IncludeUsage bool              // the client gets the usage: it asked for it in the stream, or for a plain answer
	MaxOutput    int64             // > 0: clamp the request's ceiling of output tokens (of one choice) to this
	Options      map[string]string // the provider's options of the desired state
}

// Request is what to send to the provider.
type Request struct {
	Method      string            // HTTP method; "" = POST
	Path        string            // below the provider's base URL, percent-encoded as it is to be sent, e.g. "/chat/completions"
	Query       string            // encoded, without the question mark
	Header      map[string]string // provider-specific; never a credential
	Body        []byte
	ContentType string   // the body's media type; "" = JSON
	InputBound  int64    // no more prompt tokens than this can be charged; 0 = unknown, the worker then bounds by bytes
	Changed     []string // fields of the client's request that the provider gets otherwise or not at all, such as "seed"; the client is told
	Verbatim    bool     // Answer.Body will be nil, so that a large answer can pass while it comes; unknown to plugins
}

// UpstreamResponse is a provider's complete answer.
type UpstreamResponse struct {
	Status int
	Header map[string]string // in lower case: the type of the content, and what names classes of errors or counts; see the worker's upstream package
	Body   []byte
}

// Response is a complete answer, translated.
type Response struct {
	Body         []byte          // what the client gets; nil = the provider's body unchanged
	ContentType  string          // its media type; "" = JSON
	Usage        *bulkhead.Usage // nil = the provider reported none; 0 for a prompt or an output that it did not count
	UsageInvalid bool            // a part of the report was not believable (negative, fractional, contradictory); Usage is the rest
	Tier         string          // service tier that the provider names in the answer, as price books do; "" = the usual one
	Err          *Failure        // set when the provider answered with an error
}

// Failure is an error of the provider in the gateway's words.
type Failure struct {
	Kind       bulkhead.Kind // what the client may be told
	Code       bulkhead.Code
	Message    string // shown to the client: must not carry a secret or an address
	Param      string // the field of the client's request that is at fault, or ""
	Retryable  bool   // another target, or the same later, may work
	NotCharged bool   // the provider certainly did not charge
	RetryAfter int64  // milliseconds, 0 = unknown
}

// NewFailure returns a Failure with the kind and sentence of the code.
func NewFailure(c bulkhead.Code) *Failure {
	return &Failure{Kind: c.Kind(), Code: c, Message: c.Message()}
}

// ClientError returns f as the error that the client gets.
func (f *Failure) ClientError() *bulkhead.Error {
	return &bulkhead.Error{Kind: f.Kind, Code: f.Code, Message: f.Message, Param: f.Param, RetryAfter: time.Duration(f.RetryAfter) * time.Millisecond}
}

// Delta is what one or more events of a stream became. Data and Terminal are
// this call's events only; the other fields say what is known so far.
type Delta struct {
	Data         []byte          // whole events for the client
	Terminal     []byte          // events that finish the answer (finish_reason, usage, [DONE]): held back until the books are closed, or until Data follows
	Usage        *bulkhead.Usage // what all usage reports say together, as in Answer; nil = none yet
	UsageInvalid bool            // a part of a usage report was not believable
	Tier         string          // as in Answer
	Output       int64           // estimate of output tokens delivered, at least one for each event with text; never above the request's ceiling unless the provider passed it
	Done         bool            // the answer is complete: whatever follows is not read
	Err          *Failure        // the provider reported an error inside the stream; Data and Terminal before it still hold
}

// Adapter translates for one kind of provider. Methods may be called
// concurrently.
type Adapter interface {
	// Info is constant.
	Info() Info
	// Request translates a call. An error of type *bulkhead.Error is shown to
	// the client; any other is an adapter failure (502).
	Request(ctx context.Context, c *Call) (*Request, error)
	// Response translates a complete answer, whatever its status.
	Response(ctx context.Context, c *Call, r *UpstreamResponse) (*Response, error)
	// Stream starts the translation of an event stream that the provider
	// answered with status 200. Of a stream in Amazon's binary frames each message comes
	// as a server-sent event: its name is the :event-type or :exception-type, its data the
	// payload.
	Stream(ctx context.Context, c *Call) (Stream, error)
}

// Stream translates the events of one answer, in order.
type Stream interface {
	// Translate takes one or more complete server-sent events, each ending with
	// its blank line (see Events). The Delta's slices may share memory with
	// events and are valid until the next call. An error means that the stream
	// cannot be understood any more; it is not called again after one.
	//
	// Empty events say that the provider sends no more, properly or not. If what it
	// sent is a complete answer, the Delta has Done set, and what a client still
	// misses of the answer's protocol is in Terminal. Else the answer was cut.
	Translate(events []byte) (Delta, error)
	// Close releases the stream; it is called exactly once.
	Close()
}

// Responder is implemented by adapters with Info.Local: they produce the
// provider's answer themselves. Emit gets the provider's body (plain answers)
// or its events one by one; it fails when the client is gone.
type Responder interface {
	Respond(ctx context.Context, c *Call, r *Request, emit func(status int, data []byte) error) error
}
