package translate_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// parsedResponse is a response as a client has parsed it, independent of the API.
type parsedResponse struct {
	Parts        []part
	FinishReason string // the finish reason as the API names it
	Sequence     string
	Usage        bulkhead.Usage
}

type part struct{ Kind, Text, Signature, ID, Name string }

// strictClient parses responses of one API. It rejects any field that the published protocol lacks,
// and any event order that a known SDK cannot handle.
type strictClient interface {
	parseBody(body []byte) (*parsedResponse, error)
	readEvent(name string, data []byte) error
	finishStream() (*parsedResponse, error)
}

func newClient(e bulkhead.Endpoint, showUsage bool) strictClient {
	switch e {
	case bulkhead.ChatCompletions:
		return &chatClient{wantsUsage: showUsage}
	case bulkhead.Messages:
		return &messagesClient{}
	}
	return &responsesClient{}
}

// readStream passes a whole stream to c and returns the result.
func readStream(c strictClient, stream []byte) (*parsedResponse, error) {
	for len(stream) > 0 {
		var one []byte
		one, stream = sse.CutEvent(stream)
		e := sse.ParseEvent(one)
		if !e.HasData || bytes.Count(one, []byte("\n")) > 3 {
			return nil, fmt.Errorf("odd event %q", one)
		}
		if err := c.readEvent(string(e.Name), e.Data); err != nil {
			return nil, fmt.Errorf("%w in %s", err, one)
		}
	}
	return c.finishStream()
}

// decodeStrictly decodes data into v and rejects unknown fields.
func decodeStrictly(data []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	return d.Decode(v)
}

func require(ok bool, rule string) error {
	if ok {
		return nil
	}
	return errors.New("want " + rule)
}

// Chat Completions: platform.openai.com/docs/api-reference/chat

type chatClient struct {
	wantsUsage   bool // the client asked for usage in the stream
	message      *chatMessage
	firstChunk   chatCompletion
	finishReason string
	usageReport  *chatUsage
	done         bool
}

type chatCompletion struct {
	ID, Object, Model string
	Created           int64
	Choices           []struct {
		Index          int
		Delta, Message *chatMessage
		Logprobs       *struct{}
		FinishReason   *string `json:"finish_reason"`
	}
	Usage *chatUsage
}

type chatMessage struct {
	Role, Content, Refusal *string
	Reasoning              *string    `json:"reasoning_content"`
	Calls                  []chatCall `json:"tool_calls"`
}

type chatCall struct {
	Index            *int
	ID, Type         string
	Function, Custom *chatFunction
}

type chatFunction struct {
	Name             string
	Arguments, Input *string
}

// kindNameAndInput returns the kind, name and input of the call, for both functions and custom tools.
func (c *chatCall) kindNameAndInput() (kind, name string, text *string) {
	if c.Custom != nil {
		return "custom", c.Custom.Name, c.Custom.Input
	}
	return "function", c.Function.Name, c.Function.Arguments
}

type chatUsage struct {
	Prompt     int64 `json:"prompt_tokens"`
	Completion int64 `json:"completion_tokens"`
	Total      int64 `json:"total_tokens"`
	In         struct {
		Cached  int64 `json:"cached_tokens"`
		Written int64 `json:"cache_write_tokens"`
		Audio   int64 `json:"audio_tokens"`
	} `json:"prompt_tokens_details"`
	Out struct {
		Reasoning int64 `json:"reasoning_tokens"`
		Audio     int64 `json:"audio_tokens"`
	} `json:"completion_tokens_details"`
}

