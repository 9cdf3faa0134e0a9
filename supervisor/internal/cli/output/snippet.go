package output

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
)

// plainShellWord matches strings that need no quotes in a POSIX shell.
var plainShellWord = regexp.MustCompile(`^[a-zA-Z0-9/._+,:@%-]+$`)

// ShellQuote returns s as one word of a POSIX shell.
func ShellQuote(s string) string {
	if plainShellWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// ChatCurl returns a curl command on one line that sends a chat completion request for model. baseURL ends in /v1.
// baseURL and apiKey are shell text, so that they can refer to variables; model may be any string.
func ChatCurl(baseURL, apiKey, model string) string {
	quotedModel, _ := json.Marshal(model) // Encoding a string cannot fail.
	body := fmt.Sprintf(`{"model":%s,"messages":[{"role":"user","content":"hello"}]}`, quotedModel)
	return fmt.Sprintf(`curl -s %s/chat/completions -H "Authorization: Bearer %s" -H 'Content-Type: application/json' -d %s`,
		baseURL, apiKey, ShellQuote(body))
}
