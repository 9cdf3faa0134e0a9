package translate

// responsesTemplates render responses of OpenAI's Responses API
// (platform.openai.com/docs/api-reference/responses and /responses-streaming). Thinking becomes a
// reasoning item: its text is the summary, and its signature is the encrypted_content that clients
// send back.
var responsesTemplates = apiTemplates{
	callIDPrefix: "call_",
	startEvents: responsesEvent("created", `"response":`+responseObject("in_progress", "null", "", "null")) +
		responsesEvent("in_progress", `"response":`+responseObject("in_progress", "null", "", "null")),
	blocks: [numBlockKinds]blockTemplates{
		textBlock: {
			openEvents: itemAddedEvent,
			beforeText: responsesEvent("content_part.added",
				`"item_id":"msg_$id$i","output_index":$i,"content_index":0,`+
					`"part":{"type":"output_text","annotations":[],"logprobs":[],"text":""}`),
			delta: responsesEvent("output_text.delta",
				`"item_id":"msg_$id$i","output_index":$i,"content_index":0,"logprobs":[],"delta":$text`),
			afterText: responsesEvent("output_text.done",
				`"item_id":"msg_$id$i","output_index":$i,"content_index":0,"logprobs":[],"text":$text`) +
				responsesEvent("content_part.done", `"item_id":"msg_$id$i","output_index":$i,"content_index":0,"part":$part`),
			closeEvents:  itemDoneEvent,
			completeItem: `{"id":"msg_$id$i","type":"message","status":"$status","role":"assistant","content":[$part]}`,
			contentPart:  `{"type":"output_text","annotations":[],"logprobs":[],"text":$text}`,
		},
		thinkingBlock: {
			openEvents: itemAddedEvent,
			beforeText: responsesEvent("reasoning_summary_part.added",
				`"item_id":"rs_$id$i","output_index":$i,"summary_index":0,"part":{"type":"summary_text","text":""}`),
			delta: responsesEvent("reasoning_summary_text.delta", `"item_id":"rs_$id$i","output_index":$i,"summary_index":0,"delta":$text`),
			afterText: responsesEvent("reasoning_summary_text.done",
				`"item_id":"rs_$id$i","output_index":$i,"summary_index":0,"text":$text`) +
				responsesEvent("reasoning_summary_part.done", `"item_id":"rs_$id$i","output_index":$i,"summary_index":0,"part":$part`),
			closeEvents:  itemDoneEvent,
			completeItem: `{"id":"rs_$id$i","type":"reasoning","status":"$status","summary":[$part],"encrypted_content":$encrypted}`,
			contentPart:  `{"type":"summary_text","text":$text}`,
		},
		toolCallBlock: {
			openEvents:   itemAddedEvent,
			delta:        responsesEvent("function_call_arguments.delta", `"item_id":"fc_$id$i","output_index":$i,"delta":$text`),
			afterText:    responsesEvent("function_call_arguments.done", `"item_id":"fc_$id$i","output_index":$i,"arguments":$text`),
			closeEvents:  itemDoneEvent,
			completeItem: `{"id":"fc_$id$i","type":"function_call","status":"$status","call_id":$call,"name":$name,"arguments":$text}`,
		},
		customToolCallBlock: {
			openEvents:   itemAddedEvent,
			delta:        responsesEvent("custom_tool_call_input.delta", `"item_id":"ctc_$id$i","output_index":$i,"delta":$text`),
			afterText:    responsesEvent("custom_tool_call_input.done", `"item_id":"ctc_$id$i","output_index":$i,"input":$text`),
			closeEvents:  itemDoneEvent,
			completeItem: `{"id":"ctc_$id$i","type":"custom_tool_call","status":"$status","call_id":$call,"name":$name,"input":$text}`,
		},
	},
	finalEvents:  responsesEvent("$state", `"response":`+responseObject("$state", "$reason", "$items", "$usage")),
	responseBody: responseObject("$state", "$reason", "$items", "$usage"),
	usageFormat: `{"input_tokens":%[1]d,"input_tokens_details":{"cached_tokens":%[3]d,"cache_write_tokens":%[4]d},` +
		`"output_tokens":%[5]d,"output_tokens_details":{"reasoning_tokens":%[6]d},"total_tokens":%[7]d}`,
	finishReasons: [...]string{
		Stopped:           "null",
		Length:            maxTokensIncompleteDetails,
		ToolCalls:         "null",
		Filtered:          `{"reason":"content_filter"}`,
		Paused:            maxTokensIncompleteDetails,
		stoppedAtSequence: "null",
	},
}

// maxTokensIncompleteDetails is the incomplete_details value of a response that reached its output limit.
const maxTokensIncompleteDetails = `{"reason":"max_output_tokens"}`

// The templates of the events that open and close an output item.
var (
	itemAddedEvent = responsesEvent("output_item.added", `"output_index":$i,"item":$item`)
	itemDoneEvent  = responsesEvent("output_item.done", `"output_index":$i,"item":$item`)
)

// responseObject returns the template of a response object with the given status,
// incomplete_details, output items and usage.
func responseObject(state, details, output, usage string) string {
	return `{"id":"resp_$id","object":"response","created_at":$created,"status":"` + state + `","error":null,` +
		`"incomplete_details":` + details +
		`,"instructions":null,"metadata":{},"model":$model,"output":[` + output +
		`],"parallel_tool_calls":true,"store":false,"temperature":1,"tool_choice":"auto","tools":[],"top_p":1,"usage":` + usage + "}"
}

// responsesEvent returns the template of the event "response.NAME" with a sequence number,
// followed by members.
func responsesEvent(name, members string) string {
	return typedEventTemplate("response."+name, `"sequence_number":$number,`+members)
}
