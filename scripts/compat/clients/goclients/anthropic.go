package main

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/anthropics/anthropic-sdk-go/v2"
	"github.com/anthropics/anthropic-sdk-go/v2/option"
)

func anthropicClient(url, key string) client {
	sdk := anthropic.NewClient(option.WithBaseURL(url), option.WithAPIKey(key), option.WithMaxRetries(0))
	testCountTokens := func(s *session, model string) error {
		messages := []anthropic.MessageParam{anthropic.NewUserMessage(anthropic.NewTextBlock("hello there"))}
		count, err := sdk.Messages.CountTokens(s, anthropic.MessageCountTokensParams{Model: model, Messages: messages})
		if err != nil {
			return convertAnthropicError(err)
		}
		return expect(count.InputTokens > 0, "tokens", count)
	}
	return client{
		name:          "anthropic-sdk-go 2",
		api:           &messagesAPI,
		extraFeatures: []feature{{"count tokens", testCountTokens}},
		send: func(ctx context.Context, body []byte, stream bool) (*response, error) {
			return sendMessage(ctx, &sdk, body, stream)
		},
	}
}

func sendMessage(ctx context.Context, sdk *anthropic.Client, body []byte, stream bool) (*response, error) {
	var params anthropic.MessageNewParams
	err := json.Unmarshal(body, &params)
	if err != nil {
		return nil, err
	}

	message := new(anthropic.Message)
	if stream {
		events := sdk.Messages.NewStreaming(ctx, params)
		for events.Next() {
			if err := message.Accumulate(events.Current()); err != nil {
				return nil, err
			}
		}
		err = events.Err()
	} else {
		message, err = sdk.Messages.New(ctx, params)
	}
	if err != nil {
		return nil, convertAnthropicError(err)
	}

	resp := &response{FinishReason: string(message.StopReason), OutputTokens: message.Usage.OutputTokens, History: []any{message.ToParam()}}
	for _, block := range message.Content {
		resp.Text += block.Text
		if block.Type == "tool_use" {
			resp.ToolCalls = append(resp.ToolCalls, toolCall{block.ID, string(block.Input)})
		}
	}
	return resp, nil
}

// convertAnthropicError turns the SDK's API error into an apiError, and returns others unchanged.
func convertAnthropicError(err error) error {
	var e *anthropic.Error
	if !errors.As(err, &e) {
		return err
	}
	if e.StatusCode == http.StatusOK { // The error occurred within a stream.
		e.StatusCode = 0
	}
	return &apiError{e.StatusCode, string(e.Details.ErrorCode), "", e.Message}
}
