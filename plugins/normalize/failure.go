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

// ParseFailure maps the body of an error that a provider answered to a request. Providers of
// this family do not charge for answers other than 2xx. What they say in words is never
// passed on, because it may quote the credential or an address; numbers are, where signs
// expects them, and names of fields that the request has.
func ParseFailure(status int, body, request []byte) *provider.Failure {
	var lines strings.Builder
	lines.WriteByte('\n')
	flatten(&lines, "error", body, 0)
	text := lines.String()
	code, said := read(text)
	if code == "" || status == 402 {
		code = byStatus(status)
	}
	field := said["field"]
	if !named(field, request) {
		field = ""
	}
	if code == bulkhead.CodeUpstreamNotFound && (field != "" && field != "model" || strings.Contains(text, " with id '")) {
		code = bulkhead.CodeUpstreamReferenceUnknown // not the route is wrong, but what the client named
	}
	f := provider.NewFailure(code)
	f.NotCharged, f.RetryAfter = true, wait(said["wait"]).Milliseconds()
	if f.RetryAfter == 0 && (code == bulkhead.CodeUpstreamConflict || strings.Contains(text, "=Loading model\n")) {
		f.RetryAfter = soon.Milliseconds()
	}
	switch f.Kind {
	case bulkhead.InvalidRequest, bulkhead.NotFound, bulkhead.Conflict, bulkhead.TooLarge, bulkhead.UnsupportedMedia:
		f.Param, f.Message = field, explain(f, field, said)
		if own := said["code"]; own != "" && code != bulkhead.CodeContextLengthExceeded {
			f.Code = bulkhead.Code(own)
		}
	default:
		f.Retryable = true
	}
	return f
}

// soon is how long clients are told to wait for what passes in seconds, though the
// provider names no time: a conversation in use, a model that llama.cpp is loading.
const soon = 5 * time.Second

// ParseInlineFailure maps an error that came with status 200, whole or inside a stream. Its
// code is often the status that it would have had. Tokens may have been generated
// before it: see uncharged.
func ParseInlineFailure(fault []byte) *provider.Failure {
	status, _ := rawjson.TokenCount(bytes.Trim(rawjson.Find(fault, "code"), `"`))
	if status < 400 || status > 599 {
		status = 500
	}
	return ParseFailure(int(status), fault, nil)
}

// InvalidResponse is the failure of a provider whose answer cannot be understood.
func InvalidResponse() *provider.Failure {
	f := provider.NewFailure(bulkhead.CodeUpstreamInvalidResponse)
	f.Retryable = true
	return f
}

// byStatus returns what a status means without any words.
func byStatus(status int) bulkhead.Code {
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

// explain returns f's message with what a client needs to mend its request. Agents shorten
// their conversation when they find certain words, and read the two numbers from them:
// Claude Code "prompt is too long: N tokens > M", opencode and Cline "maximum context
// length is M tokens", qwen-code either, Codex the code.
func explain(f *provider.Failure, field string, said map[string]string) string {
	limit, given := said["limit"], said["given"]
	if f.Code == bulkhead.CodeContextLengthExceeded {
		if limit == "" {
			return f.Message
		}
		most, _ := strconv.Atoi(limit)
		if n, _ := strconv.Atoi(given); n <= most { // without the tokens of the answer, for example
			return "Prompt is too long. This model's maximum context length is " + limit + " tokens. Please reduce the length of the messages."
		}
		return "Prompt is too long: " + given + " tokens > " + limit + " maximum. This model's maximum context length is " + limit +
			" tokens. However, you requested " + given + " tokens. Please reduce the length of the messages."
	}
	if say := said["say"]; say != "" {
		return strings.TrimPrefix(field+": ", ": ") + say + "."
	}
	var parts []string
	for _, p := range [...][2]string{{"field ", field}, {"limit ", limit}, {"given ", given}, {"better use ", said["use"]}} {
		if p[1] != "" {
			parts = append(parts, p[0]+p[1])
		}
	}
	if parts == nil {
		return f.Message
	}
	return strings.TrimSuffix(f.Message, ".") + ": " + strings.Join(parts, ", ") + "."
}

// named reports whether every name in the path of a field, such as "tools[0].function",
// stands in the request or is one that requests must have. Anthropic's paths have the kind
// "custom" behind a tool.
func named(field string, request []byte) bool {
	for name := range strings.FieldsFuncSeq(field, func(r rune) bool { return strings.ContainsRune(".[]", r) }) {
		if _, err := strconv.ParseUint(name, 10, 10); err != nil && !bytes.Contains(request, []byte(`"`+name+`"`)) &&
			!slices.Contains([]string{"model", "messages", "input", "prompt", "max_tokens", "max_completion_tokens", "max_output_tokens", "custom"}, name) {
			return false
		}
	}
	return len(field) <= 64
}

// wait reads how long a provider asks to wait: "1.5s", "1m23.4s", "26 seconds", or a
// number of seconds. What is none of these is 0.
func wait(text string) time.Duration {
	text = strings.NewReplacer(" ", "", "milliseconds", "ms", "seconds", "s", "second", "s", "minutes", "m", "minute", "m", "hours", "h", "hour", "h").Replace(text)
	d, err := time.ParseDuration(text)
	if err != nil {
		d, _ = time.ParseDuration(text + "s")
	}
	return d
}

// MarkUncharged marks f as not charged if the provider delivered no text before it, in
// bytes, and reported no usage.
func MarkUncharged(f *provider.Failure, text int64, r *UsageReports) *provider.Failure {
	f.NotCharged = text == 0 && r.sum.Total() == 0
	return f
}
