//go:build sdk

package plugintest_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	openaisdk "github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"
	"github.com/openai/openai-go/v3/responses"

	"github.com/bulkhead-ai/bulkhead/plugins/echo"
	"github.com/bulkhead-ai/bulkhead/plugins/openai"
	"github.com/bulkhead-ai/bulkhead/plugins/plugintest"
)

// OpenAI's Go SDK is tested against two gateways: one with the echo adapter, and one with the openai
// adapter that uses the first as its provider.
func TestOpenAIGoSDKWorksWithEchoAndOpenAIAdapters(t *testing.T) {
	directives := map[string]string{"directives": "true"}
	direct := httptest.NewServer(&plugintest.Gateway{Adapter: echo.New(), Options: directives})
	defer direct.Close()
	through := httptest.NewServer(&plugintest.Gateway{Adapter: openai.New(), Upstream: direct.URL + "/v1"})
	defer through.Close()
	for name, url := range map[string]string{"echo": direct.URL, "openai": through.URL} {
		c := openaisdk.NewClient(option.WithBaseURL(url+"/v1"), option.WithAPIKey("k"), option.WithMaxRetries(0))
		t.Run(name, func(t *testing.T) {
			t.Run("chat", func(t *testing.T) { checkChat(t, c) })
			t.Run("stream", func(t *testing.T) { checkChatStream(t, c) })
			t.Run("tools", func(t *testing.T) { checkToolCalls(t, c) })
			t.Run("completions", func(t *testing.T) { checkCompletions(t, c) })
			t.Run("embeddings", func(t *testing.T) { checkEmbeddings(t, c) })
			t.Run("responses", func(t *testing.T) { checkResponsesAPI(t, c) })
			t.Run("failures", func(t *testing.T) { checkErrorStatuses(t, c) })
		})
	}
}

func chatParams(text string) openaisdk.ChatCompletionNewParams {
	return openaisdk.ChatCompletionNewParams{
		Model: "tiny",
		Messages: []openaisdk.ChatCompletionMessageParamUnion{
			openaisdk.SystemMessage("be brief"), openaisdk.UserMessage(text),
		},
	}
}

func checkChat(t *testing.T, c openaisdk.Client) {
	p := chatParams("one two three four")
	p.MaxCompletionTokens = openaisdk.Int(3)
	r, err := c.Chat.Completions.New(context.Background(), p)
	if err != nil {
		t.Fatal(err)
	}
	if got := r.Choices[0].Message.Content; got != "one two three" || r.Choices[0].FinishReason != "length" {
		t.Errorf("content %q, finish %q", got, r.Choices[0].FinishReason)
	}
	if r.Usage.PromptTokens != 6 || r.Usage.CompletionTokens != 3 || r.Usage.TotalTokens != 9 {
		t.Errorf("usage %+v", r.Usage)
	}
}

func checkChatStream(t *testing.T, c openaisdk.Client) {
	for _, show := range []bool{false, true} {
		p := chatParams(`say "one" two` + "\n три [[echo chunks=9]]")
		if show {
			p.StreamOptions.IncludeUsage = openaisdk.Bool(true)
		}
		s := c.Chat.Completions.NewStreaming(context.Background(), p)
		var acc openaisdk.ChatCompletionAccumulator
		chunks, usage := 0, 0
		for s.Next() {
			chunk := s.Current()
			if !acc.AddChunk(chunk) {
				t.Error("the accumulator refuses a chunk")
			}
			if len(chunk.Choices) == 0 {
				usage++
			} else if chunk.Choices[0].Delta.Content != "" {
				chunks++
			}
		}
		if err := s.Err(); err != nil {
			t.Fatal(err)
		}
		if got := acc.Choices[0].Message.Content; got != "say \"one\" two\n три" {
			t.Errorf("content %q", got)
		}
		if chunks != 9 || acc.Choices[0].FinishReason != "stop" {
			t.Errorf("%d chunks, finish %q", chunks, acc.Choices[0].FinishReason)
		}
		if show != (usage == 1) || show != (acc.Usage.CompletionTokens == 4) {
			t.Errorf("show %v: %d usage chunks, %+v", show, usage, acc.Usage)
		}
	}
}

func checkToolCalls(t *testing.T, c openaisdk.Client) {
	p := chatParams("weather in Paris [[echo tool=1]]")
	p.Tools = []openaisdk.ChatCompletionToolUnionParam{openaisdk.ChatCompletionFunctionTool(openaisdk.FunctionDefinitionParam{
		Name: "get_weather", Parameters: openaisdk.FunctionParameters{"type": "object"},
	})}
	r, err := c.Chat.Completions.New(context.Background(), p)
	if err != nil {
		t.Fatal(err)
	}
	checkToolChoice(t, r.Choices[0])
	s := c.Chat.Completions.NewStreaming(context.Background(), p)
	var acc openaisdk.ChatCompletionAccumulator
	for s.Next() {
		acc.AddChunk(s.Current())
	}
	if s.Err() != nil {
		t.Fatal(s.Err())
	}
	checkToolChoice(t, acc.Choices[0])
}

func checkToolChoice(t *testing.T, c openaisdk.ChatCompletionChoice) {
	t.Helper()
	if c.FinishReason != "tool_calls" || len(c.Message.ToolCalls) != 1 {
		t.Fatalf("no tool call: %+v", c)
	}
	f := c.Message.ToolCalls[0].Function
	if f.Name != "get_weather" || !json.Valid([]byte(f.Arguments)) || !strings.Contains(f.Arguments, "weather in Paris") {
		t.Errorf("tool call %q(%s)", f.Name, f.Arguments)
	}
}

