package echo

import (
	"fmt"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// request holds the parts of a client's request that echo uses.
type request struct {
	text     string // text to echo
	tool     string // name of the tool to call with the text, if any
	input    int64  // prompt tokens
	ceiling  int64  // output token limit; 0 if there is none
	format   *translate.Format
	switches Switches
	vectors  embeddings
}

// parseRequest parses c. An error is a *bulkhead.Error, unless a provider option is invalid.
func parse(c *provider.Call) (*request, error) {
	q := &request{}
	for name, value := range c.Options {
		if err := q.switches.set(name, value); err != nil {
			return nil, fmt.Errorf("option %w", err)
		}
	}
	if c.Endpoint == bulkhead.Embeddings {
		var err error
		q.input, err = q.vectors.read(c.Body)
		return q, err
	}
	t, err := translate.ParseRequest(c)
	if err != nil {
		return nil, err
	}
	if n := t.TakeField("n"); n != nil && string(n) != "1" {
		return nil, translate.UnsupportedField("n")
	}
	q.format, q.ceiling = t.Format, t.MaxOutput
	q.input = CountTokens(textOf(t.System))
	called := false
	for _, m := range t.Messages {
		text := textOf(m.Parts)
		q.input += CountTokens(text)
		if m.Role == translate.User {
			q.text, called = text, m.Parts[0].Kind == translate.ToolResult
		}
	}
	if q.switches.Directives {
		if q.text, err = q.switches.directive(q.text); err != nil {
			return nil, bulkhead.NewError(bulkhead.CodeInvalidRequest, "The echo directive is wrong: "+err.Error()+".")
		}
	}
	if q.switches.Tool && len(t.Tools) > 0 && !called {
		q.tool = t.Tools[0].Name
	}
	return q, nil
}

// joinText returns the text of parts, including that of tool results, separated by spaces.
func textOf(parts []translate.Part) string {
	var texts []string
	for _, p := range parts {
		if text := p.Text + textOf(p.Parts); text != "" {
			texts = append(texts, text)
		}
	}
	return strings.Join(texts, " ")
}
