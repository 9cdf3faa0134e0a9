package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// client is one Go SDK together with the API that it is used for.
type client struct {
	name          string
	api           *apiFormat
	unsupported   []string  // names of features that the SDK has no types for
	extraFeatures []feature // features that only this client has

	// send decodes a request body into the SDK's own types and sends it with the SDK.
	send func(ctx context.Context, body []byte, stream bool) (*response, error)
}

// response is a model's response as an SDK has parsed it.
type response struct {
	Text         string
	FinishReason string
	OutputTokens int64
	ToolCalls    []toolCall
	History      []any // the messages with which a follow-up request repeats this response
}

type toolCall struct{ ID, Arguments string }

// featureTest checks one feature with one model. It returns nil if the feature works.
type featureTest func(s *session, model string) error

// feature is a named API capability, such as tool use, with the test that checks whether it works in an SDK.
type feature struct {
	name string
	test featureTest
}

// session holds what a featureTest needs to send requests: the SDK client under test and the model names.
type session struct {
	context.Context
	*client
	models []string // names of all models that the compatibility test covers
}

// request sends a conversation to a model. members are additional JSON members of the request.
func (s *session) request(model string, stream bool, conversation []any, members ...string) (*response, error) {
	encoded, err := json.Marshal(conversation)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(members, s.api.maxTokensMember) && s.api.defaultMembers != "" {
		members = append(members, s.api.defaultMembers)
	}
	members = slices.Insert(members, 0, fmt.Sprintf(`"model":%q,%q:%s`, model, s.api.conversationField, encoded))
	return s.send(s, []byte("{"+strings.Join(members, ",")+"}"), stream)
}

// userMessage returns a conversation of one user message, in which parts precede the text.
func (s *session) userMessage(text string, parts ...string) []any {
	parts = append(parts, fmt.Sprintf(s.api.textPart, text))
	return []any{json.RawMessage(fmt.Sprintf(s.api.userMessage, strings.Join(parts, ",")))}
}

// toolResults returns the messages that report the weather for each call.
func (s *session) toolResults(calls []toolCall) []any {
	var results []string
	for _, call := range calls {
		var arguments struct{ City string }
		_ = json.Unmarshal([]byte(call.Arguments), &arguments) // Bad arguments make a later check fail.
		results = append(results, fmt.Sprintf(s.api.toolResult, call.ID, "sunny in "+arguments.City))
	}

	var messages []any
	joined := fmt.Sprintf(s.api.toolResultMessages, strings.Join(results, s.api.toolResultSeparator))
	for message := range strings.SplitSeq(joined, "\n") {
		messages = append(messages, json.RawMessage(message))
	}
	return messages
}

// expectText sends a greeting after the given content parts, and requires text in the response.
func (s *session) expectText(model, text string, stream bool, parts ...string) error {
	resp, err := s.request(model, stream, s.userMessage("hello there", parts...))
	if err != nil {
		return err
	}
	return expect(strings.Contains(resp.Text, text) && resp.OutputTokens > 0, text, resp)
}

// toolUseTest requires the model to call the weather tool for each city and to use the results.
func toolUseTest(prompt string, stream bool, cities ...string) featureTest {
	return func(s *session, model string) error {
		conversation := s.userMessage(prompt)
		first, err := s.request(model, stream, conversation, s.api.toolsMember)
		if err != nil {
			return err
		}
		last, err := s.request(model, false, slices.Concat(conversation, first.History, s.toolResults(first.ToolCalls)), s.api.toolsMember)
		if err != nil {
			return err
		}
		want := "The tools say: sunny in " + strings.Join(cities, " and sunny in ")
		return expect(last.Text == want, want, last)
	}
}

// testThinkingAcrossModels requires every model to continue a conversation that contains the
// reasoning and the tool calls of the given model.
func testThinkingAcrossModels(s *session, model string) error {
	conversation := s.userMessage("think: weather in both?")
	first, err := s.request(model, true, conversation, s.api.toolsMember, s.api.thinkingMember)
	if err != nil {
		return err
	}

	conversation = slices.Concat(conversation, first.History, s.toolResults(first.ToolCalls))
	for _, other := range s.models {
		last, err := s.request(other, true, conversation, s.api.toolsMember, s.api.thinkingMember)
		if err == nil {
			err = expect(strings.Contains(last.Text, "sunny in Rome and sunny in Oslo"), "the weather", last)
		}
		if err != nil {
			return fmt.Errorf("on %s: %w", other, err)
		}
	}
	return nil
}

// longPrompt makes the simulated models, which repeat the prompt, exceed 16 output tokens.
const longPrompt = "tell me about a ship that survives a flooded compartment because its bulkheads hold back all of the water"

func testMaxTokens(s *session, model string) error {
	resp, err := s.request(model, false, s.userMessage(longPrompt), s.api.maxTokensMember)
	if err != nil {
		return err
	}
	return expect(resp.FinishReason == s.api.maxTokensReason, s.api.maxTokensReason, resp)
}

func testStructuredOutput(s *session, model string) error {
	resp, err := s.request(model, false, s.userMessage("where?"), s.api.schemaMember)
	if err != nil {
		return err
	}
	var weather struct {
		City    string
		Degrees int
	}
	err = json.Unmarshal([]byte(resp.Text), &weather)
	return errors.Join(err, expect(weather.City == "Rome" && weather.Degrees == 7, "a weather object", resp))
}

// errorTest requires the SDK to return its own API error with the status, the code and a message
// that contains text.
func errorTest(prompt string, stream bool, status int, code, text string) featureTest {
	return func(s *session, model string) error {
		resp, err := s.request(model, stream, s.userMessage(prompt))
		var apiErr *apiError
		if !errors.As(err, &apiErr) {
			return expect(false, code, fmt.Sprint(resp, err))
		}
		return expect(apiErr.Status == status && apiErr.Code == code && strings.Contains(apiErr.Message, text), code, apiErr)
	}
}

// commonFeatures are tested with every client. Their names match those in ../features.mjs.
var commonFeatures = []feature{
	{"plain", func(s *session, model string) error { return s.expectText(model, "You said: hello there", false) }},
	{"stream", func(s *session, model string) error { return s.expectText(model, "You said: hello there", true) }},
	{"tools", toolUseTest("weather in Rome?", false, "Rome")},
	{"parallel tools", toolUseTest("weather in both?", false, "Rome", "Oslo")},
	{"streamed tools", toolUseTest("weather in both?", true, "Rome", "Oslo")},
	{"structured", testStructuredOutput},
	{"image", func(s *session, model string) error {
		return s.expectText(model, "I see an image", false, s.api.imagePart)
	}},
	{"document", func(s *session, model string) error {
		return s.expectText(model, "I read a document", false, s.api.documentPart)
	}},
	{"max tokens", testMaxTokens},
	{"thinking, moved to others", testThinkingAcrossModels},
	{"rate limit", errorTest("you ask too often", false, 429, "upstream_rate_limited", "")},
	{"long prompt", errorTest("this is too much", false, 400, "context_length_exceeded", "rompt is too long")},
	{"broken stream", errorTest(longPrompt+", then it breaks off", true, 0, "upstream_interrupted", "")},
}
