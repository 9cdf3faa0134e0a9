package scan_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// A media URL must be an HTTP or HTTPS URL with a public host. That holds for every notation of the address and in
// every place where an endpoint takes media. URLs elsewhere in a prompt are just text.
func TestMediaURLsMustBePublicHTTP(t *testing.T) {
	places := map[bulkhead.Endpoint][]string{
		bulkhead.ChatCompletions: {
			`{"messages":[{"content":[{"type":"image_url","image_url":{"url":"URL"}}]}]}`,
			`{"messages":[{"content":[{"type":"image_url","image_url":"URL"}]}]}`,
			`{"messages":[{"content":[{"type":"video_url","video_url":{"url":"URL"}}]}]}`,
			`{"messages":[{"content":[{"type":"image","image":"URL"}]}]}`,
			`{"messages":[{"content":[{"type":"video","video":["data:image/png;base64,AAAA","URL"]}]}]}`,
			`{"messages":[{"content":"hi","images":[{"x":"y"},"URL"]}]}`,
		},
		bulkhead.Responses: {
			`{"input":[{"content":[{"type":"input_image","image_url":"URL"}]}]}`,
			`{"input":[{"content":[{"type":"input_file","file_url":"URL"}]}]}`,
			`{"input":[{"type":"function_call_output","call_id":"c","output":[{"type":"input_image","image_url":"URL"}]}]}`,
		},
		bulkhead.Embeddings: {`{"input":[{"image":"URL"},{"text":"a"}]}`, `{"images":["URL"]}`},
		"images/edits":      {`{"image":"URL"}`, `{"images":[{"image_url":"URL"}]}`, `{"mask":{"image_url":"URL"}}`},
		bulkhead.Messages: {
			`{"messages":[{"content":[{"type":"image","source":{"type":"url","url":"URL"}}]}]}`,
			`{"messages":[{"content":[{"type":"tool_result","tool_use_id":"t","content":[{"type":"document","source":{"url":"URL","type":"url"}}]}]}]}`,
		},
	}
	for _, c := range []struct {
		address          string
		allowed, fetched bool
	}{
		{"data:image/png;base64,iVBORw0KGgoAAAANSUhEUgAA", true, false},
		{`d\u0061ta:image\/png;base64,iVBORw0KGgoAAAANSUhEUgAA`, true, false},
		{"iVBORw0KGgoAAAANSUhEUgAA", true, false},
		{"https://example.com/a.png", true, true},
		{`HTTP:\/\/cdn.xn--fsq.example:8080\/a?b=c`, true, true},
		{"http://169.254.169.254/latest/meta-data", false, false},
		{`\u0068ttp:\u002f\u002f169.254.169.254/`, false, false},
		{"http://2852039166/", false, false},
		{"http://0x7f.1/", false, false},
		{"http://0177.0.0.0x1/", false, false},
		{"http://[::ffff:127.0.0.1]/", false, false},
		{"http://[fd00::1]/", false, false},
		{"http://8.8.8.8/", false, false},
		{"http://localhost:8080/", false, false},
		{"http://a.localhost./", false, false},
		{"http://metadata.google.internal/", false, false},
		{"http://vault/", false, false},
		{"http://example.com@127.0.0.1/", false, false},
		{`http://example.com\\@127.0.0.1/`, false, false},
		{`http:\\\\127.0.0.1/`, false, false},
		{" http://127.0.0.1/", false, false},
		{"http://１２７.０.０.１/", false, false},
		{"//127.0.0.1/a", false, false},
		{"file:///etc/passwd", false, false},
		{"/var/lib/a.png", false, false},
		{"gopher://example.com/", false, false},
	} {
		for endpoint, bodies := range places {
			for _, body := range bodies {
				d, err := scan.Body([]byte(strings.Replace(body, "URL", c.address, 1)), endpoint)
				if (err == nil) != c.allowed || d.HasMediaURLs != c.fetched {
					t.Errorf("%s in %s: %v, fetched %v", c.address, body, err, d.HasMediaURLs)
				}
			}
		}
	}
	for _, body := range []string{
		`{"input":[{"type":"web_search_call","id":"w","status":"completed","action":{"type":"open_page","url":"http://10.0.0.1/"}}]}`,
		`{"messages":[{"content":"see http://10.0.0.1/"}]}`,
		`{"messages":[{"content":[{"type":"search_result","source":"http://10.0.0.1/","title":"t","content":[]}]}]}`,
		`{"messages":[{"content":[{"type":"tool_use","id":"t","name":"get","input":{"image_url":"http://10.0.0.1/"}}]}]}`,
	} {
		if _, err := scan.Body([]byte(body), bulkhead.Messages); err != nil {
			t.Errorf("%s: %v", body, err)
		}
	}
}

func TestMultipartFormRejectsURLFieldsButNotBooleansWithSimilarNames(t *testing.T) {
	for _, c := range []struct {
		name, value string
		allowed     bool
	}{
		{"file_url", "https://example.com/a.wav", false},
		{"Image[]", "a.png", false},
		{"image", "data:image/png;base64,AAAA", true},
		{"return_url", "true", true},
	} {
		form := "--b\r\nContent-Disposition: form-data; name=\"" + c.name + "\"\r\n\r\n" + c.value + "\r\n--b--\r\n"
		if _, err := scan.Form([]byte(form), "multipart/form-data; boundary=b", "images/edits"); (err == nil) != c.allowed {
			t.Errorf("%s=%s: %v", c.name, c.value, err)
		}
	}
}
