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
	text            string // text to echo
	toolName        string // name of the tool to call with the text, if any
	inputTokens     int64  // prompt tokens
	maxOutputTokens int64  // output token limit; 0 if there is none
	format          *translate.Format
	options         Options
	embeddings      embeddingsRequest
}

// parseRequest parses c. An error is a *bulkhead.Error, unless a provider option is invalid.
func parseRequest(c *provider.Call) (*request, error) {
	req := &request{}
	for name, value := range c.Options {
		if err := req.options.setByName(name, value); err != nil {
			return nil, fmt.Errorf("option %w", err)
		}
	}
	if c.Endpoint == bulkhead.Embeddings {
		var err error
		req.inputTokens, err = req.embeddings.parse(c.Body)
		return req, err
	}
	t, err := translate.ParseRequest(c)
	if err != nil {
		return nil, err
	}
	if n := t.TakeField("n"); n != nil && string(n) != "1" {
		return nil, translate.UnsupportedField("n")
	}
	req.format, req.maxOutputTokens = t.Format, t.MaxOutput
	req.inputTokens = CountTokens(joinText(t.System))
	called := false
	for _, m := range t.Messages {
		text := joinText(m.Parts)
		req.inputTokens += CountTokens(text)
		if m.Role == translate.User {
			req.text, called = text, m.Parts[0].Kind == translate.ToolResult
		}
	}
	if req.options.Directives {
		if req.text, err = req.options.applyPromptDirective(req.text); err != nil {
			return nil, bulkhead.NewError(bulkhead.CodeInvalidRequest, "The echo directive is not valid: "+err.Error()+".")
		}
	}
	if req.options.Tool && len(t.Tools) > 0 && !called {
		req.toolName = t.Tools[0].Name
	}
	return req, nil
}

// joinText returns the text of parts, including that of tool results, separated by spaces.
func joinText(parts []translate.Part) string {
	var texts []string
	for _, p := range parts {
		if text := p.Text + joinText(p.Parts); text != "" {
			texts = append(texts, text)
		}
	}
	return strings.Join(texts, " ")
}
