package routing

import (
	"net/http"
	"strconv"
	"time"
)

// MaxRetryAfter is the longest wait that is passed on to clients. Some SDKs sleep for the whole
// time and cannot be interrupted.
const MaxRetryAfter = time.Minute

// RetryAfter returns how long the headers of a provider's response ask clients to wait, up to
// MaxRetryAfter. It returns 0 if they specify no wait.
func RetryAfter(header http.Header, now time.Time) time.Duration {
	wait, ok := parseRetryAfter(header, now)
	if !ok {
		wait = rateLimitReset(header, now)
	}
	return min(max(wait, 0), MaxRetryAfter)
}

// parseRetryAfter parses the headers Retry-After-Ms and Retry-After. Numbers are capped before they
// are converted, so that they cannot overflow.
func parseRetryAfter(header http.Header, now time.Time) (wait time.Duration, ok bool) {
	if value := header.Get("Retry-After-Ms"); value != "" {
		if ms, err := strconv.ParseFloat(value, 64); err == nil && ms > 0 {
			return time.Duration(min(ms, float64(MaxRetryAfter.Milliseconds()))) * time.Millisecond, true
		}
	}

	value := header.Get("Retry-After")
	if value == "" {
		return 0, false
	}
	if seconds, err := strconv.ParseFloat(value, 64); err == nil && seconds > 0 {
		return time.Duration(min(seconds, MaxRetryAfter.Seconds()) * float64(time.Second)), true
	}
	at, err := http.ParseTime(value)
	return at.Sub(now), err == nil
}

// rateLimitHeaders lists the headers in which providers report their own rate limits.
var rateLimitHeaders = [...]struct{ remaining, reset string }{
	{"X-Ratelimit-Remaining-Requests", "X-Ratelimit-Reset-Requests"},
	{"X-Ratelimit-Remaining-Tokens", "X-Ratelimit-Reset-Tokens"},
	{"X-Ratelimit-Remaining-Input-Tokens", "X-Ratelimit-Reset-Input-Tokens"},
	{"X-Ratelimit-Remaining-Output-Tokens", "X-Ratelimit-Reset-Output-Tokens"},
	{"Anthropic-Ratelimit-Requests-Remaining", "Anthropic-Ratelimit-Requests-Reset"},
	{"Anthropic-Ratelimit-Tokens-Remaining", "Anthropic-Ratelimit-Tokens-Reset"},
	{"Anthropic-Ratelimit-Input-Tokens-Remaining", "Anthropic-Ratelimit-Input-Tokens-Reset"},
	{"Anthropic-Ratelimit-Output-Tokens-Remaining", "Anthropic-Ratelimit-Output-Tokens-Reset"},
}

// rateLimitReset returns the time until all exhausted rate limits of the provider have reset, or 0
// if none is exhausted. OpenAI and Groq send a duration ("6m0s"), and Anthropic sends a timestamp.
func rateLimitReset(header http.Header, now time.Time) (wait time.Duration) {
	for _, names := range rateLimitHeaders {
		if header.Get(names.remaining) != "0" {
			continue
		}
		reset := header.Get(names.reset)
		if d, err := time.ParseDuration(reset); err == nil {
			wait = max(wait, d)
		} else if at, err := time.Parse(time.RFC3339, reset); err == nil {
			wait = max(wait, at.Sub(now))
		}
	}
	return wait
}
