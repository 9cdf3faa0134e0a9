// Package documents reads and writes the YAML of node configurations and manifests. It is the only
// package that imports a YAML parser, so the state machine and the workers do not link one.
//
// It parses YAML into a node tree and decodes that with its own strict decoder. Every unknown field,
// duplicate key, wrong type and lossy number is an error with a file, line and reason, and up to a
// hundred errors per document are reported together. Numbers reach their fields as the text that
// was written, never through a float, so prices stay exact.
//
// The size and nesting of a file are limited. Anchors, aliases, merge keys, tags and directives are
// rejected, so a small file cannot expand into a large value.
//
// [Doc.Decode] checks types only. Callers validate the values and use [Doc.At] to attach a line
// number to their errors.
package documents
