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

func openaiClients(url, key string) []client {
	c := openai.NewClient(option.WithBaseURL(url+"/v1"), option.WithAPIKey(key), option.WithMaxRetries(0))
	return []client{
		{name: "openai-go 3, chat", api: &chat, more: []feature{{"embeddings", func(t *talk, model string) error { return embed(t, &c, model) }}},
			ask: func(ctx context.Context, body []byte, stream bool) (*answer, error) {
				return complete(ctx, &c, body, stream)
			}},
		{name: "openai-go 3, responses", api: &responses,
			ask: func(ctx context.Context, body []byte, stream bool) (*answer, error) {
				return respond(ctx, &c, body, stream)
			}},
	}
}

func complete(ctx context.Context, c *openai.Client, body []byte, stream bool) (*answer, error) {
	var p openai.ChatCompletionNewParams
	if err := json.Unmarshal(body, &p); err != nil {
		return nil, err
	}
	r, err := new(openai.ChatCompletion), error(nil)
	if stream {
		p.StreamOptions.IncludeUsage = openai.Bool(true)
		s := c.Chat.Completions.NewStreaming(ctx, p)
		var all openai.ChatCompletionAccumulator
		for s.Next() {
			if !all.AddChunk(s.Current()) {
				return nil, errors.New("the accumulator does not take a chunk")
			}
		}
		r, err = &all.ChatCompletion, s.Err()
	} else {
		r, err = c.Chat.Completions.New(ctx, p)
	}
	if err != nil {
		return nil, byOpenAI(err)
	}
	m := r.Choices[0].Message
	a := &answer{Text: m.Content, Why: r.Choices[0].FinishReason, Output: r.Usage.CompletionTokens, Said: []any{m.ToParam()}}
	for _, t := range m.ToolCalls {
		a.Calls = append(a.Calls, call{t.ID, t.Function.Arguments})
	}
	return a, nil
}

func respond(ctx context.Context, c *openai.Client, body []byte, stream bool) (*answer, error) {
	var p oai.ResponseNewParams
	if err := json.Unmarshal(body, &p); err != nil {
		return nil, err
	}
	r, err := new(oai.Response), error(nil)
	if stream {
		s := c.Responses.NewStreaming(ctx, p)
		for s.Next() {
			switch e := s.Current(); e.Type {
			case "error":
				return nil, &refused{Code: e.Code, Message: e.Message}
			case "response.completed", "response.incomplete":
				r = &e.Response
			}
		}
		err = s.Err()
	} else {
		r, err = c.Responses.New(ctx, p)
	}
	if err != nil {
		return nil, byOpenAI(err)
	}
	a := &answer{Text: r.OutputText(), Why: r.IncompleteDetails.Reason, Output: r.Usage.OutputTokens}
	for _, item := range r.Output {
		a.Said = append(a.Said, json.RawMessage(item.RawJSON()))
		if item.Type == "function_call" {
			a.Calls = append(a.Calls, call{item.CallID, item.Arguments.OfString})
		}
	}
	return a, nil
}

func embed(t *talk, c *openai.Client, model string) error {
	r, err := c.Embeddings.New(t, openai.EmbeddingNewParams{Model: model, Input: openai.EmbeddingNewParamsInputUnion{OfArrayOfStrings: []string{"one", "two"}}})
	if err != nil {
		return byOpenAI(err)
	}
	return want(len(r.Data) == 2 && len(r.Data[1].Embedding) == 3 && r.Data[1].Embedding[1] == -0.5, "two vectors", r.RawJSON())
}

func byOpenAI(err error) error {
	var e *openai.Error
	var s *ssestream.StreamError
	switch {
	case errors.As(err, &e):
		return &refused{e.StatusCode, e.Code, e.Param, e.Message}
	case errors.As(err, &s):
		var in struct{ Error refused }
		return errors.Join(json.Unmarshal(s.Event.Data, &in), &in.Error)
	}
	return err
}
