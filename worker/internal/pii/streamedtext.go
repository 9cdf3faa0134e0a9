package pii

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// maxWithheldValueBytes is the most bytes of streamed text that are held back because they may be the start of a
// sensitive value.
const maxWithheldValueBytes = 96

// streamedText is the unmasking state of one text, such as a message's content, that a streamed response delivers
// in pieces (deltas).
type streamedText struct {
	// withheldText is the end of the text that has not been sent to the client, because it may be the start of a
	// placeholder or of a sensitive value.
	withheldText   string
	precedingText  string        // the keywordContextBytes before withheldText, for keyword detection
	template       deltaTemplate // the text's latest event, which is copied to deliver withheldText
	jsonLexerState *jsonState    // set if the text is JSON, such as the arguments of a tool call

	isUserFacing bool // the text is shown to the user, so it gets the AI-generated label if it is prose
	firstByte    byte // the first byte that is not whitespace, or 0
	ended        bool
}

// deltaTemplate is the data of a stream event, kept so that a copy with different text can be sent. The event's
// piece of text (its delta) is at data[start:end].
type deltaTemplate struct {
	data       []byte
	start, end int
}

// withDelta returns the event's data with the given delta.
func (t deltaTemplate) withDelta(delta string) []byte {
	return rawjson.Splice(t.data, []rawjson.Edit{{Start: t.start, End: t.end, Text: rawjson.Quote(delta)}})
}

// releaseWithheldText removes the part of t.withheldText that later deltas cannot affect, and returns it in
// the form that the client gets. If ended is true, that is all of it.
func (s *Session) releaseWithheldText(t *streamedText, ended bool) string {
	n := len(t.withheldText)
	if !ended {
		n = s.releasableTextLen(t)
	}
	text := t.withheldText[:n]
	t.withheldText = t.withheldText[n:]

	masked := s.maskValuesNewInResponse(text, t.precedingText)
	if s.masker.inspectsResponses {
		t.precedingText += text
		t.precedingText = t.precedingText[max(0, len(t.precedingText)-keywordContextBytes):]
	}
	if t.jsonLexerState != nil {
		return s.restoreJSON(masked, t.jsonLexerState)
	}

	if t.firstByte == 0 {
		t.firstByte = firstNonSpace(text)
	}
	restored := s.restore(masked)
	if ended && !t.ended && t.isUserFacing && s.aiGeneratedLabel != "" && startsNonJSONText(t.firstByte) {
		restored += "\n\n" + s.aiGeneratedLabel
	}
	t.ended = ended
	return restored
}

// releasableTextLen returns the length of the part of t.withheldText that contains neither an incomplete
// placeholder nor a value that may continue.
func (s *Session) releasableTextLen(t *streamedText) int {
	text := t.withheldText
	n := incompletePlaceholderStart(text)
	if !s.masker.inspectsResponses {
		return n
	}

	earliest := max(0, len(text)-maxWithheldValueBytes)
	for n > earliest && mayBeInSensitiveValue(text, n-1) {
		n--
	}
	// A policy's custom pattern or word can match any character, so any trailing text may start a sensitive value.
	if s.masker.canMatchArbitraryText {
		n = min(n, earliest)
	}
	for n > 0 && n < len(text) && !utf8.RuneStart(text[n]) {
		n--
	}

	for _, found := range slices.Backward(s.masker.find(text, t.precedingText)) {
		if found.start < n && found.end > n {
			n = found.start
		}
	}
	return n
}

// incompletePlaceholderStart returns the offset of a trailing part of text that may become a placeholder,
// or len(text) if there is none.
func incompletePlaceholderStart(text string) int {
	bracket := strings.LastIndexByte(text, '[')
	if bracket < 0 || len(text)-bracket >= maxPlaceholderBytes {
		return len(text)
	}
	if strings.Trim(text[bracket+1:], "ABCDEFGHIJKLMNOPQRSTUVWXYZ_-0123456789") != "" {
		return len(text)
	}
	return bracket
}

// mayBeInSensitiveValue reports whether text[i] can be part of a sensitive value that a built-in detector finds. A
// space can only separate groups of digits or capitals.
func mayBeInSensitiveValue(text string, i int) bool {
	if c := text[i]; c != ' ' {
		return isWordByte(c) || c >= utf8.RuneSelf || isOneOf(c, "@.+-%:/()'")
	}
	inGroup := func(c byte) bool { return isDigit(c) || isUpper(c) || c == '(' || c == ')' }
	return i > 0 && inGroup(text[i-1]) && (i+1 == len(text) || inGroup(text[i+1]))
}

// jsonState is the lexical state at the end of the JSON that has been streamed so far.
type jsonState struct {
	inString bool
	escaped  bool // the last byte was an unescaped backslash
}

// restoreJSON is like restore for the next fragment of a JSON text, and keeps that text valid: it escapes
// values, and quotes them if their placeholder is outside a string.
func (s *Session) restoreJSON(fragment string, state *jsonState) string {
	var out strings.Builder
	for i := 0; i < len(fragment); i++ {
		c := fragment[i]
		if c == '[' {
			if value, length := s.lookupPlaceholder(fragment[i:]); length > 0 {
				quoted := rawjson.Quote(value)
				if state.inString {
					quoted = quoted[1 : len(quoted)-1]
				}
				out.WriteString(quoted)
				i += length - 1
				continue
			}
		}

		switch {
		case state.escaped:
			state.escaped = false
		case c == '\\':
			state.escaped = true
		case c == '"':
			state.inString = !state.inString
		}
		out.WriteByte(c)
	}
	return out.String()
}
