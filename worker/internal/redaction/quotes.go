package redaction

import (
	"regexp"
	"strings"
	"sync"
)

const (
	// minQuoteBytes is the length from which a passage that a message shares with another text counts as a quote.
	// Shorter passages, such as "is not supported", are often shared by chance.
	minQuoteBytes = 20
	// minQuotedTextBytes is the length of the shortest text that is hidden where it stands in quotation marks. Shorter
	// texts are mostly keywords of an API, such as "auto".
	minQuotedTextBytes = 8

	quotationMarks = "\"'`"
)

// HideQuotesOf hides the passages of the message that it quotes from source, such as a prompt. It takes time
// proportional to len(source).
func (t *Text) HideQuotesOf(source string) {
	source = strings.TrimSpace(decode(source, func(int) {}))
	if len(source) < minQuoteBytes {
		t.hideWhereQuoted(source)
		return
	}

	if t.windows == nil {
		t.windows = map[string][]int{}
		for i := 0; i+minQuoteBytes <= len(t.decoded); i++ {
			window := t.decoded[i : i+minQuoteBytes]
			t.windows[window] = append(t.windows[window], i)
		}
	}
	for i := 0; i+minQuoteBytes <= len(source) && len(t.windows) > 0; i++ {
		window := source[i : i+minQuoteBytes]
		if starts, found := t.windows[window]; found {
			for _, start := range starts {
				t.hideWords(start, start+minQuoteBytes)
			}
			delete(t.windows, window) // otherwise a repetitive text would take quadratic time
		}
	}
}

// hideWhereQuoted hides a short text where it follows a quotation mark.
func (t *Text) hideWhereQuoted(text string) {
	if len(text) < minQuotedTextBytes {
		return
	}
	forEachIndex(t.decoded, text, func(start, end int) {
		if start > 0 && strings.IndexByte(quotationMarks, t.decoded[start-1]) >= 0 {
			t.hide(start, end)
		}
	})
}

// quotedPhrasePattern matches text in quotation marks. An apostrophe within a word neither starts nor ends it.
var quotedPhrasePattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\B"[^"]*(?:"|$)|\B'(?:[^']|\b'\b)*(?:'|$)`)
})

// HideQuotedPhrases hides each quoted text that has more than one word. Use it instead of HideQuotesOf if the source
// is no longer available.
func (t *Text) HideQuotedPhrases() {
	for _, match := range quotedPhrasePattern().FindAllStringIndex(t.decoded, -1) {
		if strings.Contains(t.decoded[match[0]:match[1]], " ") {
			t.hide(match[0], match[1])
		}
	}
}
