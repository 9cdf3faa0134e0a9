package scan

import (
	"bytes"
	"net/url"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// keyIfAcceptsURL returns the JSON key unchanged if model servers accept a URL as its value, and nil otherwise.
func keyIfAcceptsURL(key []byte) []byte {
	if bytes.HasSuffix(key, []byte("url")) || slices.Contains([]string{"image", "images", "mask", "video"}, string(key)) {
		return key
	}
	return nil
}

// checkMediaURL validates the next string, which is the value of key, without consuming it. It must
// be inline media or an HTTP URL with a public host name. Otherwise a client could make the model's
// server fetch from internal services, such as the metadata endpoint of its cloud.
func (s *scanner) checkMediaURL(key []byte) *bulkhead.Error {
	if !s.at('"') || bytes.HasPrefix(s.body[s.pos+1:], []byte("data:")) {
		return nil
	}
	start := s.pos
	text, err := s.readString()
	s.pos = start
	if err != nil {
		return err
	}

	isBase64 := !bytes.ContainsAny(text, ".:")
	if isDataURL(text) || isBase64 {
		return nil
	}
	if !isPublicHTTPURL(string(text)) {
		return errNotAllowed(printableKey(key), "Media URLs must use HTTP or HTTPS and a public host name. Send the content itself.")
	}
	s.summary.HasMediaURLs = true
	return nil
}

func isDataURL(text []byte) bool {
	const scheme = "data:"
	return len(text) > len(scheme) && bytes.EqualFold(text[:len(scheme)], []byte(scheme))
}

// isPublicHTTPURL reports whether text is an HTTP or HTTPS URL with a public host and no user name.
func isPublicHTTPURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	return (u.Scheme == "http" || u.Scheme == "https") && u.User == nil && isPublicHostName(strings.ToLower(u.Hostname()))
}

// privateDomains lists top-level domains that only private networks resolve.
var privateDomains = []string{"local", "localhost", "localdomain", "internal", "intranet", "private", "corp", "home", "lan"}

// isPublicHostName reports whether the lowercase host can be a name in the public DNS. It is false for
// an IP address in any notation that resolvers accept.
func isPublicHostName(host string) bool {
	labels := strings.Split(strings.TrimSuffix(host, "."), ".")
	if len(labels) < 2 || strings.Trim(host, "abcdefghijklmnopqrstuvwxyz0123456789-_.") != "" {
		return false
	}
	tld := labels[len(labels)-1]
	startsWithLetter := tld != "" && tld[0] >= 'a'
	return startsWithLetter && !slices.Contains(privateDomains, tld)
}
