package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	openai "github.com/sashabaranov/go-openai"
)

// goOpenAI is the client with the most users before OpenAI had its own.
func goOpenAI(url, key string) client {
	config := openai.DefaultConfig(key)
	config.BaseURL = url + "/v1"
	c := openai.NewClientWithConfig(config)
	return client{name: "go-openai, chat", api: &chat, lacks: "document", ask: func(ctx context.Context, body []byte, stream bool) (*answer, error) {
		var r openai.ChatCompletionRequest
		if err := json.Unmarshal(body, &r); err != nil {
			return nil, err
		}
		a, err := new(answer), error(nil)
		if stream {
			a, err = chunks(ctx, c, r)
		} else {
			var got openai.ChatCompletionResponse
			if got, err = c.CreateChatCompletion(ctx, r); err == nil {
				a = read(got.Choices[0].Message, got.Choices[0].FinishReason, got.Usage.CompletionTokens)
			}
		}
		var e *openai.APIError
		if errors.As(err, &e) {
			param := ""
			if e.Param != nil {
				param = *e.Param
			}
			return nil, &refused{e.HTTPStatusCode, fmt.Sprint(e.Code), param, e.Message}
		}
		return a, err
	}}
}

func read(m openai.ChatCompletionMessage, why openai.FinishReason, output int) *answer {
	a := &answer{Text: m.Content, Why: string(why), Output: int64(output), Said: []any{m}}
	for _, t := range m.ToolCalls {
		a.Calls = append(a.Calls, call{t.ID, t.Function.Arguments})
	}
	return a
}

// chunks puts a stream together, which the client leaves to its users.
func chunks(ctx context.Context, c *openai.Client, r openai.ChatCompletionRequest) (*answer, error) {
	r.StreamOptions = &openai.StreamOptions{IncludeUsage: true}
	s, err := c.CreateChatCompletionStream(ctx, r)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	m, why, output := openai.ChatCompletionMessage{Role: "assistant"}, openai.FinishReason(""), 0
	for {
		e, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return read(m, why, output), nil
		}
		if err != nil {
			return nil, err
		}
		if e.Usage != nil {
			output = e.Usage.CompletionTokens
		}
		for _, choice := range e.Choices {
			why = choice.FinishReason
			m.Content += choice.Delta.Content
			m.ReasoningContent += choice.Delta.ReasoningContent
			for _, t := range choice.Delta.ToolCalls {
				if *t.Index == len(m.ToolCalls) {
					m.ToolCalls = append(m.ToolCalls, openai.ToolCall{ID: t.ID, Type: t.Type, Function: openai.FunctionCall{Name: t.Function.Name}})
				}
				m.ToolCalls[*t.Index].Function.Arguments += t.Function.Arguments
			}
		}
	}
}