func (c *chatClient) readEvent(name string, data []byte) error {
	if string(data) == "[DONE]" {
		err := require(!c.done && c.finishReason != "" && c.wantsUsage == (c.usageReport != nil), "[DONE] once, at the end")
		c.done = true
		return err
	}
	var a chatCompletion
	if err := decodeStrictly(data, &a); err != nil {
		return err
	}
	if c.message == nil {
		c.message, c.firstChunk = &chatMessage{Content: new(string), Reasoning: new(string)}, a
		if len(a.Choices) == 0 || a.Choices[0].Delta == nil || a.Choices[0].Delta.Role == nil {
			return errors.New("no role in the first delta")
		}
	}
	if a.ID != c.firstChunk.ID || a.Model != "m \"1\"" || a.Object != "chat.completion.chunk" || a.Created == 0 || name != "" || c.done {
		return errors.New("odd head")
	}
	if len(a.Choices) == 0 {
		c.usageReport = a.Usage
		return require(c.wantsUsage && a.Usage != nil && c.finishReason != "", "usage at the end, if it was asked for")
	}
	if c.wantsUsage != bytes.Contains(data, []byte(`"usage":null`)) || c.finishReason != "" {
		return errors.New("a chunk without usage, or behind the last one")
	}
	choice := a.Choices[0]
	if choice.FinishReason != nil {
		c.finishReason = *choice.FinishReason
	}
	return c.readDelta(choice.Delta)
}

func (c *chatClient) readDelta(d *chatMessage) error {
	if d == nil {
		return errors.New("no delta")
	}
	if d.Content != nil {
		*c.message.Content += *d.Content
	}
	if d.Reasoning != nil {
		*c.message.Reasoning += *d.Reasoning
	}
	for _, call := range d.Calls {
		kind, name, text := call.kindNameAndInput()
		switch {
		case call.Index == nil || text == nil || *call.Index > len(c.message.Calls):
			return errors.New("odd call")
		case *call.Index == len(c.message.Calls):
			if call.ID == "" || call.Type != kind || name == "" || *text != "" {
				return errors.New("a call begins without id, type, name or empty arguments")
			}
			c.message.Calls = append(c.message.Calls, call)
		case call.ID+call.Type+name != "":
			return errors.New("a call begins twice")
		default:
			_, _, all := c.message.Calls[*call.Index].kindNameAndInput()
			*all += *text
		}
	}
	return nil
}

func (c *chatClient) finishStream() (*parsedResponse, error) {
	if !c.done {
		return nil, errors.New("no [DONE]")
	}
	return c.message.toParsed(c.finishReason, c.usageReport)
}

func (*chatClient) parseBody(body []byte) (*parsedResponse, error) {
	var a chatCompletion
	if err := decodeStrictly(body, &a); err != nil {
		return nil, err
	}
	if a.Object != "chat.completion" || a.Model != "m \"1\"" || a.Created == 0 || len(a.Choices) != 1 || a.Choices[0].Message == nil || a.Choices[0].FinishReason == nil {
		return nil, errors.New("unexpected response")
	}
	m := a.Choices[0].Message
	if *m.Role != "assistant" || m.Content == nil && m.Calls == nil {
		return nil, errors.New("odd message")
	}
	return m.toParsed(*a.Choices[0].FinishReason, a.Usage)
}

func (m *chatMessage) toParsed(reason string, u *chatUsage) (*parsedResponse, error) {
	s := &parsedResponse{FinishReason: reason}
	if m.Reasoning != nil && *m.Reasoning != "" {
		s.Parts = append(s.Parts, part{Kind: "thinking", Text: *m.Reasoning})
	}
	if m.Content != nil && *m.Content != "" {
		s.Parts = append(s.Parts, part{Kind: "text", Text: *m.Content})
	}
	for _, c := range m.Calls {
		kind, name, text := c.kindNameAndInput()
		s.Parts = append(s.Parts, part{Kind: kind, Text: *text, ID: c.ID, Name: name})
	}
	if u != nil {
		s.Usage = bulkhead.Usage{Input: u.Prompt - u.In.Cached - u.In.Written, CacheRead: u.In.Cached, CacheWrite: u.In.Written, Output: u.Completion - u.Out.Reasoning, Reasoning: u.Out.Reasoning}
		return s, require(u.Total == u.Prompt+u.Completion, "a total")
	}
	return s, nil
}

// Messages: platform.claude.com/docs/en/build-with-claude/streaming

type messagesClient struct {
	message       *messageObject
	blockOpen     bool
	toolInputJSON string // JSON of the open tool_use so far
	hasStopReason bool
	ended         bool
}

type messageObject struct {
	ID, Type, Role, Model string
	Content               []content
	StopReason            *string `json:"stop_reason"`
	StopSequence          *string `json:"stop_sequence"`
	Usage                 *messagesUsage
}

type content struct {
	Type, ID, Name            string
	Text, Thinking, Signature *string
	Input                     json.RawMessage
}

