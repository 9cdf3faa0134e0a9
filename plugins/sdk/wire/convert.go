package wire

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// FromInfo converts an adapter's description to its protobuf message.
func FromInfo(i provider.Info) *Info {
	w := &Info{Name: i.Name, Version: i.Version, AuthHeader: i.AuthHeader, AuthPrefix: i.AuthPrefix, Local: i.Local}
	for _, e := range i.Endpoints {
		w.Endpoints = append(w.Endpoints, string(e))
	}
	for _, o := range i.Options {
		w.Options = append(w.Options, &Option{Name: o.Name, Doc: o.Doc, Values: o.Values})
	}
	return w
}

// Provider converts the protobuf message back to the type that adapters use. It reverses FromInfo.
func (w *Info) Provider() provider.Info {
	i := provider.Info{
		Name:       w.GetName(),
		Version:    w.GetVersion(),
		AuthHeader: w.GetAuthHeader(),
		AuthPrefix: w.GetAuthPrefix(),
		Local:      w.GetLocal(),
	}
	for _, e := range w.GetEndpoints() {
		i.Endpoints = append(i.Endpoints, bulkhead.Endpoint(e))
	}
	for _, o := range w.GetOptions() {
		i.Options = append(i.Options, provider.Option{Name: o.GetName(), Doc: o.GetDoc(), Values: o.GetValues()})
	}
	return i
}

// FromCall converts a client's request (provider.Call) to its protobuf message. The body is not copied.
func FromCall(c *provider.Call) *Call {
	return &Call{
		Endpoint: string(c.Endpoint), Model: c.Model, Body: c.Body, Stream: c.Stream,
		IncludeUsage: c.IncludeUsage, MaxOutput: c.MaxOutput, Options: c.Options,
		Type: c.ContentType, Header: c.Header, Method: c.Method, Id: c.ID,
	}
}

// Provider converts the protobuf message back to the type that adapters use. It reverses FromCall.
func (w *Call) Provider() *provider.Call {
	return &provider.Call{
		Endpoint: bulkhead.Endpoint(w.GetEndpoint()), Model: w.GetModel(), Body: w.GetBody(), Stream: w.GetStream(),
		IncludeUsage: w.GetIncludeUsage(), MaxOutput: w.GetMaxOutput(), Options: w.GetOptions(),
		ContentType: w.GetType(), Header: w.GetHeader(), Method: w.GetMethod(), ID: w.GetId(),
	}
}

// FromRequest converts an upstream request to its protobuf message. The body is not copied.
func FromRequest(r *provider.Request) *RequestReply {
	return &RequestReply{
		Method: r.Method, Path: r.Path, Query: r.Query, Header: r.Header, Body: r.Body, Type: r.ContentType,
		InputBound: r.InputBound, Changed: r.Changed,
	}
}

// Provider converts the protobuf message back to the type that adapters use. It reverses FromRequest.
func (w *RequestReply) Provider() *provider.Request {
	return &provider.Request{
		Method: w.GetMethod(), Path: w.GetPath(), Query: w.GetQuery(), Header: w.GetHeader(), Body: w.GetBody(), ContentType: w.GetType(),
		InputBound: w.GetInputBound(), Changed: w.GetChanged(),
	}
}

// FromResponse converts a translated response to its protobuf message. The body is not copied.
func FromResponse(a *provider.Response) *ResponseReply {
	return &ResponseReply{
		Body:         a.Body,
		Type:         a.ContentType,
		Replace:      a.Body != nil,
		Usage:        FromUsage(a.Usage),
		UsageInvalid: a.UsageInvalid,
		Tier:         a.Tier,
		Failure:      FromFailure(a.Err),
	}
}

// Provider converts the protobuf message back to the type that adapters use. It reverses FromResponse.
func (w *ResponseReply) Provider() *provider.Response {
	a := &provider.Response{
		ContentType:  w.GetType(),
		Usage:        w.GetUsage().Provider(),
		UsageInvalid: w.GetUsageInvalid(),
		Tier:         w.GetTier(),
		Err:          w.GetFailure().Provider(),
	}
	if w.GetReplace() {
		a.Body = append([]byte{}, w.GetBody()...)
	}
	return a
}

