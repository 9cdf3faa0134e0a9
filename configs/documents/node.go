package documents

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

const nullTag = "!!null"

// entry is a key of a mapping with its value.
type entry struct{ key, value *yaml.Node }

// entries returns the entries of a mapping, and none of anything else.
func entries(n *yaml.Node) []entry {
	if n.Kind != yaml.MappingNode {
		return nil
	}
	out := make([]entry, 0, len(n.Content)/2)
	for i := 0; i+1 < len(n.Content); i += 2 {
		out = append(out, entry{n.Content[i], n.Content[i+1]})
	}
	return out
}

// keyText returns the name that a key is; false for lists, blocks, true and null.
func keyText(n *yaml.Node) (string, bool) {
	return n.Value, n.Kind == yaml.ScalarNode && n.Tag != "!!bool" && n.Tag != nullTag && !strings.ContainsAny(n.Value, "\n")
}

// textOf returns a scalar as it was written. Numbers keep their digits, so "0.10"
// stays "0.10"; true, null, .inf and .nan are no text.
func textOf(n *yaml.Node) (string, bool) {
	odd := n.Tag == "!!bool" || n.Tag == nullTag || n.Tag == "!!float" && strings.ContainsAny(n.Value, "nN")
	return n.Value, n.Kind == yaml.ScalarNode && !odd
}

// Value returns the document without a type: maps, lists and scalars. It is for files of other
// programs, whose fields nobody here knows.
func (d *Doc) Value() (any, error) {
	var v any
	if err := d.body.Decode(&v); err != nil {
		return nil, fmt.Errorf("decode %s: %w", d.file.name, err)
	}
	return v, nil
}

// describe says for an error what stands in the file.
func describe(n *yaml.Node) string {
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
	return `"` + printable(n.Value, 40) + `"`
}

// Suggest ends an error about an unknown word with the known one that was probably meant;
// it returns "" if none is near.
func Suggest(word string, known []string) string {
	known = slices.Sorted(slices.Values(known))
	for _, name := range known {
		if len(word) <= 40 && distance(strings.ToLower(word), name) <= 2 {
			return "; did you mean " + name + "?"
		}
	}
	return ""
}

// distance is the number of single-letter edits between two short words.
func distance(a, b string) int {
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