type messagesUsage struct {
	Input   *int64 `json:"input_tokens"`
	Read    *int64 `json:"cache_read_input_tokens"`
	Written *int64 `json:"cache_creation_input_tokens"`
	Output  *int64 `json:"output_tokens"`
}

type messagesEvent struct {
	Type    string
	Message *messageObject
	Index   *int
	Block   *content `json:"content_block"`
	Delta   *struct {
		Type                      string
		Text, Thinking, Signature *string
		Partial                   *string `json:"partial_json"`
		StopReason                *string `json:"stop_reason"`
		StopSequence              *string `json:"stop_sequence"`
	}
	Usage *messagesUsage
}

func (c *messagesClient) readEvent(name string, data []byte) error {
	var e messagesEvent
	if err := decodeStrictly(data, &e); err != nil {
		return err
	}
	if name != e.Type || c.ended || (c.message == nil) != (e.Type == "message_start") {
		return errors.New("odd order or name")
	}
	switch e.Type {
	case "message_start":
		c.message = e.Message
		u := c.message.Usage
		return require(u != nil && *u.Input+*u.Read+*u.Written > 0 && *u.Output == 0 && c.message.Content != nil && len(c.message.Content) == 0 && c.message.StopReason == nil, "an empty message with the prompt's usage")
	case "content_block_start":
		err := require(!c.blockOpen && !c.hasStopReason && *e.Index == len(c.message.Content), "the next block, behind a closed one")
		c.message.Content = append(c.message.Content, *e.Block)
		c.blockOpen, c.toolInputJSON = true, ""
		if e.Block.Type == "tool_use" && string(e.Block.Input) != "{}" {
			return errors.New("input at the start of a block")
		}
		return err
	case "content_block_delta":
		return c.readDelta(&e)
	case "content_block_stop":
		last := &c.message.Content[len(c.message.Content)-1]
		if last.Type == "tool_use" {
			last.Input = json.RawMessage(c.toolInputJSON)
		}
		err := require(c.blockOpen && *e.Index == len(c.message.Content)-1 && (last.Type != "text" || *last.Text != ""), "the end of the open block, which is not an empty text")
		c.blockOpen = false
		return err
	case "message_delta":
		u := e.Usage
		if c.blockOpen || c.hasStopReason || u == nil || u.Output == nil || e.Delta.StopReason == nil || u.Input != nil && *u.Input+*u.Read+*u.Written == 0 {
			return errors.New("odd end")
		}
		c.hasStopReason, c.message.StopReason, c.message.StopSequence, c.message.Usage.Output = true, e.Delta.StopReason, e.Delta.StopSequence, u.Output
		if u.Input != nil {
			c.message.Usage = u
		}
		return nil
	case "message_stop":
		c.ended = true
		return require(c.hasStopReason, "message_delta before message_stop")
	}
	return errors.New("unknown event")
}

func (c *messagesClient) readDelta(e *messagesEvent) error {
	last := &c.message.Content[len(c.message.Content)-1]
	if !c.blockOpen || *e.Index != len(c.message.Content)-1 {
		return errors.New("a delta of a block that is not open")
	}
	switch d := e.Delta; last.Type + " " + d.Type {
	case "text text_delta":
		*last.Text += *d.Text
	case "thinking thinking_delta":
		*last.Thinking += *d.Thinking
	case "thinking signature_delta":
		last.Signature = d.Signature
	case "tool_use input_json_delta":
		c.toolInputJSON += *d.Partial
	default:
		return errors.New("a delta of another kind")
	}
	return nil
}

func (c *messagesClient) finishStream() (*parsedResponse, error) {
	if !c.ended {
		return nil, errors.New("no message_stop")
	}
	return c.message.toParsed()
}

func (*messagesClient) parseBody(body []byte) (*parsedResponse, error) {
	var m messageObject
	if err := decodeStrictly(body, &m); err != nil {
		return nil, err
	}
	return m.toParsed()
}

