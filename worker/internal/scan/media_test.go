package scan_test

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// base64File returns a base64-encoded file of n bytes that starts with head.
func base64File(head string, n int) string {
	b := []byte(head)
	for r := rand.New(rand.NewPCG(1, 2)); len(b) < n; {
		b = binary.LittleEndian.AppendUint64(b, r.Uint64())
	}
	return base64.StdEncoding.EncodeToString(b[:n])
}

// In every API, media count roughly as vendors charge for them, and text counts by its length.
func TestTokenEstimateForMediaDependsOnMediaTypeNotEncodedLength(t *testing.T) {
	jpeg, png := base64File("\xff\xd8\xff\xe0\x00\x10JFIF\x00", 300_000), base64File("\x89PNG\r\n\x1a\n\x00\x00\x00\rIHDR", 300_000)
	wav := base64File("RIFF\x00\x00\x00\x00WAVEfmt \x10\x00\x00\x00\x01\x00\x01\x00\x80\x3e\x00\x00\x00\x7d\x00\x00", 30*32_000) // 30 s
	mp3 := base64File("\xff\xfb\x90\x64\x00\x00", 240_000)
	pdf := base64File("%PDF-1.7\n"+strings.Repeat("1 0 obj\nstream\nx\nendstream\nendobj\n", 5)+"%%EOF", 250_000) // 5 pages
	prose := strings.Repeat("It was a dark and stormy night; ", 1000)                                             // 32 kB
	text := base64.StdEncoding.EncodeToString([]byte(prose))
	chat := func(part string) string { return `{"messages":[{"role":"user","content":[` + part + `]}]}` }
	input := func(part string) string { return `{"input":[{"role":"user","content":[` + part + `]}]}` }
	item := func(item string) string { return `{"input":[` + item + `]}` }

	for name, c := range map[string]struct {
		endpoint  bulkhead.Endpoint
		body      string
		low, high int64
	}{
		"chat image":            {bulkhead.ChatCompletions, chat(`{"type":"image_url","image_url":{"url":"data:image/jpeg;base64,` + jpeg + `","detail":"high"}}`), 1000, 2000},
		"chat, escaped slashes": {bulkhead.ChatCompletions, chat(`{"image_url":{"url":"data:image\/jpeg;base64,` + strings.ReplaceAll(jpeg, "/", `\/`) + `"},"type":"image_url"}`), 1000, 2000},
		"chat, escaped plus":    {bulkhead.ChatCompletions, chat(`{"type":"image_url","image_url":{"url":"data:image/png;base64,` + strings.ReplaceAll(png, "+", `\u002B`) + `"}}`), 1000, 2000},
		"two images":            {bulkhead.ChatCompletions, chat(`{"type":"image_url","image_url":{"url":"data:image/png;base64,` + png + `"}},{"type":"image_url","image_url":"data:image/png;base64,` + png + `"}`), 2000, 4000},
		"image by URL":          {bulkhead.ChatCompletions, chat(`{"type":"image_url","image_url":{"url":"https://example.com/a.png"}}`), 1000, 2000},
		"wav":                   {bulkhead.ChatCompletions, chat(`{"type":"input_audio","input_audio":{"format":"wav","data":"` + wav + `"}}`), 300, 1100},
		"mp3":                   {bulkhead.ChatCompletions, chat(`{"type":"input_audio","input_audio":{"data":"` + mp3 + `","format":"mp3"}}`), 150, 1100},
		"chat file":             {bulkhead.ChatCompletions, chat(`{"type":"file","file":{"filename":"a.pdf","file_data":"data:application/pdf;base64,` + pdf + `"}}`), 5000, 20_000},
		"chat text file":        {bulkhead.ChatCompletions, chat(`{"type":"file","file":{"filename":"a.txt","file_data":"data:text/plain;base64,` + text + `"}}`), 8000, 12_000},
		"image as text":         {bulkhead.ChatCompletions, chat(`{"type":"text","text":"data:image/jpeg;base64,` + jpeg + `"}`), 99_000, 101_000},
		"image in arguments":    {bulkhead.ChatCompletions, `{"messages":[{"role":"assistant","tool_calls":[{"function":{"arguments":"` + jpeg + `"}}]}]}`, 99_000, 101_000},
		"tool's image":          {bulkhead.ChatCompletions, `{"messages":[{"role":"tool","content":[{"type":"image_url","image_url":{"url":"data:image/png;base64,` + png + `"}}]}]}`, 1000, 2000},
		"Ollama's images":       {bulkhead.ChatCompletions, `{"messages":[{"role":"user","content":"hi","images":["` + png + `","` + jpeg + `"]}]}`, 2000, 4000},
		"responses image":       {bulkhead.Responses, input(`{"type":"input_image","image_url":"data:image/jpeg;base64,` + jpeg + `"}`), 1000, 2000},
		"responses file":        {bulkhead.Responses, input(`{"type":"input_file","filename":"a.pdf","file_data":"` + pdf + `"}`), 5000, 20_000},
		"responses, drawn":      {bulkhead.Responses, item(`{"type":"image_generation_call","id":"ig_1","status":"completed","result":"` + png + `"}`), 1000, 2000},
		"responses, screen":     {bulkhead.Responses, item(`{"type":"computer_call_output","call_id":"c","output":{"type":"computer_screenshot","image_url":"data:image/png;base64,` + png + `"}}`), 1000, 2000},
		"responses, tool":       {bulkhead.Responses, item(`{"type":"function_call_output","call_id":"c","output":[{"type":"input_image","image_url":"data:image/png;base64,` + png + `"}]}`), 1000, 2000},
		"messages image":        {bulkhead.Messages, chat(`{"type":"image","source":{"type":"base64","media_type":"image/jpeg","data":"` + jpeg + `"}}`), 1000, 2000},
		"messages document":     {bulkhead.Messages, chat(`{"source":{"data":"` + pdf + `","media_type":"application/pdf","type":"base64"},"type":"document"}`), 5000, 20_000},
		"messages text":         {bulkhead.Messages, chat(`{"type":"document","source":{"type":"text","media_type":"text/plain","data":"` + prose + `"}}`), 8000, 8100},
		"text like a image":     {bulkhead.Messages, chat(`{"type":"document","source":{"data":"` + jpeg + `","type":"text"}}`), 99_000, 101_000},
		"messages parts": {bulkhead.Messages, chat(`{"type":"document","source":{"type":"content","content":[{"type":"text","text":"` + prose +
			`"},{"type":"image","source":{"type":"base64","data":"` + jpeg + `"}}]}}`), 9000, 10_100},
		"messages, tool":   {bulkhead.Messages, chat(`{"type":"tool_result","tool_use_id":"t","content":[{"type":"image","source":{"type":"base64","data":"` + jpeg + `"}}]}`), 1000, 2000},
		"embedded":         {bulkhead.Embeddings, `{"input":[{"image":"data:image/png;base64,` + png + `"},{"text":"a"}]}`, 1000, 2000},
		"document by URL":  {bulkhead.Responses, input(`{"type":"input_file","file_url":"https://example.com/a.pdf"}`), 30_000, 31_000},
		"escaped text":     {bulkhead.ChatCompletions, chat(`{"type":"text","text":"` + strings.Repeat(`\u4f60`, 10_000) + `"}`), 7500, 7600},
		"embedded tokens":  {bulkhead.Embeddings, `{"input":[[` + strings.Repeat("100257, ", 4999) + `1],[` + strings.Repeat("100257,", 4999) + `1]]}`, 10_000, 10_100},
		"completed tokens": {bulkhead.Completions, `{"prompt":[` + strings.Repeat("100257, ", 9999) + `1]}`, 10_000, 10_100},
		"embedded text":    {bulkhead.Embeddings, `{"input":"` + prose + `"}`, 8000, 8100},
		"completion text":  {bulkhead.Completions, `{"prompt":"` + prose + `"}`, 8000, 8100},
	} {
		if !json.Valid([]byte(c.body)) {
			t.Fatalf("%s is not valid JSON", name)
		}
		d, err := scan.Body([]byte(c.body), c.endpoint)
		if n := d.EstimateTokens(); err != nil || n < c.low || n > c.high {
			t.Errorf("%s: %d tokens, want %d to %d (%d bytes of text, %d tokens of media, %v)", name, n, c.low, c.high, d.PromptBytes, d.MediaTokens, err)
		}
		if strings.Contains(name, "drawn") && d.StoredObjectField != "" {
			t.Errorf("%s: taken for something stored: %s", name, d.StoredObjectField)
		}
	}
}
