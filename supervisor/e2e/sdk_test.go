//go:build sdk

package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"
	"github.com/openai/openai-go/v3/responses"
)

// openAIClient returns an OpenAI SDK client for the node that does not retry.
func (n *node) openAIClient(key string) openai.Client {
	return openai.NewClient(option.WithBaseURL(n.URL+"/v1"), option.WithAPIKey(key),
		option.WithMaxRetries(0), option.WithHTTPClient(testbed.HTTPClient))
}

// The OpenAI SDK needs only a different base URL and key.
func TestOpenAISDKWorksWithChatCompletions(t *testing.T) {
	t.Parallel()
	n, tenant := sharedDevNode(t)
	key := n.createTenant(tenant, "{}", startUpstream(t))
	c, ctx := n.openAIClient(key.Key), context.Background()
	user := []openai.ChatCompletionMessageParamUnion{openai.UserMessage("[[up in=11 out=7]] hello")}

	t.Run("chat", func(t *testing.T) {
		got, err := c.Chat.Completions.New(ctx, openai.ChatCompletionNewParams{Model: "model", Messages: user})
		requireNoError(t, err)
		if m := got.Choices[0].Message; m.Content != "reply" || got.Usage.PromptTokens != 11 || got.Usage.CompletionTokens != 7 {
			t.Errorf("got %s", got.RawJSON())
		}
		if raw := got.Choices[0].Message.ToolCalls[0].RawJSON(); `"tool_calls":[`+raw+`]` != testbed.ToolCallsJSON {
			t.Errorf("tool call came as %s", raw)
		}
	})
	t.Run("chat stream", func(t *testing.T) {
		for _, withUsage := range []bool{false, true} {
			p := openai.ChatCompletionNewParams{Model: "model", Messages: user}
			if withUsage {
				p.StreamOptions = openai.ChatCompletionStreamOptionsParam{IncludeUsage: openai.Bool(true)}
			}
			s := c.Chat.Completions.NewStreaming(ctx, p)
			var acc openai.ChatCompletionAccumulator
			empty := 0
			for s.Next() {
				acc.AddChunk(s.Current())
				if len(s.Current().Choices) == 0 {
					empty++
				}
			}
			requireNoError(t, s.Err())
			if text := acc.Choices[0].Message.Content; text != "piece0 piece1 piece2 piece3 " {
				t.Errorf("text %q", text)
			}
			if want := map[bool]int64{true: 18}[withUsage]; acc.Usage.TotalTokens != want || (empty == 1) != withUsage {
				t.Errorf("include_usage %v: got %d tokens in %d usage chunks", withUsage, acc.Usage.TotalTokens, empty)
			}
		}
	})
}

func TestOpenAISDKWorksWithOtherTextEndpoints(t *testing.T) {
	t.Parallel()
	n, tenant := sharedDevNode(t)
	key := n.createTenant(tenant, "{}", startUpstream(t))
	c, ctx := n.openAIClient(key.Key), context.Background()

	t.Run("completions", func(t *testing.T) {
		p := openai.CompletionNewParams{Model: "model", Prompt: openai.CompletionNewParamsPromptUnion{OfString: openai.String("say")}}
		got, err := c.Completions.New(ctx, p)
		requireNoError(t, err)
		s := c.Completions.NewStreaming(ctx, p)
		text := ""
		for s.Next() {
			text += s.Current().Choices[0].Text
		}
		requireNoError(t, s.Err())
		if got.Choices[0].Text != "reply" || text != "reply" {
			t.Errorf("got %q and, streamed, %q", got.Choices[0].Text, text)
		}
	})
	t.Run("embeddings", func(t *testing.T) {
		n := n.forSubtest(t)
		p := openai.EmbeddingNewParams{Model: "model", Input: openai.EmbeddingNewParamsInputUnion{OfString: openai.String("text")}}
		got, err := c.Embeddings.New(ctx, p)
		requireNoError(t, err)
		if !slices.Equal(got.Data[0].Embedding, []float64{0.5, -0.25, 1}) {
			t.Errorf("vector %v", got.Data[0].Embedding)
		}
		resp := n.post(key.Key, "embeddings", `{"model":"model","input":"text","encoding_format":"base64"}`)
		if resp.Status != 200 || !strings.Contains(resp.Body, `"embedding":"AAAAPwAAgL4AAIA/"`) {
			t.Errorf("base64: %s", resp)
		}
	})
	t.Run("responses", func(t *testing.T) {
		p := responses.ResponseNewParams{Model: "model",
			Input: responses.ResponseNewParamsInputUnion{OfString: openai.String("[[up in=4 out=2]]")}}
		got, err := c.Responses.New(ctx, p)
		requireNoError(t, err)
		if got.OutputText() != "reply" || got.Usage.TotalTokens != 6 {
			t.Errorf("got %s", got.RawJSON())
		}
		s := c.Responses.NewStreaming(ctx, p)
		var types []string
		for s.Next() {
			types = append(types, s.Current().Type)
		}
		requireNoError(t, s.Err())
		if !slices.Equal(types, []string{"response.created", "response.output_text.delta", "response.completed"}) {
			t.Errorf("events %v", types)
		}
	})
	t.Run("models", func(t *testing.T) {
		page, err := c.Models.List(ctx)
		requireNoError(t, err)
		var ids []string
		for _, m := range page.Data {
			ids = append(ids, m.ID)
		}
		if !slices.Equal(ids, []string{"echo", "model"}) {
			t.Errorf("models %v", ids)
		}
		if m, err := c.Models.Get(ctx, "model"); err != nil || m.ID != "model" {
			t.Errorf("get: %v, %v", m, err)
		}
	})
}

