package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	openai "github.com/sashabaranov/go-openai"
)

// goOpenAIClient uses the community SDK that predates OpenAI's own.
func goOpenAIClient(url, key string) client {
	config := openai.DefaultConfig(key)
	config.BaseURL = url + "/v1"
	sdk := openai.NewClientWithConfig(config)
	send := func(ctx context.Context, body []byte, stream bool) (*response, error) {
		var req openai.ChatCompletionRequest
		if err := json.Unmarshal(body, &req); err != nil {
			return nil, err
		}
		if stream {
			resp, err := accumulateStream(ctx, sdk, req)
			return resp, convertGoOpenAIError(err)
		}
		completion, err := sdk.CreateChatCompletion(ctx, req)
		if err != nil {
			return nil, convertGoOpenAIError(err)
		}
		return newResponse(completion.Choices[0].Message, completion.Choices[0].FinishReason, completion.Usage.CompletionTokens), nil
	}
	return client{name: "go-openai, chat", api: &chatAPI, unsupported: []string{"document"}, send: send}
}

// convertGoOpenAIError turns the SDK's API error into an apiError, and returns others unchanged.
func convertGoOpenAIError(err error) error {
	var e *openai.APIError
	if !errors.As(err, &e) {
		return err
	}
	converted := &apiError{Status: e.HTTPStatusCode, Code: fmt.Sprint(e.Code), Message: e.Message}
	if e.Param != nil {
		converted.Param = *e.Param
	}
	return converted
}

func newResponse(m openai.ChatCompletionMessage, finishReason openai.FinishReason, output int) *response {
	resp := &response{Text: m.Content, FinishReason: string(finishReason), OutputTokens: int64(output), History: []any{m}}
	for _, t := range m.ToolCalls {
		resp.ToolCalls = append(resp.ToolCalls, toolCall{t.ID, t.Function.Arguments})
	}
	return resp
}

// accumulateStream assembles a streaming response, because this SDK has no accumulator.
func accumulateStream(ctx context.Context, c *openai.Client, r openai.ChatCompletionRequest) (*response, error) {
	r.StreamOptions = &openai.StreamOptions{IncludeUsage: true}
	s, err := c.CreateChatCompletionStream(ctx, r)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	m := openai.ChatCompletionMessage{Role: "assistant"}
	var finishReason openai.FinishReason
	var output int
	for {
		e, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return newResponse(m, finishReason, output), nil
		}
		if err != nil {
			return nil, err
		}
		if e.Usage != nil {
			output = e.Usage.CompletionTokens
		}
		for _, choice := range e.Choices {
			finishReason = choice.FinishReason
			m.Content += choice.Delta.Content
			m.ReasoningContent += choice.Delta.ReasoningContent
			for _, t := range choice.Delta.ToolCalls {
				if *t.Index == len(m.ToolCalls) {
					call := openai.ToolCall{ID: t.ID, Type: t.Type, Function: openai.FunctionCall{Name: t.Function.Name}}
					m.ToolCalls = append(m.ToolCalls, call)
				}
				m.ToolCalls[*t.Index].Function.Arguments += t.Function.Arguments
			}
		}
	}
}
