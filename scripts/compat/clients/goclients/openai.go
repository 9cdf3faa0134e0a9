package main

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"
	"github.com/openai/openai-go/v3/packages/ssestream"
	oai "github.com/openai/openai-go/v3/responses"
)

// openaiClients returns OpenAI's SDK as a client of Chat Completions and of the Responses API.
func openaiClients(url, key string) []client {
	c := openai.NewClient(option.WithBaseURL(url+"/v1"), option.WithAPIKey(key), option.WithMaxRetries(0))
	return []client{
		{
			name:          "openai-go 3, chat",
			api:           &chatAPI,
			extraFeatures: []feature{{"embeddings", func(s *session, model string) error { return testEmbeddings(s, &c, model) }}},
			send: func(ctx context.Context, body []byte, stream bool) (*response, error) {
				return sendChatCompletion(ctx, &c, body, stream)
			},
		},
		{
			name: "openai-go 3, responses",
			api:  &responsesAPI,
			send: func(ctx context.Context, body []byte, stream bool) (*response, error) {
				return sendResponsesRequest(ctx, &c, body, stream)
			},
		},
	}
}

func sendChatCompletion(ctx context.Context, c *openai.Client, body []byte, stream bool) (*response, error) {
	var p openai.ChatCompletionNewParams
	if err := json.Unmarshal(body, &p); err != nil {
		return nil, err
	}
	var r *openai.ChatCompletion
	var err error
	if stream {
		p.StreamOptions.IncludeUsage = openai.Bool(true)
		s := c.Chat.Completions.NewStreaming(ctx, p)
		var all openai.ChatCompletionAccumulator
		for s.Next() {
			if !all.AddChunk(s.Current()) {
				return nil, errors.New("the accumulator rejected a chunk")
			}
		}
		r, err = &all.ChatCompletion, s.Err()
	} else {
		r, err = c.Chat.Completions.New(ctx, p)
	}
	if err != nil {
		return nil, convertOpenAIError(err)
	}
	m := r.Choices[0].Message
	resp := &response{
		Text: m.Content, FinishReason: r.Choices[0].FinishReason, OutputTokens: r.Usage.CompletionTokens, History: []any{m.ToParam()},
	}
	for _, t := range m.ToolCalls {
		resp.ToolCalls = append(resp.ToolCalls, toolCall{t.ID, t.Function.Arguments})
	}
	return resp, nil
}

func sendResponsesRequest(ctx context.Context, c *openai.Client, body []byte, stream bool) (*response, error) {
	var p oai.ResponseNewParams
	if err := json.Unmarshal(body, &p); err != nil {
		return nil, err
	}
	r := new(oai.Response)
	var err error
	if stream {
		s := c.Responses.NewStreaming(ctx, p)
		for s.Next() {
			switch e := s.Current(); e.Type {
			case "error":
				return nil, &apiError{Code: e.Code, Message: e.Message}
			case "response.completed", "response.incomplete":
				r = &e.Response
			}
		}
		err = s.Err()
	} else {
		r, err = c.Responses.New(ctx, p)
	}
	if err != nil {
		return nil, convertOpenAIError(err)
	}
	resp := &response{Text: r.OutputText(), FinishReason: r.IncompleteDetails.Reason, OutputTokens: r.Usage.OutputTokens}
	for _, item := range r.Output {
		resp.History = append(resp.History, json.RawMessage(item.RawJSON()))
		if item.Type == "function_call" {
			resp.ToolCalls = append(resp.ToolCalls, toolCall{item.CallID, item.Arguments.OfString})
		}
	}
	return resp, nil
}

func testEmbeddings(s *session, c *openai.Client, model string) error {
	input := openai.EmbeddingNewParamsInputUnion{OfArrayOfStrings: []string{"one", "two"}}
	r, err := c.Embeddings.New(s, openai.EmbeddingNewParams{Model: model, Input: input})
	if err != nil {
		return convertOpenAIError(err)
	}
	return expect(len(r.Data) == 2 && len(r.Data[1].Embedding) == 3 && r.Data[1].Embedding[1] == -0.5, "two vectors", r.RawJSON())
}

// convertOpenAIError turns the SDK's API and stream errors into an apiError, and returns others unchanged.
func convertOpenAIError(err error) error {
	var e *openai.Error
	var s *ssestream.StreamError
	switch {
	case errors.As(err, &e):
		return &apiError{e.StatusCode, e.Code, e.Param, e.Message}
	case errors.As(err, &s):
		var in struct{ Error apiError }
		return errors.Join(json.Unmarshal(s.Event.Data, &in), &in.Error)
	}
	return err
}
