package translate

// messages is Anthropic's Messages API, as platform.claude.com/docs/en/api/messages and
// build-with-claude/streaming describe it.
var messages = api{
	call:  "toolu_",
	start: event("message_start", `"message":`+message("", "null", "null")),
	blocks: [kinds]form{
		text: {
			begin: event("content_block_start", `"index":$i,"content_block":$item`),
			piece: event("content_block_delta", `"index":$i,"delta":{"type":"text_delta","text":$text}`),
			end:   event("content_block_stop", `"index":$i`),
			item:  `{"type":"text","text":$text}`,
		},
		thinking: {
			begin: event("content_block_start", `"index":$i,"content_block":$item`),
			piece: event("content_block_delta", `"index":$i,"delta":{"type":"thinking_delta","thinking":$text}`),
			end:   event("content_block_delta", `"index":$i,"delta":{"type":"signature_delta","signature":$signature}`) + event("content_block_stop", `"index":$i`),
			item:  `{"type":"thinking","thinking":$text,"signature":$signature}`,
		},
		call: {
			begin: event("content_block_start", `"index":$i,"content_block":$item`),
			piece: event("content_block_delta", `"index":$i,"delta":{"type":"input_json_delta","partial_json":$text}`),
			end:   event("content_block_stop", `"index":$i`),
			item:  `{"type":"tool_use","id":$call,"name":$name,"input":$input}`,
		},
	},
	done: event("message_delta", `"delta":{"stop_reason":"$why","stop_sequence":$sequence},"usage":$usage`) +
		"event: message_stop\ndata: {\"type\":\"message_stop\"}\n\n",
	answer: message("$items", `"$why"`, "$sequence"),
	usage:  `{"input_tokens":%[2]d,"cache_creation_input_tokens":%[4]d,"cache_read_input_tokens":%[3]d,"output_tokens":%[5]d}`,
	why:    [...]string{Stopped: "end_turn", Length: "max_tokens", ToolCalls: "tool_use", Filtered: "refusal", Paused: "pause_turn", atSequence: "stop_sequence"},
}

func message(content, why, sequence string) string {
	return `{"id":"msg_$id","type":"message","role":"assistant","model":$model,"content":[` + content +
		`],"stop_reason":` + why + `,"stop_sequence":` + sequence + `,"usage":$usage}`
}

// event returns an event with members behind its type.
func event(name, members string) string {
	return "event: " + name + "\ndata: {\"type\":\"" + name + `",` + members + "}\n\n"
}
