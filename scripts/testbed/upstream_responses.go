package testbed

import "fmt"

// usageJSON returns a usage object with the given names for the input and output fields.
func (d Directive) usageJSON(inputField, outputField string) string {
	if d.rawUsage != "" {
		return d.rawUsage
	}
	return fmt.Sprintf(`{"%s":%d,"%s":%d,"total_tokens":%d}`,
		inputField, d.InputTokens, outputField, d.OutputTokens, d.InputTokens+d.OutputTokens)
}

func (d Directive) chatUsage() string      { return d.usageJSON("prompt_tokens", "completion_tokens") }
func (d Directive) responsesUsage() string { return d.usageJSON("input_tokens", "output_tokens") }

// ToolCallsJSON is part of every non-streaming chat response. It has a vendor-specific field, so
// that tests can check that the gateway forwards it byte for byte.
const ToolCallsJSON = `"tool_calls":[{"id":"call_1","type":"function",` +
	`"function":{"name":"weather","arguments":"{\"city\":\"Bern\"}"},"x_vendor":{"a":1.50}}]`

// ResponseBody returns the Upstream's non-streaming response for a URL path. Unknown paths get a
// chat completion. encodingFormat applies to embeddings only.
func ResponseBody(path, encodingFormat string, d Directive) string {
	switch path {
	case "/v1/completions":
		return `{"id":"cmpl-1","object":"text_completion","created":1,"model":"upstream-model",` +
			`"choices":[{"index":0,"text":"reply","logprobs":null,"finish_reason":"stop"}],"usage":` + d.chatUsage() + `}`
	case "/v1/embeddings":
		vector := "[0.5,-0.25,1]"
		if encodingFormat == "base64" {
			vector = `"AAAAPwAAgL4AAIA/"` // The same vector as little-endian float32.
		}
		return `{"object":"list","data":[{"object":"embedding","index":0,"embedding":` + vector + `}],"model":"upstream-model",` +
			fmt.Sprintf(`"usage":{"prompt_tokens":%d,"total_tokens":%[1]d}}`, d.InputTokens)
	case "/v1/responses":
		return responseObject("completed", d.responsesUsage())
	}
	return `{"id":"chatcmpl-1","object":"chat.completion","created":1,"model":"upstream-model",` +
		`"choices":[{"index":0,"message":{"role":"assistant","content":"reply",` + ToolCallsJSON + `},"finish_reason":"stop"}],` +
		`"usage":` + d.chatUsage() + `}`
}

// responseObject returns a response object of the Responses API.
func responseObject(status, usage string) string {
	return `{"id":"resp_1","object":"response","created_at":1,"status":"` + status + `","model":"upstream-model",` +
		`"output":[{"type":"message","id":"msg_1","status":"completed","role":"assistant",` +
		`"content":[{"type":"output_text","text":"reply","annotations":[]}]}],` +
		`"parallel_tool_calls":true,"tool_choice":"auto","tools":[],"usage":` + usage + `}`
}

// ChatEvents returns the events of a chat completion stream, without their blank lines.
func ChatEvents(d Directive) []string {
	const prefix = `data: {"id":"chatcmpl-1","object":"chat.completion.chunk","created":1,"model":"upstream-model","choices":[`
	var events []string
	for i := range d.Chunks {
		events = append(events, fmt.Sprintf(`%s{"index":0,"delta":{"role":"assistant","content":"piece%d "},"finish_reason":null}]}`,
			prefix, i))
	}
	return append(events,
		prefix+`{"index":0,"delta":{},"finish_reason":"stop"}]}`,
		prefix+`],"usage":`+d.chatUsage()+`}`,
		"data: [DONE]")
}

// CompletionEvents is like ChatEvents for the legacy Completions API.
func CompletionEvents(d Directive) []string {
	const prefix = `data: {"id":"cmpl-1","object":"text_completion","created":1,"model":"upstream-model","choices":[`
	return []string{
		prefix + `{"index":0,"text":"re","logprobs":null,"finish_reason":null}]}`,
		prefix + `{"index":0,"text":"ply","logprobs":null,"finish_reason":"stop"}]}`,
		prefix + `],"usage":` + d.chatUsage() + `}`,
		"data: [DONE]",
	}
}

// ResponseEvents is like ChatEvents for the Responses API.
func ResponseEvents(d Directive) []string {
	event := func(eventType string, sequence int, fields string) string {
		return fmt.Sprintf("event: %s\ndata: {\"type\":%[1]q,\"sequence_number\":%d,%s}", eventType, sequence, fields)
	}
	return []string{
		event("response.created", 0, `"response":`+responseObject("in_progress", "null")),
		event("response.output_text.delta", 1, `"item_id":"msg_1","output_index":0,"content_index":0,"delta":"reply","logprobs":[]`),
		event("response.completed", 2, `"response":`+responseObject("completed", d.responsesUsage())),
	}
}
