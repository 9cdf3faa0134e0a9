package translate

// messagesTemplates render responses of Anthropic's Messages API (platform.claude.com/docs/en/api/messages
// and /build-with-claude/streaming).
var messagesTemplates = apiTemplates{
	callIDPrefix: "toolu_",
	start:        typedEvent("message_start", `"message":`+messageObject("", "null", "null")),
	blocks: [numBlockKinds]blockTemplates{
		textBlock: {
			begin: typedEvent("content_block_start", `"index":$i,"content_block":$item`),
			delta: typedEvent("content_block_delta", `"index":$i,"delta":{"type":"text_delta","text":$text}`),
			end:   typedEvent("content_block_stop", `"index":$i`),
			item:  `{"type":"text","text":$text}`,
		},
		thinkingBlock: {
			begin: typedEvent("content_block_start", `"index":$i,"content_block":$item`),
			delta: typedEvent("content_block_delta", `"index":$i,"delta":{"type":"thinking_delta","thinking":$text}`),
			end: typedEvent("content_block_delta", `"index":$i,"delta":{"type":"signature_delta","signature":$signature}`) +
				typedEvent("content_block_stop", `"index":$i`),
			item: `{"type":"thinking","thinking":$text,"signature":$signature}`,
		},
		toolCallBlock: {
			begin: typedEvent("content_block_start", `"index":$i,"content_block":$item`),
			delta: typedEvent("content_block_delta", `"index":$i,"delta":{"type":"input_json_delta","partial_json":$text}`),
			end:   typedEvent("content_block_stop", `"index":$i`),
			item:  `{"type":"tool_use","id":$call,"name":$name,"input":$input}`,
		},
	},
	done: typedEvent("message_delta", `"delta":{"stop_reason":"$reason","stop_sequence":$sequence},"usage":$usage`) +
		"event: message_stop\ndata: {\"type\":\"message_stop\"}\n\n",
	response: messageObject("$items", `"$reason"`, "$sequence"),
	usage:    `{"input_tokens":%[2]d,"cache_creation_input_tokens":%[4]d,"cache_read_input_tokens":%[3]d,"output_tokens":%[5]d}`,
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

// typedEvent returns the template of an event whose data has the type name, followed by members.
func typedEvent(name, members string) string {
	return "event: " + name + "\ndata: {\"type\":\"" + name + `",` + members + "}\n\n"
}
