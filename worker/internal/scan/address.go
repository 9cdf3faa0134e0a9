package scan

import (
	"bytes"
	"net/url"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// link returns key if servers take an address for its value, else nil.
func link(key []byte) []byte {
	if bytes.HasSuffix(key, []byte("url")) || slices.Contains([]string{"image", "images", "mask", "video"}, string(key)) {
		return key
	}
	return nil
}

// address looks at the string that comes next. It must be media, or an http address at a public
// name: a model's server could fetch from others for the client, such as its cloud's metadata.
func (s *scanner) address(key []byte) *bulkhead.Error {
	if !s.at('"') || bytes.HasPrefix(s.b[s.i+1:], []byte("data:")) {
		return nil
	}
	start := s.i
	text, err := s.text()
	s.i = start
	if err != nil || len(text) > 5 && bytes.EqualFold(text[:5], []byte("data:")) || !bytes.ContainsAny(text, ".:") { // the last is base64
		return err
	}
	u, bad := url.Parse(string(text))
	if bad != nil || u.Scheme != "http" && u.Scheme != "https" || u.User != nil || !isPublicName(strings.ToLower(u.Hostname())) {
		return errNotAllowed(printable(key), "Media may come from an http address at a public host name only. Send the content itself.")
	}
	s.doc.HasMediaURLs = true
	return nil
}

// isPublicName reports whether host is a name that public DNS may know. An IP address is none,
// in any of the forms that resolvers take.
func isPublicName(host string) bool {
	labels := strings.Split(strings.TrimSuffix(host, "."), ".")
	last := labels[len(labels)-1]
	return len(labels) > 1 && strings.Trim(host, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == "" && last != "" && last[0] >= 'a' &&
		!slices.Contains([]string{"local", "localhost", "localdomain", "internal", "intranet", "private", "corp", "home", "lan"}, last)
}
