package provider

import (
	"net/url"
	"slices"
	"strings"
)

// IsSafePath reports whether a percent-encoded path stays below the base URL, however the servers on
// the way interpret it. It rejects double encoding, which a proxy might decode twice, and treats ";"
// as the end of a segment, as some servers do.
func IsSafePath(encoded string) bool {
	path, err := url.PathUnescape(encoded)
	outside := func(segment string) bool {
		segment, _, _ = strings.Cut(segment, ";")
		return segment == ".." || segment == "."
	}
	return err == nil && strings.HasPrefix(encoded, "/") && !strings.HasPrefix(encoded, "//") &&
		!strings.ContainsAny(encoded, "\\#? ") && !strings.Contains(path, "%") &&
		!slices.ContainsFunc(strings.FieldsFunc(path, func(r rune) bool { return r == '/' || r == '\\' }), outside)
}
