package translate

// responses is OpenAI's Responses API, as platform.openai.com/docs/api-reference/responses and
// responses-streaming describe it. Thinking becomes a reasoning item: its text the summary,
// its signature the encrypted_content that clients send back.
var responses = api{
	call: "call_",
	start: numbered("created", `"response":`+response("in_progress", "null", "", "null")) +
		numbered("in_progress", `"response":`+response("in_progress", "null", "", "null")),
	blocks: [kinds]form{
		text: {
			begin: added,
			first: numbered("content_part.added", `"item_id":"msg_$id$i","output_index":$i,"content_index":0,"part":{"type":"output_text","annotations":[],"logprobs":[],"text":""}`),
			piece: numbered("output_text.delta", `"item_id":"msg_$id$i","output_index":$i,"content_index":0,"logprobs":[],"delta":$text`),
			last: numbered("output_text.done", `"item_id":"msg_$id$i","output_index":$i,"content_index":0,"logprobs":[],"text":$text`) +
				numbered("content_part.done", `"item_id":"msg_$id$i","output_index":$i,"content_index":0,"part":$part`),
			end:  ended,
			item: `{"id":"msg_$id$i","type":"message","status":"$status","role":"assistant","content":[$part]}`,
			part: `{"type":"output_text","annotations":[],"logprobs":[],"text":$text}`,
		},
		thinking: {
			begin: added,
			first: numbered("reasoning_summary_part.added", `"item_id":"rs_$id$i","output_index":$i,"summary_index":0,"part":{"type":"summary_text","text":""}`),
			piece: numbered("reasoning_summary_text.delta", `"item_id":"rs_$id$i","output_index":$i,"summary_index":0,"delta":$text`),
			last: numbered("reasoning_summary_text.done", `"item_id":"rs_$id$i","output_index":$i,"summary_index":0,"text":$text`) +
				numbered("reasoning_summary_part.done", `"item_id":"rs_$id$i","output_index":$i,"summary_index":0,"part":$part`),
			end:  ended,
			item: `{"id":"rs_$id$i","type":"reasoning","status":"$status","summary":[$part],"encrypted_content":$sealed}`,
			part: `{"type":"summary_text","text":$text}`,
		},
		call: {
			begin: added,
			piece: numbered("function_call_arguments.delta", `"item_id":"fc_$id$i","output_index":$i,"delta":$text`),
			last:  numbered("function_call_arguments.done", `"item_id":"fc_$id$i","output_index":$i,"arguments":$text`),
			end:   ended,
			item:  `{"id":"fc_$id$i","type":"function_call","status":"$status","call_id":$call,"name":$name,"arguments":$text}`,
		},
		textCall: {
			begin: added,
			piece: numbered("custom_tool_call_input.delta", `"item_id":"ctc_$id$i","output_index":$i,"delta":$text`),
			last:  numbered("custom_tool_call_input.done", `"item_id":"ctc_$id$i","output_index":$i,"input":$text`),
			end:   ended,
			item:  `{"id":"ctc_$id$i","type":"custom_tool_call","status":"$status","call_id":$call,"name":$name,"input":$text}`,
		},
	},
	done:   numbered("$state", `"response":`+response("$state", "$why", "$items", "$usage")),
	answer: response("$state", "$why", "$items", "$usage"),
	usage: `{"input_tokens":%[1]d,"input_tokens_details":{"cached_tokens":%[3]d,"cache_write_tokens":%[4]d},` +
		`"output_tokens":%[5]d,"output_tokens_details":{"reasoning_tokens":%[6]d},"total_tokens":%[7]d}`,
	why: [...]string{Stopped: "null", Length: tooLong, ToolCalls: "null", Filtered: `{"reason":"content_filter"}`, Paused: tooLong, atSequence: "null"},
}

const tooLong = `{"reason":"max_output_tokens"}`

var (
	added = numbered("output_item.added", `"output_index":$i,"item":$item`)
	ended = numbered("output_item.done", `"output_index":$i,"item":$item`)
)

// response returns the object of the API in one of its states.
func response(state, details, output, usage string) string {
	return `{"id":"resp_$id","object":"response","created_at":$created,"status":"` + state + `","error":null,"incomplete_details":` + details +
		`,"instructions":null,"metadata":{},"model":$model,"output":[` + output +
		`],"parallel_tool_calls":true,"store":false,"temperature":1,"tool_choice":"auto","tools":[],"top_p":1,"usage":` + usage + "}"
}

func numbered(name, members string) string {
	return event("response."+name, `"sequence_number":$number,`+members)
}
