package pii

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// maxPlaceholderBytes is the maximum length of a placeholder.
const maxPlaceholderBytes = 96

// Session masks the sensitive values of one request and restores them in its response. It is not safe for
// concurrent use. A nil Session leaves responses unchanged and has no values.
type Session struct {
	masker *Masker
	// maskAll masks every sensitive value, even if its policy only flags it. Redaction uses this.
	maskAll bool

	placeholderByValue         map[string]string // empty for a sensitive value that stays unmasked in the prompt
	valueByPlaceholder         map[string]string // the original text that each placeholder stands for
	matchCountByDetector       map[string]int    // number of matches by detector name
	placeholderCountByDetector map[string]int    // number of placeholders by detector name
	placeholderNumberOffset    int               // added to each placeholder's number, to avoid those of earlier turns

	requiresSelfHostedProvider bool
	blockedBy                  *detector // detector of the first value for which a policy blocks the request

	aiGeneratedLabel string // line that is appended to prose in responses; see SetLabel
	stream           streamState
}

// NewSession returns the session for a new request. continued tells whether the provider stores earlier
// turns of the conversation. Those may contain placeholders whose values are no longer known, so the new
// placeholders get random numbers.
func (m *Masker) NewSession(continued bool) *Session {
	s := &Session{
		masker:                     m,
		placeholderByValue:         map[string]string{},
		valueByPlaceholder:         map[string]string{},
		matchCountByDetector:       map[string]int{},
		placeholderCountByDetector: map[string]int{},
	}
	if continued {
		s.placeholderNumberOffset = 1000 * (1 + rand.IntN(1_000_000))
	}
	return s
}

// RequiresOwnProvider reports whether a policy restricts the request to self-hosted providers because
// of a value in it.
func (s *Session) RequiresOwnProvider() bool { return s != nil && s.requiresSelfHostedProvider }

// Counts returns the number of matches per detector, as space-separated DETECTOR:NUMBER pairs.
func (s *Session) Counts() string {
	if s == nil {
		return ""
	}
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(s.matchCountByDetector)) {
		pairs = append(pairs, name+":"+strconv.Itoa(s.matchCountByDetector[name]))
	}
	return strings.Join(pairs, " ")
}

// MaskBody returns a JSON request body with placeholders in place of the values to mask. It returns an
// error if a policy blocks a value.
func (s *Session) MaskBody(body []byte) ([]byte, error) {
	// The body may quote placeholders from an earlier response, which must not get a new meaning. The
	// range of offsets is too large for any body to contain them all.
	for bytes.Contains(body, []byte("_"+strconv.Itoa(s.placeholderNumberOffset+1)+"]")) {
		s.placeholderNumberOffset = 1000 * (1 + rand.IntN(1<<24))
	}
	body = rewriteJSON(body, topLevelDepth, func(text, field string) string { return s.maskText(text, field, inPrompt) })
	return body, s.blockError("request")
}

