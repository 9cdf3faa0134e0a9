package documents

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// Error is a problem at one position in a file.
type Error struct {
	File   string
	Line   int    // starts at 1; 0 if the error concerns the whole file
	Column int    // starts at 1 and counts characters; 0 if the error concerns the whole line
	Field  string // path such as "spec.prices[0].input"; empty if the error concerns the whole document
	Reason string
	// Excerpt shows the line, the line before it and a caret below the column.
	Excerpt string
}

// Error formats e as "FILE:LINE: FIELD: REASON".
func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString(e.File)
	if e.Line > 0 {
		fmt.Fprintf(&b, ":%d", e.Line)
	}
	b.WriteString(": ")
	if e.Field != "" {
		b.WriteString(e.Field)
		b.WriteString(": ")
	}
	b.WriteString(e.Reason)
	return b.String()
}

// Errors lists all problems in a file, ordered by line.
type Errors []*Error

// Error formats the errors, one per line.
func (es Errors) Error() string {
	lines := make([]string, len(es))
	for i, e := range es {
		lines[i] = e.Error()
	}
	return strings.Join(lines, "\n")
}

// AsErrors finds the Errors in err's chain.
func AsErrors(err error) (Errors, bool) {
	var es Errors
	ok := errors.As(err, &es)
	return es, ok
}

// Explain formats the errors like Error and adds the source excerpt after each.
func (es Errors) Explain() string {
	var b strings.Builder
	for _, e := range es {
		b.WriteString(e.Error())
		b.WriteByte('\n')
		b.WriteString(e.Excerpt)
	}
	return b.String()
}

// sourceExcerpt formats the given line, the line before it and a caret. It truncates long lines so that a
// malicious file cannot flood a log.
func sourceExcerpt(lines []string, line, column int) string {
	const width = 120
	var b strings.Builder
	for n := line - 1; n <= line; n++ {
		if n < 1 || n > len(lines) {
			continue
		}
		mark := ' '
		if n == line {
			mark = '>'
		}
		fmt.Fprintf(&b, "%c %4d | %s\n", mark, n, sanitizeForTerminal(redactSecrets(lines[n-1]), width))
	}
	if column > 0 && column <= width && line <= len(lines) {
		b.WriteString(strings.Repeat(" ", 9+column-1) + "^\n")
	}
	return b.String()
}

// secretPattern matches likely secrets: the value of a field with a name such as "password", or a word
// with the prefix of a Bulkhead API key or a well-known provider's key.
var secretPattern = regexp.MustCompile(`(?i)((?:credential|secret|password|token|api_?key)["']?\s*:\s*["']?)([^\s"'{}\[\],]+)` +
	`|()\b((?:sk|gsk|bha?|bhl|xox[a-z])[-_][-_a-z0-9]{6,}|(?:akia|aiza)[-_a-z0-9]{12,})`)

// redactSecrets replaces each character of a likely secret with an asterisk, because errors often end up
// in CI logs.
func redactSecrets(line string) string {
	return secretPattern.ReplaceAllStringFunc(line, func(found string) string {
		part := secretPattern.FindStringSubmatch(found)
		return part[1] + strings.Repeat("*", utf8.RuneCountInString(part[2]+part[4]))
	})
}

// sanitizeForTerminal replaces control characters, which could manipulate a terminal, with spaces. It
// truncates s after limit characters.
func sanitizeForTerminal(s string, limit int) string {
	out := []rune(strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return ' '
		}
		return r
	}, s))
	if len(out) > limit {
		return string(out[:limit]) + "..."
	}
	return string(out)
}
