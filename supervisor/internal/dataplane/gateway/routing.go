package gateway

import (
	"net/http"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	openAIPrefix    = "/openai"
	anthropicPrefix = "/anthropic"
	rerankV2Path    = "/v2/rerank" // the rerank path that Cohere's clients use
)

// cleanPath normalizes raw, the path of RequestURI as the client sent it. It removes empty
// segments, which base URLs with a trailing slash cause, and decodes percent escapes once.
// firstEscape is the offset of the first escape in the result, or its length if there is none.
// A path that other parsers could interpret differently is an error.
func cleanPath(raw string) (path string, firstEscape int, err *bulkhead.Error) {
	if strings.Contains(raw, "//") || strings.HasSuffix(raw, "/") {
		raw = "/" + strings.Join(strings.FieldsFunc(raw, func(r rune) bool { return r == '/' }), "/")
	}
	firstEscape = strings.IndexByte(raw, '%')
	if firstEscape < 0 {
		firstEscape = len(raw)
	}
	path, unescapeErr := url.PathUnescape(raw)
	isForbidden := func(r rune) bool { return r == '\\' || r == utf8.RuneError || !unicode.IsPrint(r) }
	if unescapeErr != nil || strings.ContainsFunc(path, isForbidden) {
		return raw, firstEscape, errInvalidPathCharacters
	}
	for rest := path[1:]; rest != ""; {
		var segment string
		segment, rest, _ = strings.Cut(rest, "/")
		segment, _, _ = strings.Cut(segment, ";") // Some servers treat the rest as path parameters.
		if segment == "" || segment == "." || segment == ".." {
			return raw, firstEscape, errInvalidPathCharacters
		}
	}
	return path, firstEscape, nil
}

// findEndpoint returns the endpoint for a path from cleanPath, or nil if none matches. It also
// returns the path to send to the worker, which is the same whether or not the client used a prefix such as
// /openai. Percent escapes are allowed only in the resource ID, so firstEscape must not lie before it.
func findEndpoint(path string, firstEscape int) (*bulkhead.EndpointSpec, string) {
	prefix, fullLen := "", len(path)
	for _, p := range [...]string{openAIPrefix, anthropicPrefix} {
		if strings.HasPrefix(path, p+"/") {
			prefix, path = p, path[len(p):]
		}
	}
	name, versioned := strings.CutPrefix(path[1:], "v1/")
	if path == rerankV2Path {
		name = string(bulkhead.Rerank)
	}
	e := bulkhead.FindEndpoint(name)
	if e == nil {
		return nil, ""
	}
	_, id := e.MatchPath(name)
	wrongPrefix := prefix != "" && e.Prefix != "" && e.Prefix != prefix
	escapeBeforeID := fullLen-len(name)+id > firstEscape
	switch {
	case wrongPrefix || escapeBeforeID:
		return nil, ""
	case versioned && prefix == "":
		return e, path
	}
	return e, "/v1/" + name
}

// errorFormat returns the error format that the client expects. It works even for paths
// that are rejected later.
func errorFormat(h http.Header, path string) bulkhead.APIFormat {
	if len(h["Anthropic-Version"]) > 0 || strings.HasPrefix(path, anthropicPrefix+"/") || strings.Contains(path, "/messages") {
		return bulkhead.Anthropic
	}
	return bulkhead.OpenAI
}