// MaskForm is like MaskBody for a multipart form. It masks the names of files, but not their content.
func (s *Session) MaskForm(body []byte, mediaType string) ([]byte, error) {
	var edits []rawjson.Edit
	err := provider.EachFormPart(body, mediaType, func(part provider.FormPart) error {
		start, end := part.Start, part.End
		if part.IsFile {
			header := bytes.ToLower(body[part.HeaderStart:part.Start])
			start = part.HeaderStart + bytes.Index(header, []byte("filename"))
			end = start + bytes.IndexByte(body[start:], '\r')
		} else if part.Name == "model" {
			return nil
		}

		text := string(body[start:end])
		if masked := s.maskText(text, part.Name, inPrompt); masked != text {
			edits = append(edits, rawjson.Edit{Start: start, End: end, Text: masked})
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return rawjson.Splice(body, edits), s.blockError("request")
}

// Redact irreversibly replaces every value in text with a placeholder, whatever its action. It keeps
// suspected prompt injections. field is the name of the JSON member that holds the text, or empty. A nil
// Masker returns text unchanged.
func (m *Masker) Redact(text, field string) string {
	if m == nil || text == "" {
		return text
	}
	return m.newRedactingSession().maskText(text, field, inPrompt)
}

// RedactJSON is like Redact for a text that may be JSON, including JSON that has been truncated.
func (m *Masker) RedactJSON(text []byte) []byte {
	if m == nil {
		return text
	}
	if json.Valid(text) {
		redacted, _ := m.newRedactingSession().MaskBody(text) // blocking is irrelevant for redaction
		return redacted
	}

	if bytes.Contains(text, []byte(`":`)) { // truncated JSON cannot be parsed, so decode its escapes directly
		text = jsonEscape.ReplaceAllFunc(text, func(escape []byte) []byte {
			decoded, _ := rawjson.String([]byte(`"\` + string(bytes.TrimLeft(escape, `\`)) + `"`))
			return []byte(decoded)
		})
	}
	return []byte(m.Redact(string(text), ""))
}

// jsonEscape matches an escape sequence that can hide a value, at any level of nested JSON.
var jsonEscape = regexp.MustCompile(`\\+([nrt/]|u[0-9a-fA-F]{4})`)

func (m *Masker) newRedactingSession() *Session {
	s := m.NewSession(false)
	s.maskAll = true
	return s
}

// blockError returns the client's error if a blocked value has been found, and otherwise nil. subject is
// "request" or "response".
func (s *Session) blockError(subject string) error {
	d := s.blockedBy
	if d == nil {
		return nil
	}
	if d.blockMessage != "" {
		message := fmt.Sprintf("Policy %q does not allow this %s: %s", d.policyID, subject, d.blockMessage)
		return bulkhead.NewError(bulkhead.CodeContentBlocked, message)
	}
	return bulkhead.CodeContentBlocked.Errorf("Policy %q does not allow this %s: it contains a value of the type %s.",
		d.policyID, subject, d.name)
}

// maskText applies the policies' actions to the values in text, and returns it with placeholders.
func (s *Session) maskText(text, field string, dir direction) string {
	matches := s.masker.find(text, field)
	if len(matches) == 0 {
		return text
	}

	var out strings.Builder
	copied := 0 // text[:copied] has been written to out
	for i, found := range matches {
		d, value := found.detector, text[found.start:found.end]
		actions := d.actions[dir]
		if s.maskAll && d.name != manifest.Injection {
			actions = actionMask
		}
		if actions == 0 || (dir == inResponse && s.isFromPrompt(value)) {
			continue
		}

		foundByOtherRule := i > 0 && matches[i-1].detector.name == d.name && matches[i-1].start == found.start
		if !foundByOtherRule {
			s.matchCountByDetector[d.name]++
		}
		s.recordActions(d, actions)

		if actions&actionMask == 0 {
			s.rememberUnmaskedPromptValue(value, dir)
		} else if found.end > copied {
			start := max(copied, found.start) // an overlapping value may already be masked
			out.WriteString(text[copied:start])
			out.WriteString(s.placeholderFor(d.name, text[start:found.end], dir))
			copied = found.end
		}
	}
	out.WriteString(text[copied:])
	return out.String()
}

// recordActions notes in the session whether the policy actions for a value that the detector d found require
// blocking the request or restricting it to self-hosted providers.
func (s *Session) recordActions(d *detector, actions action) {
	if actions&actionRouteToSelfHosted != 0 {
		s.requiresSelfHostedProvider = true
	}
	if actions&actionBlock != 0 && s.blockedBy == nil {
		s.blockedBy = d
	}
}

// rememberUnmaskedPromptValue remembers a sensitive value that stays unmasked in the prompt, so that it is not
// hidden if the response repeats it.
func (s *Session) rememberUnmaskedPromptValue(value string, dir direction) {
	if _, known := s.placeholderByValue[value]; !known && dir == inPrompt {
		s.placeholderByValue[value] = ""
	}
}

// isFromPrompt reports whether the client sent value itself, so that it need not be hidden in the response.
func (s *Session) isFromPrompt(value string) bool {
	placeholder, known := s.placeholderByValue[value]
	return known && (placeholder == "" || s.valueByPlaceholder[placeholder] != placeholder)
}

// placeholderFor returns the placeholder of a value, which is the same for all its occurrences. A value
// that first appears in a response is never restored, so its placeholder maps to itself.
func (s *Session) placeholderFor(detectorName, value string, dir direction) string {
	if placeholder := s.placeholderByValue[value]; placeholder != "" {
		return placeholder
	}
	s.placeholderCountByDetector[detectorName]++
	placeholder := "[" + strings.ToUpper(detectorName) + "_" +
		strconv.Itoa(s.placeholderNumberOffset+s.placeholderCountByDetector[detectorName]) + "]"
	s.placeholderByValue[value] = placeholder
	s.valueByPlaceholder[placeholder] = value
	if dir == inResponse {
		s.valueByPlaceholder[placeholder] = placeholder
	}
	return placeholder
}

// restore returns text with the original values in place of their placeholders.
func (s *Session) restore(text string) string {
	var out strings.Builder
	for {
		bracket := strings.IndexByte(text, '[')
		if bracket < 0 {
			break
		}
		value, length := s.lookupPlaceholder(text[bracket:])
		if length == 0 {
			value, length = "[", 1
		}
		out.WriteString(text[:bracket])
		out.WriteString(value)
		text = text[bracket+length:]
	}
	if out.Len() == 0 {
		return text
	}
	out.WriteString(text)
	return out.String()
}

// lookupPlaceholder returns the value and the length of the placeholder at the start of text. length is 0
// if text does not start with a placeholder of this session.
func (s *Session) lookupPlaceholder(text string) (value string, length int) {
	length = strings.IndexByte(text[:min(len(text), maxPlaceholderBytes)], ']') + 1
	value, ok := s.valueByPlaceholder[text[:length]]
	if !ok {
		return "", 0
	}
	return value, length
}
