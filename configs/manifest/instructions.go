package manifest

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// maxSystemPromptBytes is the maximum size of an instructions text in bytes.
const maxSystemPromptBytes = 16 << 10

// Instructions is a system prompt that the gateway puts before the messages of a project's requests.
type Instructions struct {
	Version      int               `json:"version" doc:"Version number that is logged with every request that received the text. Increase it when the text changes."`
	Environments []string          `json:"environments,omitempty" doc:"Names of the environments whose requests receive the text. prod, test and sandbox select every environment of that class. Default: all."`
	Text         string            `json:"text" doc:"The system prompt. {{tenant}}, {{project}}, {{environment}}, {{service}} and {{owner}} are replaced with the values of the request's API key."`
	Terms        map[string]string `json:"terms,omitempty" doc:"Preferred terminology: maps a common word to the word that the model should use instead."`
}

// Labels configures how responses are marked as AI-generated.
type Labels struct {
	Header bool   `json:"header,omitempty" doc:"Adds the header x-bulkhead-ai-generated: true to responses."`
	Text   string `json:"text,omitempty" doc:"Line that is appended to text responses. It is never added to JSON output or tool calls."`
}

// Summary describes the object in a few words for listings. It implements Spec.
func (i *Instructions) Summary() string { return "version " + strconv.Itoa(i.Version) }

func (i *Instructions) check(c *objectChecker) {
	if i.Version < 1 {
		c.addProblem("spec.version", "must be 1 or more")
	}
	c.checkEnvironmentSelectors(i.Environments)
	if i.Text == "" && len(i.Terms) == 0 {
		c.addProblem("spec.text", "is missing")
	}
	c.checkInstructions("spec.text", i.FullText())
}

func (i *Instructions) checkReferences(c *referenceChecker, from Ref) { c.checkProjectExists(from) }

// FullText returns the complete system prompt: i.Text, followed by the preferred terminology in i.Terms.
func (i *Instructions) FullText() string {
	text := i.Text
	for n, usual := range slices.Sorted(maps.Keys(i.Terms)) {
		if n == 0 {
			text = strings.TrimPrefix(text+"\n\nUse these terms:", "\n\n")
		}
		text += "\n- " + usual + ": " + i.Terms[usual]
	}
	return text
}

// promptPlaceholderPattern matches a placeholder such as {{tenant}} in an instructions text.
var promptPlaceholderPattern = regexp.MustCompile(`\{\{[^{}]*\}\}`)

// promptPlaceholderName returns NAME for the placeholder {{NAME}}.
func promptPlaceholderName(placeholder string) string {
	return strings.TrimSpace(placeholder[2 : len(placeholder)-2])
}

// ExpandVariables replaces each {{NAME}} in text with values[NAME]. A placeholder without a value
// is left unchanged.
func ExpandVariables(text string, values map[string]string) string {
	return promptPlaceholderPattern.ReplaceAllStringFunc(text, func(placeholder string) string {
		return cmp.Or(values[promptPlaceholderName(placeholder)], placeholder)
	})
}

func (c *objectChecker) checkInstructions(field, text string) {
	if len(text) > maxSystemPromptBytes || !utf8.ValidString(text) {
		c.addProblem(field, fmt.Sprintf("must be valid UTF-8 of at most %d bytes", maxSystemPromptBytes))
	}
	for _, v := range promptPlaceholderPattern.FindAllString(text, -1) {
		if !slices.Contains([]string{"tenant", "project", "environment", "service", "owner"}, promptPlaceholderName(v)) {
			c.addProblem(field, fmt.Sprintf("%.40q is not a variable; use tenant, project, environment, service or owner", v))
		}
	}
}
