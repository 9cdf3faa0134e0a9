package pii

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

const (
	// topLevelDepth is the JSON nesting depth of a request body's top-level fields. noTopLevelDepth replaces it for
	// JSON that is embedded in a string, where no field is a request parameter.
	topLevelDepth   = 1
	noTopLevelDepth = 0

	// minSensitiveJSONNumberLength is the length of the shortest JSON number that is searched for sensitive values.
	minSensitiveJSONNumberLength = 9
	// minBase64Bytes is the length from which a text without spaces may be treated as a base64-encoded file,
	// whatever the name of its field.
	minBase64Bytes = 256
)

// textRewriter returns the replacement for a text. field is the name of the JSON member or form field
// that holds it, and empty if the text is itself a member's name.
type textRewriter func(text, field string) string

// EachText calls fn with every text that Session.MaskBody searches or, if mediaType is set, with every
// field of that multipart form except files. field is the name of the member or form field, and empty
// for a member's name. body must be well-formed.
func EachText(body []byte, mediaType string, fn func(text, field string)) {
	if mediaType == "" {
		rewriteJSON(body, topLevelDepth, func(text, field string) string {
			fn(text, field)
			return text
		})
		return
	}
	_ = provider.EachFormPart(body, mediaType, func(part provider.FormPart) error {
		if !part.IsFile {
			fn(string(body[part.Start:part.End]), part.Name)
		}
		return nil
	})
}

// rewriteJSON applies rewrite to the strings, member names and long integers in a JSON value. It leaves
// the model and all numbers at depth topLevel alone, because they are parameters. If nothing changes, it
// returns data itself.
func rewriteJSON(data []byte, topLevel int, rewrite textRewriter) []byte {
	var edits []rawjson.Edit
	rawjson.EachText(data, func(member []byte, start, end, depth int) {
		raw := data[start:end]
		text, isString := rawjson.String(raw)
		if depth == topLevel && (!isString || string(member) == "model") {
			return
		}
		if !isString {
			if !isLongInteger(raw) {
				return
			}
			text = string(raw)
		}
		if replacement := rewriteText(text, string(member), rewrite); replacement != text {
			edits = append(edits, rawjson.Edit{Start: start, End: end, Text: rawjson.Quote(replacement)})
		}
	})
	if len(edits) == 0 {
		return data
	}
	return rawjson.Splice(data, edits)
}

// isLongInteger reports whether a JSON number is an integer long enough to be a sensitive value, such as a
// card number. Spreadsheet exports append ".0" to integers.
func isLongInteger(number []byte) bool {
	return len(number) >= minSensitiveJSONNumberLength && !bytes.ContainsAny(bytes.TrimSuffix(number, []byte(".0")), "-+.eE")
}

// rewriteText applies rewrite to a string. If the string holds JSON or a base64-encoded text file, it
// rewrites the decoded content. It leaves binary files alone.
func rewriteText(text, field string, rewrite textRewriter) string {
	if text == "" {
		return text
	}
	if trimmed := strings.TrimLeft(text, " \t\r\n"); trimmed != "" && startsJSON(trimmed[0]) {
		if raw := []byte(text); json.Valid(raw) {
			return string(rewriteJSON(raw, noTopLevelDepth, rewrite))
		}
	}

	prefix, encoded := splitBase64(text, field)
	if encoded == "" {
		return rewrite(text, field)
	}
	if prefix != "" {
		if rewritten := rewrite(prefix, ""); rewritten != prefix { // its parameters may include a file name
			prefix, text = rewritten, rewritten+encoded
		}
	}
	if content, ok := decodeTextFile(encoded); ok {
		if rewritten := rewriteText(content, field, rewrite); rewritten != content {
			return prefix + base64.StdEncoding.EncodeToString([]byte(rewritten))
		}
		return text
	}

	// A list of numbers can consist of base64 characters too, but a binary file soon has a letter.
	looksBinary := len(text) >= minBase64Bytes && strings.ContainsFunc(text[:minBase64Bytes/4], unicode.IsLetter)
	if prefix != "" || looksBinary {
		return text
	}
	return rewrite(text, field)
}

// startsJSON reports whether c opens a JSON object or array.
func startsJSON(c byte) bool { return c == '{' || c == '[' }

// splitBase64 splits a text that may be a base64-encoded file into its data URL prefix, which may be
// empty, and the encoded data. encoded is empty if the text is not such a file.
func splitBase64(text, field string) (prefix, encoded string) {
	const marker = ";base64,"
	encoded = text
	if strings.HasPrefix(text, "data:") {
		if at := strings.Index(text[:min(len(text), 256)], marker); at > 0 {
			prefix, encoded = text[:at+len(marker)], text[at+len(marker):]
		}
	}

	isDeclaredFile := prefix != "" || field == "file_data"
	if !isDeclaredFile && field != "data" && len(encoded) < minBase64Bytes {
		return "", ""
	}
	for i := range len(encoded) {
		c := encoded[i]
		if isWordByte(c) || isOneOf(c, "+/=-") {
			continue
		}
		if isLineBreak := c == '\n' || c == '\r'; !isLineBreak || !isDeclaredFile {
			return "", ""
		}
	}
	return prefix, encoded
}

// decodeTextFile decodes base64 data if it is UTF-8 text. It checks the first character before the
// rest, to avoid decoding images and audio.
func decodeTextFile(encoded string) (content string, ok bool) {
	start, _ := base64.StdEncoding.DecodeString(encoded[:min(len(encoded), 16)])
	if r, _ := utf8.DecodeRune(start); r == utf8.RuneError {
		return "", false
	}
	decoded, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || !utf8.Valid(decoded) {
		return "", false
	}
	return string(decoded), true
}
