package bulkhead

import (
	"encoding/json"
	"strings"
)

// APIFormat identifies the API that a client speaks, and so the JSON format of its errors.
type APIFormat uint8

// The API formats.
const (
	OpenAI          APIFormat = iota // {"error":{"message","type","param","code","request_id"}}
	Anthropic                        // {"type":"error","error":{"type","message"},"request_id"}
	OpenAIResponses                  // like OpenAI, but with its own stream error events and UpstreamRefused code
)

// responsesAPIOverloadedCode is the code of the Responses API that makes Codex stop retrying and
// suggest another model.
const responsesAPIOverloadedCode Code = "server_is_overloaded"

// OpenAIErrorDetail is the "error" object of an error response in OpenAI's API.
type OpenAIErrorDetail struct {
	Message   string      `json:"message"`
	Type      string      `json:"type"`
	Param     *string     `json:"param"`
	Code      *Code       `json:"code"`
	RequestID RequestID   `json:"request_id,omitempty"`
	Details   *errorCodes `json:"details,omitempty"`
}

// openAIErrorBody is an error response in OpenAI's API.
type openAIErrorBody struct {
	Error OpenAIErrorDetail `json:"error"`
}

// anthropicErrorBody is an error response in Anthropic's API.
type anthropicErrorBody struct {
	Type      string               `json:"type"`
	Error     anthropicErrorDetail `json:"error"`
	RequestID RequestID            `json:"request_id,omitempty"`
}

// anthropicErrorDetail is the "error" object of an anthropicErrorBody.
type anthropicErrorDetail struct {
	Type    string      `json:"type"`
	Message string      `json:"message"`
	Details *errorCodes `json:"details,omitempty"`
}

// errorCodes carries Bulkhead's error code and the provider's, where the API has no code field or that field
// holds another code than Bulkhead's.
type errorCodes struct {
	ErrorCode    Code   `json:"error_code"`
	ProviderCode string `json:"provider_code,omitempty"`
}

// Body returns the JSON response body for e in the given format, without a trailing newline.
func (e *Error) Body(format APIFormat, id RequestID) []byte {
	if format == Anthropic {
		detail := anthropicErrorDetail{Type: e.Kind.spec().anthropicType, Message: e.Message, Details: e.codes()}
		return mustMarshal(anthropicErrorBody{Type: "error", Error: detail, RequestID: id})
	}

	detail := e.OpenAIDetail(id)
	if format == OpenAIResponses && e.Kind == UpstreamRefused {
		// The Codex CLI retries a 5xx response 30 times unless it has this error code.
		detail.Code = new(responsesAPIOverloadedCode)
		detail.Details = e.codes()
	}
	return mustMarshal(openAIErrorBody{detail})
}

// OpenAIDetail returns e as the error object of OpenAI's API.
func (e *Error) OpenAIDetail(id RequestID) OpenAIErrorDetail {
	detail := OpenAIErrorDetail{Message: e.Message, Type: e.Kind.spec().openAIType, RequestID: id}
	if e.Param != "" {
		detail.Param = &e.Param
	}
	if e.Code != "" {
		detail.Code = new(e.clientCode())
	}
	if e.ProviderCode != "" {
		detail.Details = e.codes()
	}
	return detail
}

func (e *Error) codes() *errorCodes {
	return &errorCodes{ErrorCode: e.Code, ProviderCode: e.ProviderCode}
}

// clientCode returns the value of the field "code". That is the provider's code if there is one, so that SDKs can act
// on it as they would without a gateway. There are two exceptions: agents need Bulkhead's uniform code for a prompt
// that is too long, and a provider must not be able to report a problem with the client's key, limits or permissions.
func (e *Error) clientCode() Code {
	code := Code(e.ProviderCode)
	if code == "" || e.Code == CodeContextLengthExceeded {
		return e.Code
	}

	switch code {
	case CodeContentFilter, CodeInvalidJSON, CodeInvalidRequest, CodeInvalidType, CodeInvalidValue, CodeMissingRequiredParameter,
		CodeModelNotFound, CodeUnknownParameter, CodeUnsupportedParameter:
		return code // providers use these codes with the same meaning as Bulkhead
	}
	if Code(strings.ToLower(e.ProviderCode)).IsDefined() {
		return e.Code
	}
	return code
}

// ResponsesCode returns the code that OpenAI's Responses API uses for e in a failed response.
// Agents act on it: Codex retries after server_error and rate_limit_exceeded, and stops after the
// others (codex-rs/codex-api/src/sse/responses_error.rs).
func (e *Error) ResponsesCode() Code {
	switch e.Kind {
	case RateLimited:
		return "rate_limit_exceeded"
	case QuotaExhausted:
		return "insufficient_quota"
	case UpstreamRefused:
		if e.Code == CodeUpstreamQuotaExhausted {
			return "insufficient_quota"
		}
		return responsesAPIOverloadedCode
	case Internal, Upstream, Unavailable, UpstreamTimeout:
		if e.Code == CodeUpstreamOverloaded {
			return responsesAPIOverloadedCode
		}
		return "server_error"
	case InvalidRequest:
		code := e.clientCode()
		definedByAPI := code == CodeContextLengthExceeded || strings.Contains(string(code), "image") ||
			strings.HasSuffix(string(code), "_policy")
		if definedByAPI {
			return code
		}
	}
	return "invalid_prompt"
}

// mustMarshal returns the JSON encoding of an error body, which cannot fail for these types.
func mustMarshal(body any) []byte {
	encoded, err := json.Marshal(body)
	if err != nil {
		panic("internal error: encode error body: " + err.Error())
	}
	return encoded
}
