package translate

// chat is OpenAI's Chat Completions, as platform.openai.com/docs/api-reference/chat describes
// them. Thinking stands in reasoning_content, as DeepSeek and many after it write it. A paused
// answer is not whole, so it is one that was cut.
var chat = api{
	call:  "call_",
	start: delta(`"role":"assistant"`, "null"),
	blocks: [kinds]form{
		text:     {piece: delta(`"content":$text`, "null"), item: "$raw"},
		thinking: {piece: delta(`"reasoning_content":$text`, "null"), item: "$raw"},
		call: {
			begin: delta(`"tool_calls":[{"index":$n,"id":$call,"type":"function","function":{"name":$name,"arguments":""}}]`, "null"),
			piece: delta(`"tool_calls":[{"index":$n,"function":{"arguments":$text}}]`, "null"),
			item:  `{"id":$call,"type":"function","function":{"name":$name,"arguments":$text}}`,
		},
		textCall: {
			begin: delta(`"tool_calls":[{"index":$n,"id":$call,"type":"custom","custom":{"name":$name,"input":""}}]`, "null"),
			piece: delta(`"tool_calls":[{"index":$n,"custom":{"input":$text}}]`, "null"),
			item:  `{"id":$call,"type":"custom","custom":{"name":$name,"input":$text}}`,
		},
	},
	stop:  delta("", `"$why"`),
	shown: "data: " + completion + `.chunk","choices":[],"usage":$usage}` + "\n\n",
	done:  "data: [DONE]\n\n",
	answer: completion + `","choices":[{"index":0,"message":{"role":"assistant","content":$content,"refusal":null$more},` +
		`"logprobs":null,"finish_reason":"$why"}],"usage":$usage}`,
	usage: `{"prompt_tokens":%[1]d,"completion_tokens":%[5]d,"total_tokens":%[7]d,"prompt_tokens_details":{"cached_tokens":%[3]d,"cache_write_tokens":%[4]d},` +
		`"completion_tokens_details":{"reasoning_tokens":%[6]d}}`,
	why: [...]string{Stopped: "stop", Length: "length", ToolCalls: "tool_calls", Filtered: "content_filter", Paused: "length", atSequence: "stop"},
}

// completion is an answer or a chunk up to its type.
const completion = `{"id":"chatcmpl-$id","created":$created,"model":$model,"object":"chat.completion`

// delta returns a chunk with members of the message.
func delta(members, reason string) string {
	return "data: " + completion + `.chunk","choices":[{"index":0,"delta":{` + members + `},"logprobs":null,"finish_reason":` + reason + "}]$later}\n\n"
}

// completions is OpenAI's older API for texts, as platform.openai.com/docs/api-reference/completions
// describes it.
var completions = api{
	blocks: [kinds]form{text: {piece: "data: " + continued("$text", "null") + "$later}\n\n", item: "$raw"}},
	stop:   "data: " + continued(`""`, `"$why"`) + "$later}\n\n",
	shown:  "data: " + continuation + `],"usage":$usage}` + "\n\n",
	done:   chat.done,
	answer: continued("$content", `"$why"`) + `,"usage":$usage}`,
	usage:  chat.usage,
	why:    chat.why,
}

// continuation is an answer or an event up to its choice.
const continuation = `{"id":"cmpl-$id","object":"text_completion","created":$created,"model":$model,"choices":[`

func continued(text, reason string) string {
	return continuation + `{"index":0,"text":` + text + `,"logprobs":null,"finish_reason":` + reason + "}]"
}
