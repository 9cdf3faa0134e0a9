package main

// apiFormat holds the JSON fragments from which requests of one API are built. Fragments that
// contain % are format strings.
type apiFormat struct {
	conversationField string // name of the field that holds the messages
	defaultMembers    string // JSON members added to each request that sets no output token limit

	// Optional members of a request.
	toolsMember, schemaMember, thinkingMember, maxTokensMember string

	maxTokensReason string // finish reason of a response that reached maxTokens
	userMessage     string // format string of a user message; takes its content parts

	// Content parts.
	textPart, imagePart, documentPart string

	toolResult          string // format string of one tool result; takes the call ID and a text
	toolResultSeparator string
	toolResultMessages  string // format string that wraps the joined tool results in messages, one per line
}

const (
	citySchema    = `{"type":"object","properties":{"city":{"type":"string"}},"required":["city"],"additionalProperties":false}`
	weatherSchema = `{"type":"object","properties":{"city":{"type":"string"},"degrees":{"type":"integer"}},` +
		`"required":["city","degrees"],"additionalProperties":false}`

	base64PNG = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="
	base64PDF = "JVBERi0xLjQ="
)

var (
	chatAPI = apiFormat{
		conversationField: "messages",
		toolsMember:       `"tools":[{"type":"function","function":{"name":"get_weather","parameters":` + citySchema + `}}]`,
		schemaMember: `"response_format":{"type":"json_schema","json_schema":{"name":"place","strict":true,"schema":` +
			weatherSchema + `}}`,
		thinkingMember:      `"reasoning_effort":"high"`,
		maxTokensMember:     `"max_completion_tokens":16`,
		maxTokensReason:     "length",
		userMessage:         `{"role":"user","content":[%s]}`,
		textPart:            `{"type":"text","text":%q}`,
		imagePart:           `{"type":"image_url","image_url":{"url":"data:image/png;base64,` + base64PNG + `"}}`,
		documentPart:        `{"type":"file","file":{"filename":"a.pdf","file_data":"data:application/pdf;base64,` + base64PDF + `"}}`,
		toolResult:          `{"role":"tool","tool_call_id":%q,"content":%q}`,
		toolResultSeparator: "\n",
		toolResultMessages:  "%s",
	}
	responsesAPI = apiFormat{
		conversationField:   "input",
		defaultMembers:      `"store":false`,
		toolsMember:         `"tools":[{"type":"function","name":"get_weather","strict":true,"parameters":` + citySchema + `}]`,
		schemaMember:        `"text":{"format":{"type":"json_schema","name":"place","strict":true,"schema":` + weatherSchema + `}}`,
		thinkingMember:      `"reasoning":{"effort":"high","summary":"auto"},"include":["reasoning.encrypted_content"]`,
		maxTokensMember:     `"max_output_tokens":16`,
		maxTokensReason:     "max_output_tokens",
		userMessage:         `{"type":"message","role":"user","content":[%s]}`, // openai-go drops messages without a type.
		textPart:            `{"type":"input_text","text":%q}`,
		imagePart:           `{"type":"input_image","detail":"auto","image_url":"data:image/png;base64,` + base64PNG + `"}`,
		documentPart:        `{"type":"input_file","filename":"a.pdf","file_data":"data:application/pdf;base64,` + base64PDF + `"}`,
		toolResult:          `{"type":"function_call_output","call_id":%q,"output":%q}`,
		toolResultSeparator: "\n",
		toolResultMessages:  "%s",
	}
	messagesAPI = apiFormat{
		conversationField:   "messages",
		defaultMembers:      `"max_tokens":2000`,
		toolsMember:         `"tools":[{"name":"get_weather","input_schema":` + citySchema + `,"cache_control":{"type":"ephemeral"}}]`,
		schemaMember:        `"output_config":{"format":{"type":"json_schema","schema":` + weatherSchema + `}}`,
		thinkingMember:      `"thinking":{"type":"enabled","budget_tokens":1024}`,
		maxTokensMember:     `"max_tokens":16`,
		maxTokensReason:     "max_tokens",
		userMessage:         `{"role":"user","content":[%s]}`,
		textPart:            `{"type":"text","text":%q}`,
		imagePart:           `{"type":"image","source":{"type":"base64","media_type":"image/png","data":"` + base64PNG + `"}}`,
		documentPart:        `{"type":"document","source":{"type":"base64","media_type":"application/pdf","data":"` + base64PDF + `"}}`,
		toolResult:          `{"type":"tool_result","tool_use_id":%q,"content":%q}`,
		toolResultSeparator: ",",
		toolResultMessages:  `{"role":"user","content":[%s]}`,
	}
)
