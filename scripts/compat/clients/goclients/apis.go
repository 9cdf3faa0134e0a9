package main

// api is how requests of an API are written. The texts with % are for Sprintf.
type api struct {
	said     string // the field of the conversation
	always   string // members of requests without a ceiling; so the next ones
	tools    string
	schema   string
	thinking string
	ceiling  string
	cut      string // the word for an answer that came to its ceiling
	user     string // a message of the person, around its parts
	text     string // parts; so the next two
	picture  string
	document string
	result   string // of a call: id, text
	between  string // two results
	results  string // all of them; a line each message
}

const (
	cities = `{"type":"object","properties":{"city":{"type":"string"}},"required":["city"],"additionalProperties":false}`
	place  = `{"type":"object","properties":{"city":{"type":"string"},"degrees":{"type":"integer"}},"required":["city","degrees"],"additionalProperties":false}`
	pixel  = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="
	paper  = "JVBERi0xLjQ="
)

// The APIs; read-only.
var (
	chat = api{
		said:     "messages",
		tools:    `"tools":[{"type":"function","function":{"name":"get_weather","parameters":` + cities + `}}]`,
		schema:   `"response_format":{"type":"json_schema","json_schema":{"name":"place","strict":true,"schema":` + place + `}}`,
		thinking: `"reasoning_effort":"high"`,
		ceiling:  `"max_completion_tokens":16`,
		cut:      "length",
		user:     `{"role":"user","content":[%s]}`,
		text:     `{"type":"text","text":%q}`,
		picture:  `{"type":"image_url","image_url":{"url":"data:image/png;base64,` + pixel + `"}}`,
		document: `{"type":"file","file":{"filename":"a.pdf","file_data":"data:application/pdf;base64,` + paper + `"}}`,
		result:   `{"role":"tool","tool_call_id":%q,"content":%q}`,
		between:  "\n",
		results:  "%s",
	}
	responses = api{
		said:     "input",
		always:   `"store":false`,
		tools:    `"tools":[{"type":"function","name":"get_weather","strict":true,"parameters":` + cities + `}]`,
		schema:   `"text":{"format":{"type":"json_schema","name":"place","strict":true,"schema":` + place + `}}`,
		thinking: `"reasoning":{"effort":"high","summary":"auto"},"include":["reasoning.encrypted_content"]`,
		ceiling:  `"max_output_tokens":16`,
		cut:      "max_output_tokens",
		user:     `{"type":"message","role":"user","content":[%s]}`, // openai-go leaves out messages without a type
		text:     `{"type":"input_text","text":%q}`,
		picture:  `{"type":"input_image","detail":"auto","image_url":"data:image/png;base64,` + pixel + `"}`,
		document: `{"type":"input_file","filename":"a.pdf","file_data":"data:application/pdf;base64,` + paper + `"}`,
		result:   `{"type":"function_call_output","call_id":%q,"output":%q}`,
		between:  "\n",
		results:  "%s",
	}
	messages = api{
		said:     "messages",
		always:   `"max_tokens":2000`,
		tools:    `"tools":[{"name":"get_weather","input_schema":` + cities + `,"cache_control":{"type":"ephemeral"}}]`,
		schema:   `"output_config":{"format":{"type":"json_schema","schema":` + place + `}}`,
		thinking: `"thinking":{"type":"enabled","budget_tokens":1024}`,
		ceiling:  `"max_tokens":16`,
		cut:      "max_tokens",
		user:     `{"role":"user","content":[%s]}`,
		text:     `{"type":"text","text":%q}`,
		picture:  `{"type":"image","source":{"type":"base64","media_type":"image/png","data":"` + pixel + `"}}`,
		document: `{"type":"document","source":{"type":"base64","media_type":"application/pdf","data":"` + paper + `"}}`,
		result:   `{"type":"tool_result","tool_use_id":%q,"content":%q}`,
		between:  ",",
		results:  `{"role":"user","content":[%s]}`,
	}
)
