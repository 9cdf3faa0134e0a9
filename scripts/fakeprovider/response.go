package fakeprovider

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"
)

// respond writes a response whose token counts are those of the billing record c. It stops midway if the
// fault that c simulates requires that.
func (p *Provider) respond(w http.ResponseWriter, r *http.Request, c *Charge, stream bool, rng *rand.Rand) {
	switch c.Fault {
	case NoResponse:
		<-r.Context().Done()
		return
	case DroppedConnection:
		panic(http.ErrAbortHandler)
	}
	write := chatResponse
	switch {
	case strings.HasSuffix(r.URL.Path, "/messages"):
		write = messagesAPIResponse
	case strings.HasSuffix(r.URL.Path, "/responses"):
		write = responsesAPIResponse
	}
	parts := write(c, stream)
	w.Header().Set("Content-Type", "application/json")
	if stream {
		w.Header().Set("Content-Type", "text/event-stream")
	}
	if c.Fault == TruncatedResponse {
		complete := strings.Join(parts, "")
		w.Header().Set("Content-Length", fmt.Sprint(len(complete)))
		parts = []string{complete[:rng.IntN(len(complete))]}
	}
	// A pause at a random position lets clients disconnect anywhere within the response.
	pause := rng.IntN(2 * len(parts))
	for i, part := range parts {
		if _, err := io.WriteString(w, part); err != nil {
			return
		}
		if stream {
			w.(http.Flusher).Flush()
		}
		if i == pause {
			time.Sleep(20 * time.Millisecond)
		}
	}
	if c.Fault == TruncatedResponse {
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	}
}

// textChunks returns a text of n tokens, of four bytes each, in chunks of up to 50 tokens.
func textChunks(n int64) (pieces []string) {
	for ; n > 0; n -= 50 {
		pieces = append(pieces, strings.Repeat("word", int(min(n, 50))))
	}
	return pieces
}

func sseEvent(text string) string { return "data: " + text + "\n\n" }

// openAIUsage returns OpenAI's usage object. in and out are the prefixes of the field names, and
// visible is the number of output tokens generated so far, without reasoning.
func openAIUsage(c *Charge, in, out string, visible int64) string {
	t := &c.Tokens
	prompt, output := t[UncachedInput]+t[CacheRead], visible+t[Reasoning]
	return fmt.Sprintf(`{"%[1]s_tokens":%[3]d,"%[2]s_tokens":%[4]d,"total_tokens":%[5]d,`+
		`"%[1]s_tokens_details":{"cached_tokens":%[6]d},"%[2]s_tokens_details":{"reasoning_tokens":%[7]d}}`,
		in, out, prompt, output, prompt+output, t[CacheRead], t[Reasoning])
}

// chatResponse returns a Chat Completions response: its events, or a single JSON body.
func chatResponse(c *Charge, stream bool) []string {
	usage := openAIUsage(c, "prompt", "completion", c.Tokens[Output])
	text := textChunks(c.Tokens[Output])
	if !stream {
		usageField := `,"usage":` + usage
		if c.Fault == MissingUsage {
			usageField = ""
		}
		return []string{fmt.Sprintf(`{"id":"chatcmpl-1","object":"chat.completion","created":1,"model":"%s","choices":[{"index":0,`+
			`"message":{"role":"assistant","content":"%s","refusal":null},"logprobs":null,"finish_reason":"stop"}]%s}`,
			c.Model, strings.Join(text, ""), usageField)}
	}

	chunk := func(choices, usage string) string {
		return sseEvent(fmt.Sprintf(`{"id":"chatcmpl-1","object":"chat.completion.chunk","created":1,`+
			`"model":"%s","choices":[%s],"usage":%s}`, c.Model, choices, usage))
	}
	var out []string
	var generated int64
	for _, piece := range text {
		generated += int64(len(piece) / 4)
		running := "null"
		if c.Fault == RepeatedUsage {
			running = openAIUsage(c, "prompt", "completion", generated)
		}
		out = append(out, chunk(`{"index":0,"delta":{"role":"assistant","content":"`+piece+`"},"finish_reason":null}`, running))
	}
	out = append(out, chunk(`{"index":0,"delta":{},"finish_reason":"stop"}`, "null"))
	if c.Fault != MissingUsage {
		out = append(out, chunk("", usage))
	}
	if c.Fault == RepeatedUsage {
		out = append(out, chunk("", usage))
	}
	return append(out, "data: [DONE]\n\n")
}

