package normalize

import (
	"bytes"
	"cmp"
	"encoding/json"
	"html"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// errorText is what a provider says about an error, in its own words.
type errorText struct {
	messages []string // in the order in which they occur, without repetitions
	code     string
	param    string
}

// messageFields lists the members that hold an error's text, or an object or array that contains it. "raw" is the
// upstream's error in OpenRouter's "metadata".
var messageFields = [...]string{
	"error", "errors", "message", "Message", "errorMessage", "error_description", "detail", "msg", "metadata", "raw",
}

// parseErrorText extracts the text of an error body, which may be JSON, a server-sent event, HTML or plain text.
func parseErrorText(body []byte) errorText {
	body = bytes.TrimSpace(body)
	isEvent := bytes.HasPrefix(body, []byte("data:")) || bytes.HasPrefix(body, []byte("event:"))
	if isEvent {
		_, data, _ := bytes.Cut(body, []byte("data:"))
		body, _, _ = bytes.Cut(bytes.TrimSpace(data), []byte("\n"))
	}

	var text errorText
	switch {
	case json.Valid(body):
		text.addValue(body, 0)
	case bytes.IndexByte(body, 0) >= 0: // binary data
	default:
		text.addMessage(unstructuredMessage(string(body)))
	}
	return text
}

// addValue adds the messages in a JSON value.
func (t *errorText) addValue(raw []byte, depth int) {
	if len(raw) == 0 || depth > maxErrorJSONDepth {
		return
	}
	switch raw[0] {
	case '{':
		t.addObject(raw, depth)
	case '[':
		_ = rawjson.EachElement(raw, func(element []byte) bool { // the JSON is valid
			t.addValue(element, depth+1)
			return len(t.messages) < maxErrorMessages
		})
	case '"':
		message, _ := rawjson.String(raw)
		nested := bytes.TrimSpace([]byte(message))
		isNestedJSON := bytes.IndexAny(nested, "{[") == 0 && json.Valid(nested)
		if isNestedJSON {
			t.addValue(nested, depth+1) // proxies quote their upstream's error
			return
		}
		t.addMessage(message)
	}
}

// maxErrorMessages is the number of messages after which the rest of a list of errors is ignored.
const maxErrorMessages = 8

// addObject adds the messages, the code and the parameter in a JSON object.
func (t *errorText) addObject(object []byte, depth int) {
	if location := fastAPILocation(rawjson.Find(object, "loc")); location != "" {
		message, _ := rawjson.String(rawjson.Find(object, "msg"))
		t.param = cmp.Or(t.param, location)
		t.addMessage(location + ": " + message)
		return
	}

	param, _ := rawjson.String(rawjson.Find(object, "param"))
	t.param = cmp.Or(t.param, param)
	t.code = cmp.Or(t.code, codeName(rawjson.Find(object, "code")), codeName(rawjson.Find(object, "status"))) // Google uses status
	for _, name := range messageFields {
		t.addValue(rawjson.Find(object, name), depth+1)
	}
}

func (t *errorText) addMessage(message string) {
	message = strings.TrimSpace(message)
	isRepeated := slices.ContainsFunc(t.messages, func(earlier string) bool { return strings.Contains(earlier, message) })
	if message != "" && !isRepeated {
		t.messages = append(t.messages, message)
	}
}

// message returns all messages as one text of valid UTF-8 and at most provider.MaxProviderMessageBytes.
func (t *errorText) message() string {
	message := strings.ToValidUTF8(strings.Join(t.messages, "; "), "\uFFFD")
	if len(message) <= provider.MaxProviderMessageBytes {
		return message
	}

	// Drop the last word, because the worker might not recognize the start of a credential or address.
	message = strings.ToValidUTF8(message[:provider.MaxProviderMessageBytes], "")
	const longestWord = 256
	if space := strings.LastIndexByte(message, ' '); space >= len(message)-longestWord {
		return message[:space]
	}
	return message
}

// codeName returns an error code that is a JSON string or number, or "" if it only repeats an HTTP status.
func codeName(raw []byte) string {
	code, isString := rawjson.String(raw)
	if !isString {
		code = string(raw)
	}
	number, err := strconv.Atoi(code)
	isNumber := err == nil
	if isNumber && number < 600 {
		return ""
	}
	if !isNumber && !isString {
		return ""
	}
	return code
}

// fastAPILocation converts the location of a validation error, such as ["body","tools",0,"type"], to "tools[0].type".
// FastAPI serves vLLM, SGLang and Mistral.
func fastAPILocation(list []byte) string {
	var path strings.Builder
	_ = rawjson.EachElement(list, func(element []byte) bool { // a value that is not an array yields ""
		name, isString := rawjson.String(element)
		switch {
		case !isString:
			path.WriteString("[" + string(element) + "]")
		case path.Len() > 0:
			path.WriteString("." + name)
		case name != "body":
			path.WriteString(name)
		}
		return true
	})
	return path.String()
}

var (
	// truncatedMessagePattern matches the first message in JSON that was cut off because it quotes a large request.
	truncatedMessagePattern = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?s)^[{\[].*?"(?:message|msg|detail|error)": ?"((?:[^"\\]|\\.)*)`)
	})
	// markupPattern matches the parts of an HTML or XML document that are not its visible text.
	markupPattern = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?is)<script\b.*?(?:</script>|$)|<style\b.*?(?:</style>|$)|<!--.*?-->|<[a-z/!?][^>]*(?:>|$)`)
	})
)

// unstructuredMessage returns the message in a body that is not valid JSON.
func unstructuredMessage(body string) string {
	if strings.HasPrefix(body, "<") {
		visible := markupPattern().ReplaceAllString(body, " ")
		return strings.Join(strings.Fields(html.UnescapeString(visible)), " ")
	}
	match := truncatedMessagePattern().FindStringSubmatch(body)
	if match == nil {
		return body
	}
	message, _ := rawjson.String([]byte(`"` + match[1] + `"`))
	return cmp.Or(message, match[1]) // the text may end within an escape
}
