package bulkhead_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// The underlying cause is for the operator's log and must not appear in either API format.
func TestErrorResponseNeverRevealsUnderlyingInternalError(t *testing.T) {
	e := (&bulkhead.Error{Kind: bulkhead.Upstream, Code: "upstream_failed", Message: "The provider failed."}).WithCause(errors.New("secret 10.0.0.7"))
	for _, shape := range []bulkhead.APIFormat{bulkhead.OpenAI, bulkhead.Anthropic} {
		if body := string(e.Body(shape, "req_1")); strings.Contains(body, "secret") {
			t.Errorf("shape %d shows the detail: %s", shape, body)
		}
	}
	if inner := bulkhead.AsError(errors.New("disk /var/x")); strings.Contains(string(inner.Body(bulkhead.OpenAI, "")), "disk") {
		t.Error("an unknown error shows its text")
	}
}

// OpenAI's SDKs fail to parse an error body that lacks one of the standard JSON keys.
func TestOpenAIErrorBodyHasEveryJSONKeyThatSDKsRequire(t *testing.T) {
	var got struct{ Error map[string]any }
	if err := json.Unmarshal((&bulkhead.Error{Kind: bulkhead.InvalidRequest, Message: "x"}).Body(bulkhead.OpenAI, "req_1"), &got); err != nil {
		t.Fatal(err)
	}
	for _, k := range []string{"message", "type", "param", "code", "request_id"} {
		if _, ok := got.Error[k]; !ok {
			t.Errorf("error body has no %q", k)
		}
	}
}

// The Codex CLI (0.177) retries a 5xx response 30 times unless its error code is server_is_overloaded.
func TestProviderRefusalUsesErrorCodeThatStopsCodexCLIFromRetrying(t *testing.T) {
	e := bulkhead.NewError(bulkhead.CodeUpstreamAuthFailed, "No.")
	const want = `{"error":{"message":"No.","type":"server_error","param":null,"code":"server_is_overloaded","request_id":"req_1","details":{"error_code":"upstream_auth_failed"}}}`
	if got := string(e.Body(bulkhead.OpenAIResponses, "req_1")); got != want || e.Status() != http.StatusServiceUnavailable {
		t.Errorf("%d %s", e.Status(), got)
	}
	if got := string(e.Body(bulkhead.OpenAI, "req_1")); strings.Contains(got, "overloaded") {
		t.Errorf("chat completions: %s", got)
	}
}

func TestInfrastructureErrorsHaveStatus5xx(t *testing.T) {
	for _, k := range []bulkhead.Kind{bulkhead.Internal, bulkhead.Upstream, bulkhead.UpstreamRefused, bulkhead.Unavailable, bulkhead.UpstreamTimeout} {
		if s := (&bulkhead.Error{Kind: k}).Status(); s < 500 {
			t.Errorf("kind %d answers %d", k, s)
		}
	}
}

func TestRetryHeadersDependOnErrorKind(t *testing.T) {
	h := http.Header{}
	(&bulkhead.Error{Kind: bulkhead.RateLimited, RetryAfter: 1500 * time.Millisecond}).SetHeader(h)
	if h.Get("Retry-After") != "2" || h.Get("Retry-After-Ms") != "1500" {
		t.Errorf("rate limited: %v", h)
	}
	for _, k := range []bulkhead.Kind{bulkhead.QuotaExhausted, bulkhead.UpstreamRefused} {
		h = http.Header{}
		(&bulkhead.Error{Kind: k, Code: "x", Message: "x", RetryAfter: time.Hour}).SetHeader(h)
		if h.Get("Retry-After") != "" || h.Get("X-Should-Retry") != "false" {
			t.Errorf("kind %d: %v: a client would ask again, or sleep until the end of the month", k, h)
		}
	}
	for _, k := range []bulkhead.Kind{bulkhead.RateLimited, bulkhead.Unavailable, bulkhead.Upstream} {
		h = http.Header{}
		(&bulkhead.Error{Kind: k}).SetHeader(h)
		if len(h) != 1 {
			t.Errorf("kind %d: %v though nobody knows when to ask again", k, h)
		}
	}
}

func TestProviderCodeReachesClientUnlessItImitatesGatewayCode(t *testing.T) {
	for _, tc := range []struct {
		code         bulkhead.Code
		providerCode string
		want         string
	}{
		{bulkhead.CodeUpstreamInvalidRequest, "tool_use_failed", "tool_use_failed"},
		{bulkhead.CodeUpstreamInvalidRequest, "invalid_value", "invalid_value"},
		{bulkhead.CodeUpstreamInvalidRequest, "daily_cost_exceeded", "upstream_invalid_request"},
		{bulkhead.CodeUpstreamInvalidRequest, "KEY_REVOKED", "upstream_invalid_request"},
		{bulkhead.CodeContextLengthExceeded, "model_max_prompt_tokens_exceeded", "context_length_exceeded"},
	} {
		e := tc.code.Err()
		e.ProviderCode = tc.providerCode
		if body := string(e.Body(bulkhead.OpenAI, "")); !strings.Contains(body, `"code":"`+tc.want+`"`) {
			t.Errorf("%s: got %s, want the code %s", tc.providerCode, body, tc.want)
		}

		details := `"details":{"error_code":"` + string(tc.code) + `","provider_code":"` + tc.providerCode + `"}`
		for _, format := range []bulkhead.APIFormat{bulkhead.OpenAI, bulkhead.Anthropic, bulkhead.OpenAIResponses} {
			if body := string(e.Body(format, "")); !strings.Contains(body, details) {
				t.Errorf("%s: got %s, want %s", tc.providerCode, body, details)
			}
		}
	}
}
