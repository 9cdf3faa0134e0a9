package normalize

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// ParseFailure classifies a provider's error response. request is the body that caused it. The
// failure is marked as not charged, because providers charge only for 2xx responses.
//
// The provider's text is not passed on, because it may quote a credential or an address. The
// message contains only the numbers that errorPatterns extracts and field names that occur in
// request.
func ParseFailure(status int, body, request []byte) *provider.Failure {
	var lines strings.Builder
	lines.WriteByte('\n')
	flattenJSON(&lines, "error", body, 0)
	text := lines.String()
	code, captures := matchErrorPatterns(text)
	if code == "" || status == 402 {
		code = codeForStatus(status)
	}

	field := captures["field"]
	if !fieldOccursIn(field, request) {
		field = ""
	}
	blamesOtherField := field != "" && field != "model"
	if code == bulkhead.CodeUpstreamNotFound && (blamesOtherField || strings.Contains(text, " with id '")) {
		// The model exists; it is an ID in the client's request that the provider did not find.
		code = bulkhead.CodeUpstreamReferenceUnknown
	}

	f := provider.NewFailure(code)
	f.NotCharged = true
	f.RetryAfter = parseRetryDelay(captures["wait"]).Milliseconds()
	if f.RetryAfter == 0 && (code == bulkhead.CodeUpstreamConflict || strings.Contains(text, "=Loading model\n")) {
		f.RetryAfter = defaultRetryAfter.Milliseconds()
	}

	switch f.Kind {
	case bulkhead.InvalidRequest, bulkhead.NotFound, bulkhead.Conflict, bulkhead.TooLarge, bulkhead.UnsupportedMedia:
		f.Param = field
		f.Message = clientMessage(f, field, captures)
		if openAICode := captures["code"]; openAICode != "" && code != bulkhead.CodeContextLengthExceeded {
			f.Code = bulkhead.Code(openAICode)
		}
	default:
		f.Retryable = true
	}
	return f
}

// defaultRetryAfter is the delay suggested for short-lived conditions for which the provider gives
// none, such as a locked conversation or a model that llama.cpp is still loading.
const defaultRetryAfter = 5 * time.Second

// ParseInlineFailure classifies an error object that arrived in a response or stream with status
// 200. Its "code" field often holds the HTTP status that it stands for. The provider may have
// generated tokens before the error, so pass the result to MarkUncharged.
func ParseInlineFailure(errorObject []byte) *provider.Failure {
	status, _ := rawjson.TokenCount(bytes.Trim(rawjson.Find(errorObject, "code"), `"`))
	if status < 400 || status > 599 {
		status = 500
	}
	return ParseFailure(int(status), errorObject, nil)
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

// clientMessage returns the message of f, extended by the field and limits that the client needs
// to fix its request.
//
// Coding agents compact their conversation when they find certain phrases, and parse the numbers
// in them. Claude Code matches "prompt is too long: N tokens > M", opencode and Cline match
// "maximum context length is M tokens", qwen-code matches either, and Codex matches the code.
func clientMessage(f *provider.Failure, field string, captures map[string]string) string {
	limit, given := captures["limit"], captures["given"]
	if f.Code == bulkhead.CodeContextLengthExceeded {
		if limit == "" {
			return f.Message
		}
		maximum, _ := strconv.Atoi(limit)
		if n, _ := strconv.Atoi(given); n <= maximum { // missing, or the provider's count excludes the requested output
			return "Prompt is too long. This model's maximum context length is " + limit +
				" tokens. Please reduce the length of the messages."
		}
		return "Prompt is too long: " + given + " tokens > " + limit + " maximum. This model's maximum context length is " + limit +
			" tokens. However, you requested " + given + " tokens. Please reduce the length of the messages."
	}
	if say := captures["say"]; say != "" {
		return strings.TrimPrefix(field+": ", ": ") + say + "."
	}
	var parts []string
	for _, p := range [...][2]string{{"field ", field}, {"limit ", limit}, {"given ", given}, {"better use ", captures["use"]}} {
		if p[1] != "" {
			parts = append(parts, p[0]+p[1])
		}
	}
	if parts == nil {
		return f.Message
	}
	return strings.TrimSuffix(f.Message, ".") + ": " + strings.Join(parts, ", ") + "."
}

// fieldOccursIn reports whether each name in a field path such as "tools[0].function" occurs in
// request or is a well-known field. This keeps arbitrary provider text out of the message.
// Anthropic inserts "custom" into the path of a tool.
func fieldOccursIn(field string, request []byte) bool {
	wellKnown := []string{"model", "messages", "input", "prompt", "max_tokens", "max_completion_tokens", "max_output_tokens", "custom"}
	for name := range strings.FieldsFuncSeq(field, func(r rune) bool { return strings.ContainsRune(".[]", r) }) {
		_, err := strconv.ParseUint(name, 10, 10)
		isIndex := err == nil
		if !isIndex && !bytes.Contains(request, []byte(`"`+name+`"`)) && !slices.Contains(wellKnown, name) {
			return false
		}
	}
	return len(field) <= 64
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