// responsesAPIResponse is like chatResponse for the Responses API.
func responsesAPIResponse(c *Charge, stream bool) []string {
	usage, text := openAIUsage(c, "input", "output", c.Tokens[Output]), textChunks(c.Tokens[Output])
	if c.Fault == MissingUsage {
		usage = "null"
	}
	item := func(status, text string) string {
		return fmt.Sprintf(`{"type":"message","id":"msg_1","status":"%s","role":"assistant",`+
			`"content":[{"type":"output_text","text":"%s","annotations":[]}]}`, status, text)
	}
	response := func(status, output, usage string) string {
		return fmt.Sprintf(`{"id":"resp_1","object":"response","created_at":1,"status":"%s","error":null,"model":"%s","output":[%s],`+
			`"parallel_tool_calls":true,"tool_choice":"auto","tools":[],"usage":%s}`, status, c.Model, output, usage)
	}
	complete := response("completed", item("completed", strings.Join(text, "")), usage)
	if !stream {
		return []string{complete}
	}
	const position = `"item_id":"msg_1","output_index":0,"content_index":0,`
	number := 0
	send := func(kind, more string) string {
		number++
		return fmt.Sprintf("event: %s\ndata: {\"type\":\"%s\",\"sequence_number\":%d,%s}\n\n", kind, kind, number-1, more)
	}
	out := []string{
		send("response.created", `"response":`+response("in_progress", "", "null")),
		send("response.output_item.added",
			`"output_index":0,"item":{"type":"message","id":"msg_1","status":"in_progress","role":"assistant","content":[]}`),
		send("response.content_part.added", position+`"part":{"type":"output_text","text":"","annotations":[]}`),
	}
	for _, piece := range text {
		out = append(out, send("response.output_text.delta", position+`"delta":"`+piece+`","logprobs":[]`))
	}
	return append(out,
		send("response.output_text.done", position+`"text":"`+strings.Join(text, "")+`"`),
		send("response.output_item.done", `"output_index":0,"item":`+item("completed", strings.Join(text, ""))),
		send("response.completed", `"response":`+complete))
}

// anthropicUsage returns Anthropic's usage object. out is the number of output tokens generated so far.
func anthropicUsage(c *Charge, out int64) string {
	t := &c.Tokens
	return fmt.Sprintf(`{"input_tokens":%d,"cache_creation_input_tokens":%d,"cache_read_input_tokens":%d,`+
		`"cache_creation":{"ephemeral_5m_input_tokens":%d,"ephemeral_1h_input_tokens":%d},`+
		`"output_tokens":%d,"server_tool_use":{"web_search_requests":%d},"service_tier":"standard"}`,
		t[UncachedInput], t[CacheWrite5m]+t[CacheWrite1h], t[CacheRead], t[CacheWrite5m], t[CacheWrite1h], out, t[WebSearches])
}

// messagesAPIResponse is like chatResponse for Anthropic's Messages API.
func messagesAPIResponse(c *Charge, stream bool) []string {
	text := textChunks(c.Tokens[Output])
	message := func(content, stop, usage string) string {
		return fmt.Sprintf(`{"id":"msg_1","type":"message","role":"assistant","model":"%s","content":[%s],`+
			`"stop_reason":%s,"stop_sequence":null%s}`, c.Model, content, stop, usage)
	}
	usage := func(out int64) string {
		if c.Fault == MissingUsage {
			return ""
		}
		return `,"usage":` + anthropicUsage(c, out)
	}
	if !stream {
		return []string{message(`{"type":"text","text":"`+strings.Join(text, "")+`"}`, `"end_turn"`, usage(c.Tokens[Output]))}
	}
	send := func(kind, more string) string {
		return fmt.Sprintf("event: %s\ndata: {\"type\":\"%s\"%s}\n\n", kind, kind, more)
	}
	out := []string{
		send("message_start", `,"message":`+message("", "null", usage(1))),
		send("content_block_start", `,"index":0,"content_block":{"type":"text","text":""}`), send("ping", ""),
	}
	for _, piece := range text {
		out = append(out, send("content_block_delta", `,"index":0,"delta":{"type":"text_delta","text":"`+piece+`"}`))
	}
	out = append(out, send("content_block_stop", `,"index":0`))
	last := send("message_delta", `,"delta":{"stop_reason":"end_turn","stop_sequence":null}`+usage(c.Tokens[Output]))
	if c.Fault == RepeatedUsage {
		// Usage in events is cumulative, not incremental.
		out = append(out, send("message_delta", `,"delta":{}`+usage(max(1, c.Tokens[Output]/2))))
	}
	return append(out, last, send("message_stop", ""))
}