func (m *messageObject) toParsed() (*parsedResponse, error) {
	s := &parsedResponse{FinishReason: *m.StopReason, Usage: bulkhead.Usage{Input: *m.Usage.Input, CacheRead: *m.Usage.Read, CacheWrite: *m.Usage.Written, Output: *m.Usage.Output}}
	if m.StopSequence != nil {
		s.Sequence = *m.StopSequence
	}
	for _, b := range m.Content {
		switch b.Type {
		case "text":
			s.Parts = append(s.Parts, part{Kind: "text", Text: *b.Text})
		case "thinking":
			s.Parts = append(s.Parts, part{Kind: "thinking", Text: *b.Thinking, Signature: *b.Signature})
		case "tool_use":
			s.Parts = append(s.Parts, part{Kind: "function", Text: string(b.Input), ID: b.ID, Name: b.Name})
		}
	}
	return s, require(strings.HasPrefix(m.ID, "msg_") && m.Type == "message" && m.Role == "assistant" && m.Model == "m \"1\"", "a message's head")
}

// Responses: platform.openai.com/docs/api-reference/responses-streaming

type responsesClient struct {
	nextSequence  int
	response      *responseObject
	itemOpen      bool // the last output item has not been closed
	openItemText  string
	finalResponse *responseObject
}

type responseObject struct {
	ID, Object, Status, Model string
	CreatedAt                 int64 `json:"created_at"`
	Error                     *struct{}
	Incomplete                *struct{ Reason string } `json:"incomplete_details"`
	Instructions              *string
	Metadata                  map[string]string
	Output                    []outputItem
	Parallel                  bool `json:"parallel_tool_calls"`
	Store                     bool
	Temperature               float64
	ToolChoice                string `json:"tool_choice"`
	Tools                     []struct{}
	TopP                      float64 `json:"top_p"`
	Usage                     *responsesUsage
}

type responsesUsage struct {
	Input int64 `json:"input_tokens"`
	In    *struct {
		Cached  int64 `json:"cached_tokens"`
		Written int64 `json:"cache_write_tokens"`
	} `json:"input_tokens_details"`
	Output int64 `json:"output_tokens"`
	Out    *struct {
		Reasoning int64 `json:"reasoning_tokens"`
	} `json:"output_tokens_details"`
	Total int64 `json:"total_tokens"`
}

type outputItem struct {
	ID, Type, Status, Role string
	Content, Summary       []textPart
	Encrypted              *string `json:"encrypted_content"`
	CallID                 string  `json:"call_id"`
	Name, Namespace        string
	Arguments, Input       *string
}

type textPart struct {
	Type, Text            string
	Annotations, Logprobs []struct{}
}

type responsesEvent struct {
	Type      string
	Number    int `json:"sequence_number"`
	Response  *responseObject
	Output    *int   `json:"output_index"`
	Content   *int   `json:"content_index"`
	Summary   *int   `json:"summary_index"`
	Of        string `json:"item_id"`
	Item      *outputItem
	Part      *textPart
	Delta     *string
	Text      *string
	Arguments *string
	Input     *string
	Logprobs  []struct{}
}

func (c *responsesClient) readEvent(name string, data []byte) error {
	var e responsesEvent
	if err := decodeStrictly(data, &e); err != nil {
		return err
	}
	if name != e.Type || e.Number != c.nextSequence || (c.nextSequence == 0) != (name == "response.created") || c.finalResponse != nil {
		return errors.New("odd order, number or name")
	}
	c.nextSequence++
	if e.Response != nil {
		return c.readLifecycleEvent(name, e.Response)
	}
	if name == "response.output_item.added" {
		err := require(!c.itemOpen && *e.Output == len(c.response.Output) && e.Item.Status == "in_progress", "the next item, behind a closed one")
		c.response.Output, c.itemOpen, c.openItemText = append(c.response.Output, *e.Item), true, ""
		return err
	}
	if !c.itemOpen || *e.Output != len(c.response.Output)-1 {
		return errors.New("not of the open item")
	}
	last := &c.response.Output[*e.Output]
	if name == "response.output_item.done" {
		c.itemOpen = false
		ok := e.Item.ID == last.ID && e.Item.Type == last.Type && e.Item.text() == c.openItemText && (len(last.Content)+len(last.Summary) > 0 || last.CallID != "" || c.openItemText == "")
		*last = *e.Item
		return require(ok, "the item that was added, with its text")
	}
	if e.Of != last.ID {
		return errors.New("another item_id")
	}
	return c.handleItemEvent(last, &e)
}

