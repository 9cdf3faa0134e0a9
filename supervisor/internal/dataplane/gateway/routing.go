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
	rerankV2        = "/v2/rerank" // Cohere's clients
)

// cleanPath returns the path that raw means: escapes are resolved, once, and empty
// segments are left out, because base URLs that end in a slash cause them. raw is the
// path of RequestURI as the client sent it; its first plain bytes without empty segments
// have no escape. A path that other parsers could take for a different one is an error.
func cleanPath(raw string) (path string, plain int, err *bulkhead.Error) {
	if strings.Contains(raw, "//") || strings.HasSuffix(raw, "/") {
		raw = "/" + strings.Join(strings.FieldsFunc(raw, func(r rune) bool { return r == '/' }), "/")
	}
	if plain = strings.IndexByte(raw, '%'); plain < 0 {
		plain = len(raw)
	}
	path, bad := url.PathUnescape(raw)
	if bad != nil || strings.ContainsFunc(path, func(r rune) bool { return r == '\\' || r == utf8.RuneError || !unicode.IsPrint(r) }) {
		return raw, plain, errInvalidID
	}
	for rest := path[1:]; rest != ""; {
		var segment string
		segment, rest, _ = strings.Cut(rest, "/")
		segment, _, _ = strings.Cut(segment, ";") // some servers take the rest for parameters
		if segment == "" || segment == "." || segment == ".." {
			return raw, plain, errInvalidID
		}
	}
	return path, plain, nil
}

// route returns the endpoint of a clean path, and the path for the request to the
// worker, which is the same under every prefix. The endpoint is nil if none matches.
// A path may have escapes from its id on only; see cleanPath for plain.
func route(path string, plain int) (*bulkhead.EndpointSpec, string) {
	prefix, whole := "", len(path)
	for _, p := range [...]string{openAIPrefix, anthropicPrefix} {
		if strings.HasPrefix(path, p+"/") {
			prefix, path = p, path[len(p):]
		}
	}
	name, versioned := strings.CutPrefix(path[1:], "v1/")
	if path == rerankV2 {
		name = string(bulkhead.Rerank)
	}
	e := bulkhead.FindEndpoint(name)
	if e == nil {
		return nil, ""
	}
	_, id := e.MatchPath(name)
	switch {
	case prefix != "" && e.Prefix != "" && e.Prefix != prefix || whole-len(name)+id > plain:
		return nil, ""
	case versioned && prefix == "":
		return e, path
	}
	return e, "/v1/" + name
}

// shapeOf returns the error format that the client expects. It works even for paths
// that are refused later.
func shapeOf(h http.Header, path string) bulkhead.APIFormat {
	if len(h["Anthropic-Version"]) > 0 || strings.HasPrefix(path, anthropicPrefix+"/") || strings.Contains(path, "/messages") {
		return bulkhead.Anthropic
	}
	return bulkhead.OpenAI
}
