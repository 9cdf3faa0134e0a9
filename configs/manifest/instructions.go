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

// maxInstructions bounds a text of instructions, in bytes.
const maxInstructions = 16 << 10

// Instructions is the voice of a project: what models are told above everything that clients send.
type Instructions struct {
	Version      int               `json:"version" doc:"Stands in the log of every request that had the text. Raise it when the text changes."`
	Environments []string          `json:"environments,omitempty" doc:"Whose requests get it; default: all."`
	Text         string            `json:"text" doc:"What models are told. {{tenant}}, {{project}}, {{environment}}, {{service}} and {{owner}} stand for those of the request's key."`
	Terms        map[string]string `json:"terms,omitempty" doc:"Words to use, by the usual word for the same."`
}

// Labels say that an answer was generated.
type Labels struct {
	Header bool   `json:"header,omitempty" doc:"Answers have the header x-bulkhead-ai-generated: true."`
	Text   string `json:"text,omitempty" doc:"Line at the end of answers in text; never in JSON or calls of tools."`
}

// Summary implements Spec.
func (i *Instructions) Summary() string { return "version " + strconv.Itoa(i.Version) }

func (i *Instructions) check(c *object) {
	if i.Version < 1 {
		c.add("spec.version", "want 1 or more")
	}
	c.oneOf("spec.environments", i.Environments, environments(), "is no environment")
	if i.Text == "" && len(i.Terms) == 0 {
		c.add("spec.text", "is missing")
	}
	c.instructions("spec.text", i.FullText())
}

func (i *Instructions) refer(c *set, from Ref) { (*ServiceAccount)(nil).refer(c, from) }

// FullText returns the text with the terms behind it.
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

// variable is how instructions name a fact of the request's key.
var variable = regexp.MustCompile(`\{\{[^{}]*\}\}`)

// ExpandVariables returns a text of instructions with the facts in place of {{NAME}}.
func ExpandVariables(text string, facts map[string]string) string {
	return variable.ReplaceAllStringFunc(text, func(v string) string { return cmp.Or(facts[strings.TrimSpace(v[2:len(v)-2])], v) })
}

func (c *object) instructions(field, text string) {
	if len(text) > maxInstructions || !utf8.ValidString(text) {
		c.add(field, fmt.Sprintf("want at most %d bytes of UTF-8", maxInstructions))
	}
	for _, v := range variable.FindAllString(text, -1) {
		if !slices.Contains([]string{"tenant", "project", "environment", "service", "owner"}, strings.TrimSpace(v[2:len(v)-2])) {
			c.add(field, fmt.Sprintf("%.40q is none of tenant, project, environment, service, owner", v))
		}
	}
}