// The OpenAI SDK parses each error into its own type, with status, type, code and request ID. On the
// Messages endpoint, errors have Anthropic's format.
func TestErrorResponsesUseTheFormatsOfOpenAIAndAnthropicSDKs(t *testing.T) {
	t.Parallel()
	n, tenant := sharedDevNode(t)
	upstream := startUpstream(t)
	key := n.createTenant(tenant, "{}", upstream)
	minute := n.createTenant(tenant+"-minute", "{requests_per_minute: 1}", upstream)
	day := n.createTenant(tenant+"-day", "{daily: {requests: 1}}", upstream)
	n.chat(200, minute.Key, chatBody("x"))
	n.chat(200, day.Key, chatBody("x"))
	for _, c := range []struct {
		name, key, model, prompt string
		status                   int
		kind, code               string
	}{
		{"wrong key", "bh_0000000000000000000000000000000000000000000000000", "model", "x", 401, "authentication_error", "invalid_api_key"},
		{"unknown model", key.Key, "nowhere", "x", 404, "invalid_request_error", "model_not_found"},
		{"minute is full", minute.Key, "model", "x", 429, "rate_limit_error", "requests_per_minute_exceeded"},
		{"day is full", day.Key, "model", "x", 429, "insufficient_quota", "daily_requests_exceeded"},
		{"upstream fails", key.Key, "model", "[[up status=500]]", 502, "server_error", "upstream_error"},
		{"upstream refuses the gateway", key.Key, "model", "[[up status=401]]", 503, "server_error", "upstream_auth_failed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := n.forSubtest(t)
			sdk := n.openAIClient(c.key)
			_, err := sdk.Chat.Completions.New(context.Background(), openai.ChatCompletionNewParams{
				Model: c.model, Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage(c.prompt)},
			})
			var e *openai.Error
			if !errors.As(err, &e) {
				t.Fatalf("error is %T: %v", err, err)
			}
			if e.StatusCode != c.status || e.Type != c.kind || e.Code != c.code || e.Message == "" {
				t.Errorf("got %d %s %s %q", e.StatusCode, e.Type, e.Code, e.Message)
			}
			id := e.Response.Header.Get("X-Request-Id")
			if !strings.HasPrefix(id, "req_") || e.Response.Header.Get("Request-Id") != id || !strings.Contains(e.RawJSON(), id) {
				t.Errorf("request id %q, body %s", id, e.RawJSON())
			}
			if strings.Contains(e.RawJSON(), "upstream-secret") {
				t.Errorf("the upstream's error text reaches the client: %s", e.RawJSON())
			}
		})
	}
	t.Run("anthropic", func(t *testing.T) {
		n := n.forSubtest(t)
		const body = `{"model":"nowhere","max_tokens":1,"messages":[{"role":"user","content":"x"}]}`
		resp := n.post(key.Key, "messages", body, "Anthropic-Version", "2023-06-01")
		var e struct {
			Type      string
			Error     struct{ Type, Message string }
			RequestID string `json:"request_id"`
		}
		requireNoError(t, json.Unmarshal([]byte(resp.Body), &e))
		if resp.Status != 404 || e.Type != "error" || e.Error.Type != "not_found_error" ||
			e.Error.Message == "" || e.RequestID != resp.Header.Get("Request-Id") {
			t.Errorf("got %s", resp)
		}
		resp = n.post("wrong", "messages", `{}`)
		requireNoError(t, json.Unmarshal([]byte(resp.Body), &e))
		if resp.Status != 401 || e.Error.Type != "authentication_error" {
			t.Errorf("without a key: %s", resp)
		}
	})
}

// The SDK retries twice by default, but not when the response says that a retry is pointless.
func TestSDKDoesNotRetryExhaustedDailyLimit(t *testing.T) {
	t.Parallel()
	n, tenant := sharedDevNode(t)
	day := n.createTenant(tenant, "{daily: {requests: 0}}", nil)
	sdk := openai.NewClient(option.WithBaseURL(n.URL+"/v1"), option.WithAPIKey(day.Key), option.WithHTTPClient(testbed.HTTPClient))
	_, err := sdk.Chat.Completions.New(context.Background(), openai.ChatCompletionNewParams{
		Model: "echo", Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage("x")},
	})
	var e *openai.Error
	if !errors.As(err, &e) || e.StatusCode != 429 || e.Response.Header.Get("X-Should-Retry") != "false" ||
		e.Response.Header.Get("Retry-After") != "" {
		t.Fatalf("got %v", err)
	}
	n.chat(429, day.Key, echoBody("x")) // Any retries are recorded before this request.
	if row := n.waitForUsage(tenant, 2); row.RefusedLimit != 2 {
		t.Errorf("usage is %+v", row)
	}
}

func TestOpenAISDKReportsErrorForBrokenStream(t *testing.T) {
	t.Parallel()
	n, tenant := sharedDevNode(t)
	key := n.createTenant(tenant, "{}", startUpstream(t))

	sdk := n.openAIClient(key.Key)
	s := sdk.Chat.Completions.NewStreaming(context.Background(), openai.ChatCompletionNewParams{
		Model: "model", Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage("[[up cut=1]]")},
	})
	for s.Next() {
	}
	if s.Err() == nil {
		t.Error("the SDK reports no error for a broken stream")
	}
}