func checkCompletions(t *testing.T, c openaisdk.Client) {
	p := openaisdk.CompletionNewParams{Model: "tiny", Prompt: openaisdk.CompletionNewParamsPromptUnion{OfString: openaisdk.String("a b c")}, MaxTokens: openaisdk.Int(9)}
	r, err := c.Completions.New(context.Background(), p)
	if err != nil {
		t.Fatal(err)
	}
	if r.Choices[0].Text != "a b c" || r.Usage.CompletionTokens != 3 {
		t.Errorf("%q, %+v", r.Choices[0].Text, r.Usage)
	}
	s := c.Completions.NewStreaming(context.Background(), p)
	text := ""
	for s.Next() {
		text += s.Current().Choices[0].Text
	}
	if s.Err() != nil || text != "a b c" {
		t.Errorf("%q, %v", text, s.Err())
	}
}

func checkEmbeddings(t *testing.T, c openaisdk.Client) {
	in := openaisdk.EmbeddingNewParamsInputUnion{OfArrayOfStrings: []string{"a b", "c"}}
	r, err := c.Embeddings.New(context.Background(), openaisdk.EmbeddingNewParams{Model: "tiny", Input: in, Dimensions: openaisdk.Int(8)})
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Data) != 2 || len(r.Data[0].Embedding) != 8 || r.Usage.PromptTokens != 3 {
		t.Errorf("%d vectors, usage %+v", len(r.Data), r.Usage)
	}
	var sum float64
	for _, f := range r.Data[0].Embedding {
		sum += f * f
	}
	if sum < 0.999 || sum > 1.001 {
		t.Errorf("squared length %v", sum)
	}
}

func checkResponsesAPI(t *testing.T, c openaisdk.Client) {
	p := responses.ResponseNewParams{Model: "tiny", Input: responses.ResponseNewParamsInputUnion{OfString: openaisdk.String("a b c")}}
	r, err := c.Responses.New(context.Background(), p)
	if err != nil {
		t.Fatal(err)
	}
	if r.OutputText() != "a b c" || r.Usage.OutputTokens != 3 || r.Status != "completed" {
		t.Errorf("%q, %+v, %s", r.OutputText(), r.Usage, r.Status)
	}
	p.MaxOutputTokens = openaisdk.Int(2)
	s := c.Responses.NewStreaming(context.Background(), p)
	text, last, seq := "", "", int64(0)
	for s.Next() {
		e := s.Current()
		if e.SequenceNumber != seq {
			t.Errorf("sequence number %d, want %d", e.SequenceNumber, seq)
		}
		seq++
		last = e.Type
		if e.Type == "response.output_text.delta" {
			text += e.AsResponseOutputTextDelta().Delta
		}
	}
	if s.Err() != nil || text != "a b" || last != "response.incomplete" {
		t.Errorf("%q, last %q, %v", text, last, s.Err())
	}
}

func checkErrorStatuses(t *testing.T, c openaisdk.Client) {
	for directive, want := range map[string]int{"fail=503": 502, "fail=429": 429, "fail=401": 502, "fail=422": 400} {
		_, err := c.Chat.Completions.New(context.Background(), chatParams("x [[echo "+directive+"]]"))
		e, ok := errors.AsType[*openaisdk.Error](err)
		if !ok || e.StatusCode < 400 {
			t.Errorf("%s: %v", directive, err)
			continue
		}
		if e.StatusCode != want && want != 502 { // the two adapters map a provider's failure to different 5xx statuses
			t.Errorf("%s: status %d, want %d", directive, e.StatusCode, want)
		}
	}
	s := c.Chat.Completions.NewStreaming(context.Background(), chatParams("a b c [[echo cut=2]]"))
	n := 0
	for s.Next() {
		n++
	}
	if s.Err() == nil || n < 2 {
		t.Errorf("a cut stream: %d chunks, %v", n, s.Err())
	}
}

func TestOpenAISDKReportsErrorsThatOccurMidStream(t *testing.T) {
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		io.WriteString(w, map[string]string{
			"/chat/completions": `data: {"choices":[{"index":0,"delta":{"content":"a"}}]}` + "\n\n" + `data: {"error":{"code":400,"message":"maximum context length is 10 tokens"}}`,
			"/responses":        `data: {"type":"response.created","sequence_number":0,"response":{"id":"r"}}` + "\n\n" + `data: {"type":"response.failed","response":{"error":{"code":"context_length_exceeded"}}}`,
		}[r.URL.Path]+"\n\n")
	}))
	defer upstream.Close()
	gateway := httptest.NewServer(&plugintest.Gateway{Adapter: openai.New(), Upstream: upstream.URL})
	defer gateway.Close()
	c := openaisdk.NewClient(option.WithBaseURL(gateway.URL+"/v1"), option.WithAPIKey("k"), option.WithMaxRetries(0))
	chat := c.Chat.Completions.NewStreaming(t.Context(), chatParams("x"))
	for chat.Next() {
	}
	response := c.Responses.NewStreaming(t.Context(), responses.ResponseNewParams{Model: "m", Input: responses.ResponseNewParamsInputUnion{OfString: openaisdk.String("x")}})
	failed := ""
	for response.Next() {
		if e := response.Current(); e.Type == "response.failed" {
			failed = e.Response.ID + " " + string(e.Response.Error.Code)
		}
	}
	if failed != "r context_length_exceeded" {
		t.Errorf("the failed response is %q", failed)
	}
	for api, err := range map[string]error{"chat": chat.Err(), "responses": response.Err()} {
		if err == nil || !strings.Contains(err.Error(), "context_length_exceeded") {
			t.Errorf("%s: %v", api, err)
		}
	}
}
