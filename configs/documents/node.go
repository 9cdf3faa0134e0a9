package documents

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

const nullTag = "!!null"

// mappingEntry is a key-value pair of a YAML mapping.
type mappingEntry struct{ key, value *yaml.Node }

// mappingEntries returns the entries of n, or nil if n is not a mapping.
func mappingEntries(n *yaml.Node) []mappingEntry {
	if n.Kind != yaml.MappingNode {
		return nil
	}
	out := make([]mappingEntry, 0, len(n.Content)/2)
	for i := 0; i+1 < len(n.Content); i += 2 {
		out = append(out, mappingEntry{n.Content[i], n.Content[i+1]})
	}
	return out
}

// keyText returns the text of a mapping key. It reports false for collections, booleans, null and
// multi-line text.
func keyText(n *yaml.Node) (string, bool) {
	return n.Value, n.Kind == yaml.ScalarNode && n.Tag != "!!bool" && n.Tag != nullTag && !strings.ContainsAny(n.Value, "\n")
}

// scalarText returns a scalar exactly as it was written, so the number 0.10 yields "0.10". It reports
// false for collections, booleans, null, .inf and .nan.
func scalarText(n *yaml.Node) (string, bool) {
	infOrNaN := n.Tag == "!!float" && strings.ContainsAny(n.Value, "nN")
	isText := n.Kind == yaml.ScalarNode && n.Tag != "!!bool" && n.Tag != nullTag && !infOrNaN
	return n.Value, isText
}

// Value decodes the document into generic maps, slices and scalars. It is for the configuration
// files of other programs, which have no Go type here.
func (d *Doc) Value() (any, error) {
	var v any
	if err := d.body.Decode(&v); err != nil {
		return nil, fmt.Errorf("decode %s: %w", d.file.name, err)
	}
	return v, nil
}

// describeNode returns a short description of n for use in error messages.
func describeNode(n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		return "a block of fields"
	case n.Kind == yaml.SequenceNode:
		return "a list"
	case n.Tag == "!!bool":
		return n.Value
	case n.Tag == nullTag:
		return "nothing"
	}
	return `"` + sanitizeForTerminal(n.Value, 40) + `"`
}

// Suggest returns a suffix such as "; did you mean owner?" for an error about the unknown word. It
// returns "" if no known word is within two edits.
func Suggest(word string, known []string) string {
	known = slices.Sorted(slices.Values(known))
	for _, name := range known {
		if len(word) <= 40 && editDistance(strings.ToLower(word), name) <= 2 {
			return "; did you mean " + name + "?"
		}
	}
	return ""
}

// editDistance returns the Levenshtein distance between a and b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j]+1, diagonal+1)
		}
	}
	return row[len(b)]
}
