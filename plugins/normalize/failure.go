package normalize

import (
	"bytes"
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// ParseFailure classifies a provider's error response and extracts its message, code and parameter. The
// body may be JSON, HTML or plain text. The failure is marked as not charged, because providers charge only
// for 2xx responses.
func ParseFailure(status int, body []byte) *provider.Failure {
	var lines strings.Builder
	lines.WriteByte('\n')
	flattenJSON(&lines, "error", body, 0)
	flattened := lines.String()
	code, captures := matchErrorPatterns(flattened)
	if code == "" || status == 402 {
		code = codeForStatus(status)
	}

	text := parseErrorText(body)
	param := cmp.Or(text.param, captures["field"])
	blamesOtherField := param != "" && param != "model"
	if code == bulkhead.CodeUpstreamNotFound && (blamesOtherField || strings.Contains(flattened, " with id '")) {
		// The model exists; it is an ID in the client's request that the provider did not find.
		code = bulkhead.CodeUpstreamReferenceUnknown
	}

	f := provider.NewFailure(code)
	f.NotCharged = true
	f.ProviderMessage = text.message()
	f.ProviderCode = strings.ToValidUTF8(text.code, "")
	f.Param = strings.ToValidUTF8(param, "")
	f.RetryAfter = parseRetryDelay(captures["wait"]).Milliseconds()
	if f.RetryAfter == 0 && (code == bulkhead.CodeUpstreamConflict || strings.Contains(flattened, "=Loading model\n")) {
		f.RetryAfter = defaultRetryAfter.Milliseconds()
	}

	switch f.Kind {
	case bulkhead.InvalidRequest, bulkhead.NotFound, bulkhead.Conflict, bulkhead.TooLarge, bulkhead.UnsupportedMedia:
		f.Message = messageWithLimit(code, captures["limit"], captures["given"])
	default:
		f.Retryable = true
	}
	return f
}

// defaultRetryAfter is the delay suggested for short-lived conditions for which the provider gives
// none, such as a locked conversation or a model that llama.cpp is still loading.
const defaultRetryAfter = 5 * time.Second

// ParseInlineFailure classifies an error object that arrived in a response or stream with status
// 200. The provider may have generated tokens before the error, so pass the result to MarkUncharged.
func ParseInlineFailure(errorObject []byte) *provider.Failure {
	return ParseFailure(inlineStatus(errorObject), errorObject)
}

// inlineStatus returns the HTTP status that an error object stands for. Its "code" field often holds that status.
func inlineStatus(errorObject []byte) int {
	code := bytes.Trim(rawjson.Find(errorObject, "code"), `"`)
	if status, _ := rawjson.TokenCount(code); status >= 400 && status <= 599 {
		return int(status)
	}

	errorType, _ := rawjson.String(rawjson.Find(errorObject, "type"))
	switch {
	case errorType == "invalid_request_error", invalidRequestCodePattern().Match(code):
		return 400
	case errorType == "not_found_error":
		return 404
	case errorType == "request_too_large":
		return 413
	}
	return 500
}

// InvalidResponse returns the retryable failure for a provider response that cannot be parsed.
func InvalidResponse() *provider.Failure {
	f := provider.NewFailure(bulkhead.CodeUpstreamInvalidResponse)
	f.Retryable = true
	return f
}

// codeForStatus returns the error code for an HTTP status, for use when the body matches no pattern.
func codeForStatus(status int) bulkhead.Code {
	switch status {
	case 400, 422:
		return bulkhead.CodeUpstreamInvalidRequest
	case 401, 403:
		return bulkhead.CodeUpstreamAuthFailed
	case 402:
		return bulkhead.CodeUpstreamQuotaExhausted
	case 404:
		return bulkhead.CodeUpstreamNotFound
	case 409:
		return bulkhead.CodeUpstreamConflict
	case 413:
		return bulkhead.CodeUpstreamTooLarge
	case 415:
		return bulkhead.CodeUpstreamUnsupportedMedia
	case 429:
		return bulkhead.CodeUpstreamRateLimited
	case 408, 504, 524:
		return bulkhead.CodeUpstreamTimeout
	case 425, 503, 529:
		return bulkhead.CodeUpstreamOverloaded
	}
	if status >= 500 {
		return bulkhead.CodeUpstreamError
	}
	return bulkhead.CodeUpstreamUnexpectedStatus
}

// messageWithLimit returns the message for code. If the request exceeds a size limit, the message states the limit and
// the given size in the same words for every provider. Either number may be empty.
//
// Coding agents compact their conversation when they find certain phrases, and parse the numbers
// in them. Claude Code matches "prompt is too long: N tokens > M", opencode and Cline match
// "maximum context length is M tokens", qwen-code matches either, and Codex matches the code.
func messageWithLimit(code bulkhead.Code, limit, given string) string {
	if code == bulkhead.CodeUpstreamTooLarge && limit != "" && given != "" {
		return code.Errorf("The request has a size of %.20s, and the provider's limit is %.20s.", given, limit).Message
	}
	if code != bulkhead.CodeContextLengthExceeded || limit == "" {
		return code.Message()
	}

	maximum, _ := strconv.Atoi(limit)
	tokens, _ := strconv.Atoi(given)
	if tokens <= maximum { // missing, or the provider's count excludes the requested output
		return code.Errorf("Prompt is too long. This model's maximum context length is %d tokens.", maximum).Message
	}
	return code.Errorf("Prompt is too long: %d tokens > %d maximum. This model's maximum context length is %d tokens. "+
		"However, you requested %d tokens.", tokens, maximum, maximum, tokens).Message
}

// parseRetryDelay parses a delay such as "1.5s", "1m23.4s", "26 seconds", or a bare number of
// seconds. It returns 0 for any other text.
func parseRetryDelay(text string) time.Duration {
	text = strings.NewReplacer(
		" ", "", "milliseconds", "ms",
		"seconds", "s", "second", "s",
		"minutes", "m", "minute", "m",
		"hours", "h", "hour", "h",
	).Replace(text)
	d, err := time.ParseDuration(text)
	if err != nil {
		d, _ = time.ParseDuration(text + "s")
	}
	return d
}

// MarkUncharged sets f.NotCharged according to whether the provider delivered no text and reported
// no usage before the failure. It returns f.
func MarkUncharged(f *provider.Failure, textBytes int64, r *UsageReports) *provider.Failure {
	f.NotCharged = textBytes == 0 && r.mergedUsage.Total() == 0
	return f
}