func (c *responsesClient) readLifecycleEvent(name string, r *responseObject) error {
	switch name {
	case "response.created", "response.in_progress":
		c.response = r
		return require(r.Status == "in_progress" && r.Output != nil && len(r.Output) == 0, "an empty response")
	case "response.completed", "response.incomplete":
		c.finalResponse = r
		return require(!c.itemOpen && name == "response."+r.Status && r.ID == c.response.ID && reflect.DeepEqual(c.response.Output, r.Output), "the whole response at the end")
	}
	return errors.New("unknown state")
}

// handleItemEvent processes an event that belongs to the open item.
func (c *responsesClient) handleItemEvent(last *outputItem, e *responsesEvent) error {
	switch last.Type + " " + strings.TrimPrefix(e.Type, "response.") {
	case "message content_part.added":
		last.Content = append(last.Content, *e.Part)
		return require(*e.Content == 0 && e.Part.Type == "output_text" && e.Part.Text == "", "an empty part")
	case "reasoning reasoning_summary_part.added":
		last.Summary = append(last.Summary, *e.Part)
		return require(*e.Summary == 0 && e.Part.Type == "summary_text" && e.Part.Text == "", "an empty part")
	case "message output_text.delta", "reasoning reasoning_summary_text.delta", "function_call function_call_arguments.delta", "custom_tool_call custom_tool_call_input.delta":
		c.openItemText += *e.Delta
		return require(last.CallID != "" || len(last.Content)+len(last.Summary) == 1, "a part before its text")
	case "message output_text.done", "reasoning reasoning_summary_text.done":
		return require(*e.Text == c.openItemText, "the whole text")
	case "function_call function_call_arguments.done":
		return require(*e.Arguments == c.openItemText, "the whole arguments")
	case "custom_tool_call custom_tool_call_input.done":
		return require(*e.Input == c.openItemText, "the whole input")
	case "message content_part.done", "reasoning reasoning_summary_part.done":
		return require(e.Part.Text == c.openItemText, "the whole part")
	}
	return errors.New("unknown event")
}

func (c *responsesClient) finishStream() (*parsedResponse, error) {
	if c.finalResponse == nil {
		return nil, errors.New("no response.completed")
	}
	return c.finalResponse.toParsed()
}

func (*responsesClient) parseBody(body []byte) (*parsedResponse, error) {
	var r responseObject
	if err := decodeStrictly(body, &r); err != nil {
		return nil, err
	}
	return r.toParsed()
}

func (i *outputItem) text() (s string) {
	if i.CallID != "" {
		return *cmp.Or(i.Arguments, i.Input)
	}
	for _, p := range append(i.Content, i.Summary...) {
		s += p.Text
	}
	return s
}

func (r *responseObject) toParsed() (*parsedResponse, error) {
	s, u := &parsedResponse{FinishReason: r.Status}, r.Usage
	if r.Incomplete != nil {
		s.FinishReason = r.Incomplete.Reason
	}
	if u == nil || u.In == nil || u.Out == nil || u.Total != u.Input+u.Output {
		return nil, errors.New("odd usage")
	}
	s.Usage = bulkhead.Usage{Input: u.Input - u.In.Cached - u.In.Written, CacheRead: u.In.Cached, CacheWrite: u.In.Written, Output: u.Output - u.Out.Reasoning, Reasoning: u.Out.Reasoning}
	kinds := map[string]string{"message": "text", "reasoning": "thinking", "function_call": "function", "custom_tool_call": "custom"}
	for _, i := range r.Output {
		p := part{Kind: kinds[i.Type], Text: i.text(), ID: i.CallID, Name: strings.TrimPrefix(i.Namespace+"__-__"+i.Name, "__-__")}
		if i.Encrypted != nil && *i.Encrypted != "unsigned" {
			p.Signature = *i.Encrypted
		}
		s.Parts = append(s.Parts, p)
		if strings.Contains(i.Name, "__-__") {
			return nil, errors.New("a namespace within a name")
		}
	}
	return s, require(strings.HasPrefix(r.ID, "resp_") && r.Object == "response" && r.Model == "m \"1\"" && r.CreatedAt > 0, "a response's head")
}
