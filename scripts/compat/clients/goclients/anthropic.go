package main

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/anthropics/anthropic-sdk-go/v2"
	"github.com/anthropics/anthropic-sdk-go/v2/option"
)

func clients(url, key string) []client {
	return append(openaiClients(url, key), goOpenAI(url, key), anthropicClient(url, key))
}

func anthropicClient(url, key string) client {
	c := anthropic.NewClient(option.WithBaseURL(url), option.WithAPIKey(key), option.WithMaxRetries(0))
	count := func(t *talk, model string) error {
		r, err := c.Messages.CountTokens(t, anthropic.MessageCountTokensParams{Model: model, Messages: []anthropic.MessageParam{anthropic.NewUserMessage(anthropic.NewTextBlock("hello there"))}})
		if err != nil {
			return byAnthropic(err)
		}
		return want(r.InputTokens > 0, "tokens", r)
	}
	return client{name: "anthropic-sdk-go 2", api: &messages, more: []feature{{"count tokens", count}}, ask: func(ctx context.Context, body []byte, stream bool) (*answer, error) {
		var p anthropic.MessageNewParams
		if err := json.Unmarshal(body, &p); err != nil {
			return nil, err
		}
		m, err := new(anthropic.Message), error(nil)
		if stream {
			s := c.Messages.NewStreaming(ctx, p)
			for s.Next() {
				if err := m.Accumulate(s.Current()); err != nil {
					return nil, err
				}
			}
			err = s.Err()
		} else {
			m, err = c.Messages.New(ctx, p)
		}
		if err != nil {
			return nil, byAnthropic(err)
		}
		a := &answer{Why: string(m.StopReason), Output: m.Usage.OutputTokens, Said: []any{m.ToParam()}}
		for _, b := range m.Content {
			a.Text += b.Text
			if b.Type == "tool_use" {
				a.Calls = append(a.Calls, call{b.ID, string(b.Input)})
			}
		}
		return a, nil
	}}
}

func byAnthropic(err error) error {
	var e *anthropic.Error
	if !errors.As(err, &e) {
		return err
	}
	if e.StatusCode == http.StatusOK { // the stream had begun
		e.StatusCode = 0
	}
	return &refused{e.StatusCode, string(e.Details.ErrorCode), "", e.Message}
}
