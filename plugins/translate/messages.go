package translate

// messagesTemplates render responses of Anthropic's Messages API (platform.claude.com/docs/en/api/messages
// and /build-with-claude/streaming).
var messagesTemplates = apiTemplates{
	callIDPrefix: "toolu_",
	startEvents:  typedEventTemplate("message_start", `"message":`+messageObject("", "null", "null")),
	blocks: [numBlockKinds]blockTemplates{
		textBlock: {
			openEvents:   typedEventTemplate("content_block_start", `"index":$i,"content_block":$item`),
			delta:        typedEventTemplate("content_block_delta", `"index":$i,"delta":{"type":"text_delta","text":$text}`),
			closeEvents:  typedEventTemplate("content_block_stop", `"index":$i`),
			completeItem: `{"type":"text","text":$text}`,
		},
		thinkingBlock: {
			openEvents: typedEventTemplate("content_block_start", `"index":$i,"content_block":$item`),
			delta:      typedEventTemplate("content_block_delta", `"index":$i,"delta":{"type":"thinking_delta","thinking":$text}`),
			closeEvents: typedEventTemplate("content_block_delta", `"index":$i,"delta":{"type":"signature_delta","signature":$signature}`) +
				typedEventTemplate("content_block_stop", `"index":$i`),
			completeItem: `{"type":"thinking","thinking":$text,"signature":$signature}`,
		},
		toolCallBlock: {
			openEvents:   typedEventTemplate("content_block_start", `"index":$i,"content_block":$item`),
			delta:        typedEventTemplate("content_block_delta", `"index":$i,"delta":{"type":"input_json_delta","partial_json":$text}`),
			closeEvents:  typedEventTemplate("content_block_stop", `"index":$i`),
			completeItem: `{"type":"tool_use","id":$call,"name":$name,"input":$input}`,
		},
	},
	finalEvents: typedEventTemplate("message_delta", `"delta":{"stop_reason":"$reason","stop_sequence":$sequence},"usage":$usage`) +
		"event: message_stop\ndata: {\"type\":\"message_stop\"}\n\n",
	responseBody: messageObject("$items", `"$reason"`, "$sequence"),
	usageFormat:  `{"input_tokens":%[2]d,"cache_creation_input_tokens":%[4]d,"cache_read_input_tokens":%[3]d,"output_tokens":%[5]d}`,
	finishReasons: [...]string{
		Stopped:           "end_turn",
		Length:            "max_tokens",
		ToolCalls:         "tool_use",
		Filtered:          "refusal",
		Paused:            "pause_turn",
		stoppedAtSequence: "stop_sequence",
	},
}

// messageObject returns the template of a message with the given content blocks, stop reason and
// stop sequence.
func messageObject(content, stopReason, sequence string) string {
	return `{"id":"msg_$id","type":"message","role":"assistant","model":$model,"content":[` + content +
		`],"stop_reason":` + stopReason + `,"stop_sequence":` + sequence + `,"usage":$usage}`
}

// typedEventTemplate returns the template of an event whose data has the type name, followed by members.
func typedEventTemplate(name, members string) string {
	return "event: " + name + "\ndata: {\"type\":\"" + name + `",` + members + "}\n\n"
}
