package documents

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
	"go.yaml.in/yaml/v4/plugin/loaderlimits"
)

// maxNestingDepth is the maximum nesting depth of a document. Real documents need about ten levels.
const maxNestingDepth = 32

// File is a parsed file of one or more documents.
type File struct {
	name  string
	lines []string
	docs  []*Doc
}

// Docs returns the file's non-empty documents in order.
func (f *File) Docs() []*Doc { return f.docs }

// Doc is one document of a file.
type Doc struct {
	file            *File
	body            *yaml.Node
	positionsByPath map[string]position // position of each field path; filled by Decode
}

type position struct{ line, column int }

// Parse parses the YAML in r, which may have at most limit bytes. The error has type Errors unless
// reading failed.
func Parse(name string, r io.Reader, limit int64) (*File, error) {
	text, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	f := &File{name: name}
	if int64(len(text)) > limit {
		return nil, Errors{f.errorAt(position{}, "", fmt.Sprintf("is larger than %d bytes", limit))}
	}
	if !utf8.Valid(text) {
		return nil, Errors{f.errorAt(position{}, "", "not valid UTF-8")}
	}
	source := strings.ReplaceAll(string(text), "\r\n", "\n")
	f.lines = strings.Split(source, "\n")
	if i := strings.IndexFunc(source, func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }); i >= 0 {
		at := position{line: 1 + strings.Count(source[:i], "\n")}
		return nil, Errors{f.errorAt(at, "", "contains a control character; write it as an escape in double quotes")}
	}
	if e := f.parse(source); e != nil {
		return nil, Errors{e}
	}
	return f, nil
}

func (f *File) parse(source string) *Error {
	in, err := yaml.NewLoader(strings.NewReader(source), yaml.WithV4Defaults(), yaml.WithStreamNodes(),
		yaml.WithPlugin(loaderlimits.New(loaderlimits.DepthValue(maxNestingDepth))))
	for err == nil {
		var n yaml.Node
		if err = in.Load(&n); err != nil {
			break
		}
		if e := f.rejectUnsafeSyntax(&n); e != nil {
			return e
		}
		if n.Kind == yaml.DocumentNode && len(n.Content) > 0 && n.Content[0].Tag != nullTag {
			f.docs = append(f.docs, &Doc{file: f, body: n.Content[0], positionsByPath: map[string]position{}})
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return f.syntaxError(err)
}

const yamlAliasErrorSubject = "anchors and aliases are"

// rejectUnsafeSyntax returns an error for the first anchor, alias, merge key, tag or directive in n. These
// features make a document's value differ from its visible text.
func (f *File) rejectUnsafeSyntax(n *yaml.Node) *Error {
	switch {
	case n.Anchor != "" || n.Kind == yaml.AliasNode:
		return f.notAllowedError(positionOf(n), yamlAliasErrorSubject)
	case n.Tag == "!!merge":
		return f.notAllowedError(positionOf(n), "merge keys are")
	case n.Style&yaml.TaggedStyle != 0 || n.Tag == "!":
		return f.notAllowedError(positionOf(n), "tags are")
	case n.Stream != nil && (n.Stream.Version != nil || len(n.Stream.TagDirectives) > 0):
		return f.notAllowedError(positionOf(n), "directives are")
	}
	for _, child := range n.Content {
		if e := f.rejectUnsafeSyntax(child); e != nil {
			return e
		}
	}
	return nil
}

func (f *File) notAllowedError(at position, subject string) *Error {
	return f.errorAt(at, "", subject+" not allowed (quote the value if it is text)")
}

// syntaxError converts a parser error to an Error at the position where the parser stopped. If that
// is the end of the file, it uses the start of the unterminated construct instead.
func (f *File) syntaxError(err error) *Error {
	var le *yaml.LoadError
	if !errors.As(err, &le) {
		return f.errorAt(position{}, "", "is not valid YAML")
	}
	at := position{le.Mark.Line, le.Mark.Column}
	onEmptyLastLine := at.line == len(f.lines) && f.lines[len(f.lines)-1] == ""
	atEnd := at.line == 0 || at.line > len(f.lines) || onEmptyLastLine
	if atEnd && le.ContextMark.Line > 0 {
		at = position{le.ContextMark.Line, le.ContextMark.Column}
	}
	if text := le.ContextMsg + le.Message; strings.Contains(text, "anchor") || strings.Contains(text, "alias") {
		return f.notAllowedError(at, yamlAliasErrorSubject)
	}
	if strings.Contains(le.Message+le.ContextMsg, "incompatible YAML") {
		return f.notAllowedError(at, "directives are")
	}
	if strings.Contains(le.Message, "max depth") {
		return f.errorAt(at, "", fmt.Sprintf("is nested deeper than %d levels", maxNestingDepth))
	}
	return f.errorAt(at, "", "syntax: "+sanitizeForTerminal(strings.TrimSpace(le.Message+" "+le.ContextMsg), 200))
}

func (f *File) errorAt(at position, field, reason string) *Error {
	e := &Error{File: f.name, Line: at.line, Column: at.column, Field: field, Reason: redactSecrets(reason)}
	if at.line > 0 {
		e.Excerpt = sourceExcerpt(f.lines, at.line, at.column)
	}
	return e
}

func positionOf(n *yaml.Node) position { return position{n.Line, n.Column} }

// Line returns the line on which the document starts.
func (d *Doc) Line() int { return d.body.Line }

// At returns an error about a field of the document. If the file does not contain the field, the
// error points to the field's nearest ancestor.
func (d *Doc) At(field, reason string) *Error {
	for path := field; ; {
		if at, ok := d.positionsByPath[path]; ok {
			return d.file.errorAt(at, field, reason)
		}
		cut := strings.LastIndexAny(path, ".[")
		if cut < 0 {
			return d.file.errorAt(position{line: d.Line()}, field, reason)
		}
		path = path[:cut]
	}
}
