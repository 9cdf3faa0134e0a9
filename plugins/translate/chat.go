package translate

// chatTemplates render responses of OpenAI's Chat Completions API
// (platform.openai.com/docs/api-reference/chat). Thinking goes into reasoning_content, following
// DeepSeek and many other servers. The API has no finish reason for a paused response, so that is
// reported as truncated.
var chatTemplates = apiTemplates{
	callIDPrefix: "call_",
	startEvents:  chatChunk(`"role":"assistant"`, "null"),
	blocks: [numBlockKinds]blockTemplates{
		textBlock:     {delta: chatChunk(`"content":$text`, "null"), completeItem: "$raw"},
		thinkingBlock: {delta: chatChunk(`"reasoning_content":$text`, "null"), completeItem: "$raw"},
		toolCallBlock: {
			openEvents: chatChunk(`"tool_calls":[{"index":$n,"id":$call,"type":"function",`+
				`"function":{"name":$name,"arguments":""}}]`, "null"),
			delta:        chatChunk(`"tool_calls":[{"index":$n,"function":{"arguments":$text}}]`, "null"),
			completeItem: `{"id":$call,"type":"function","function":{"name":$name,"arguments":$text}}`,
		},
		customToolCallBlock: {
			openEvents:   chatChunk(`"tool_calls":[{"index":$n,"id":$call,"type":"custom","custom":{"name":$name,"input":""}}]`, "null"),
			delta:        chatChunk(`"tool_calls":[{"index":$n,"custom":{"input":$text}}]`, "null"),
			completeItem: `{"id":$call,"type":"custom","custom":{"name":$name,"input":$text}}`,
		},
	},
	stopEvents:  chatChunk("", `"$reason"`),
	usageEvent:  "data: " + chatCompletionJSONPrefix + `.chunk","choices":[],"usage":$usage}` + "\n\n",
	finalEvents: "data: [DONE]\n\n",
	responseBody: chatCompletionJSONPrefix + `","choices":[{"index":0,` +
		`"message":{"role":"assistant","content":$content,"refusal":null$optionalFields},` +
		`"logprobs":null,"finish_reason":"$reason"}],"usage":$usage}`,
	usageFormat: `{"prompt_tokens":%[1]d,"completion_tokens":%[5]d,"total_tokens":%[7]d,` +
		`"prompt_tokens_details":{"cached_tokens":%[3]d,"cache_write_tokens":%[4]d},` +
		`"completion_tokens_details":{"reasoning_tokens":%[6]d}}`,
	finishReasons: [...]string{
		Stopped:           "stop",
		Length:            "length",
		ToolCalls:         "tool_calls",
		Filtered:          "content_filter",
		Paused:            "length",
		stoppedAtSequence: "stop",
	},
}

// chatCompletionJSONPrefix is the start of a chat completion or chunk, up to the middle of its "object" value.
const chatCompletionJSONPrefix = `{"id":"chatcmpl-$id","created":$created,"model":$model,"object":"chat.completion`

// chatChunk returns the template of a chunk with the given delta fields and finish reason.
func chatChunk(members, reason string) string {
	return "data: " + chatCompletionJSONPrefix + `.chunk","choices":[{"index":0,"delta":{` + members + `},` +
		`"logprobs":null,"finish_reason":` + reason + "}]$nullUsage}\n\n"
}

// completionsTemplates render responses of OpenAI's legacy Completions API
// (platform.openai.com/docs/api-reference/completions).
var completionsTemplates = apiTemplates{
	blocks: [numBlockKinds]blockTemplates{
		textBlock: {delta: "data: " + textCompletion("$text", "null") + "$nullUsage}\n\n", completeItem: "$raw"},
	},
	stopEvents:    "data: " + textCompletion(`""`, `"$reason"`) + "$nullUsage}\n\n",
	usageEvent:    "data: " + textCompletionPrefix + `],"usage":$usage}` + "\n\n",
	finalEvents:   chatTemplates.finalEvents,
	responseBody:  textCompletion("$content", `"$reason"`) + `,"usage":$usage}`,
	usageFormat:   chatTemplates.usageFormat,
	finishReasons: chatTemplates.finishReasons,
}

// textCompletionPrefix is the start of a legacy completion or chunk, up to its first choice.
const textCompletionPrefix = `{"id":"cmpl-$id","object":"text_completion","created":$created,"model":$model,"choices":[`

// textCompletion returns the template of a legacy completion with one choice, without the closing
// brace.
func textCompletion(text, reason string) string {
	return textCompletionPrefix + `{"index":0,"text":` + text + `,"logprobs":null,"finish_reason":` + reason + "}]"
}
