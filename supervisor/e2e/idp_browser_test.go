package e2e_test

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"

	"golang.org/x/net/html"
)

// completeSignIn opens address like a browser: it follows redirects, fills in login forms and
// confirms consent forms. It returns the text of the first page without a form. code is the
// device code to enter, if any.
func completeSignIn(address, email, code string) (string, error) {
	jar, err := cookiejar.New(nil)
	if err != nil {
		return "", err
	}
	c := &http.Client{Jar: jar}
	resp, err := c.Get(address)
	for range 20 {
		if err != nil {
			return "", err
		}
		body, readErr := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
		resp.Body.Close()
		if readErr != nil {
			return "", readErr
		}
		if resp.StatusCode >= http.StatusBadRequest {
			return "", fmt.Errorf("%s: %s: %.300s", resp.Request.URL, resp.Status, body)
		}
		doc, parseErr := html.Parse(strings.NewReader(string(body)))
		if parseErr != nil {
			return "", parseErr
		}
		next := fillForm(doc, email, code)
		if next == nil {
			return visibleText(doc), nil
		}
		to, parseErr := resp.Request.URL.Parse(next.action)
		if parseErr != nil {
			return "", parseErr
		}
		if next.method == http.MethodGet {
			if len(next.values) > 0 {
				to.RawQuery = next.values.Encode()
			}
			resp, err = c.Get(to.String())
			continue
		}
		resp, err = c.PostForm(to.String(), next.values)
	}
	return "", errors.New("the identity provider showed more than 20 forms")
}

// formSubmission is the request that submitting a form makes.
type formSubmission struct {
	method, action string
	values         url.Values
}

// fillForm fills in the first form of a page. It returns nil if the page has no form.
func fillForm(doc *html.Node, email, code string) *formSubmission {
	form := findElement(doc, func(n *html.Node) bool { return n.Data == "form" })
	if form == nil {
		return nil
	}
	s := &formSubmission{method: strings.ToUpper(attribute(form, "method")),
		action: html.UnescapeString(attribute(form, "action")), values: url.Values{}}
	if s.method == "" {
		s.method = http.MethodGet
	}
	walkHTML(form, func(n *html.Node) {
		name, kind := attribute(n, "name"), attribute(n, "type")
		isControl := n.Data == "input" || n.Data == "button"
		switch {
		case !isControl || name == "":
		case kind == "password":
			s.values.Set(name, userPassword)
		case name == "login" || name == "username" || name == "user":
			s.values.Set(name, email)
		case name == "user_code":
			s.values.Set(name, cmp.Or(attribute(n, "value"), code))
		case kind == "checkbox":
		case n.Data == "button" || kind == "submit":
			if !s.values.Has(name) { // The first button is the one that continues.
				s.values.Set(name, attribute(n, "value"))
			}
		default:
			s.values.Set(name, attribute(n, "value"))
		}
	})
	return s
}

// findElement returns the first element below n that satisfies is, or nil.
func findElement(n *html.Node, is func(*html.Node) bool) (found *html.Node) {
	walkHTML(n, func(n *html.Node) {
		if found == nil && n.Type == html.ElementNode && is(n) {
			found = n
		}
	})
	return found
}

func walkHTML(n *html.Node, visit func(*html.Node)) {
	visit(n)
	for c := n.FirstChild; c != nil; c = c.NextSibling {
		walkHTML(c, visit)
	}
}

func attribute(n *html.Node, name string) string {
	for _, a := range n.Attr {
		if a.Key == name {
			return a.Val
		}
	}
	return ""
}

// visibleText returns the text below n with whitespace collapsed.
func visibleText(n *html.Node) string {
	var b strings.Builder
	walkHTML(n, func(n *html.Node) {
		if n.Type == html.TextNode {
			b.WriteString(n.Data + " ")
		}
	})
	return strings.Join(strings.Fields(b.String()), " ")
}