// FromDelta converts a translated batch of stream events to its protobuf message, without copying the events.
func FromDelta(d *provider.Delta) *Delta {
	return &Delta{
		Data: d.Data, Terminal: d.Terminal, Usage: FromUsage(d.Usage), UsageInvalid: d.UsageInvalid, Tier: d.Tier,
		Output: d.Output, Done: d.Done, Failure: FromFailure(d.Err),
	}
}

// Provider converts the protobuf message back to the type that adapters use. It reverses FromDelta.
func (w *Delta) Provider() provider.Delta {
	return provider.Delta{
		Data: w.GetData(), Terminal: w.GetTerminal(), Usage: w.GetUsage().Provider(), UsageInvalid: w.GetUsageInvalid(), Tier: w.GetTier(),
		Output: w.GetOutput(), Done: w.GetDone(), Err: w.GetFailure().Provider(),
	}
}

// FromUsage converts token usage to its protobuf message. It returns nil if u is nil.
func FromUsage(u *bulkhead.Usage) *Usage {
	if u == nil {
		return nil
	}
	w := &Usage{Input: u.Input, CacheRead: u.CacheRead, CacheWrite: u.CacheWrite, Output: u.Output, Reasoning: u.Reasoning}
	for c := bulkhead.ClassReasoning + 1; c < bulkhead.NumClasses; c++ {
		if n := *u.Counter(c); n != 0 {
			if w.More == nil {
				w.More = map[string]int64{}
			}
			w.More[c.Name()] = n
		}
	}
	return w
}

// Provider converts the protobuf message back to the type that adapters use. It reverses FromUsage.
func (w *Usage) Provider() *bulkhead.Usage {
	if w == nil {
		return nil
	}
	u := &bulkhead.Usage{Input: w.Input, CacheRead: w.CacheRead, CacheWrite: w.CacheWrite, Output: w.Output, Reasoning: w.Reasoning}
	for c := bulkhead.ClassReasoning + 1; c < bulkhead.NumClasses; c++ {
		*u.Counter(c) = w.More[c.Name()]
	}
	return u
}

// FromFailure converts a provider's failure to its protobuf message. It returns nil if f is nil.
func FromFailure(f *provider.Failure) *Failure {
	if f == nil {
		return nil
	}
	return &Failure{
		Kind: uint32(f.Kind), Code: string(f.Code), Message: f.Message,
		Retryable: f.Retryable, NotCharged: f.NotCharged, RetryAfterMs: f.RetryAfter, Param: f.Param,
		ProviderMessage: f.ProviderMessage, ProviderCode: f.ProviderCode,
	}
}

// Provider converts the protobuf message back to the type that adapters use. It reverses FromFailure. A
// kind above 255 becomes 255, which is not a defined kind.
func (w *Failure) Provider() *provider.Failure {
	if w == nil {
		return nil
	}
	return &provider.Failure{
		Kind: bulkhead.Kind(min(w.Kind, 255)), Code: bulkhead.Code(w.Code), Message: w.Message,
		Retryable: w.Retryable, NotCharged: w.NotCharged, RetryAfter: w.RetryAfterMs, Param: w.Param,
		ProviderMessage: w.ProviderMessage, ProviderCode: w.ProviderCode,
	}
}

// FromError converts a client-facing error to its protobuf message. The underlying cause is not transmitted.
func FromError(e *bulkhead.Error) *Error {
	return &Error{Kind: uint32(e.Kind), Code: string(e.Code), Message: e.Message, Param: e.Param}
}

// Provider converts the protobuf message back to the type that adapters use. It reverses FromError; nil stays nil.
func (w *Error) Provider() *bulkhead.Error {
	if w == nil {
		return nil
	}
	return &bulkhead.Error{Kind: bulkhead.Kind(min(w.Kind, 255)), Code: bulkhead.Code(w.Code), Message: w.Message, Param: w.Param}
}
