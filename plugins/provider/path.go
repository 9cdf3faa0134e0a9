package provider

import (
	"net/url"
	"slices"
	"strings"
)

// IsSafePath reports whether an encoded path stays below the base URL at every server on the way.
// What is still encoded after one decoding might be decoded again, and ";" ends a segment for some.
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
