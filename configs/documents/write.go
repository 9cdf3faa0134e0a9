package documents

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"

	"go.yaml.in/yaml/v4"
)

// Marshal encodes value as YAML. The names and order of the fields are those of its JSON encoding.
func Marshal(value any) ([]byte, error) {
	raw, err := json.Marshal(value)
	if err != nil {
		return nil, fmt.Errorf("encode yaml: %w", err)
	}
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.UseNumber()
	n, err := jsonToNode(dec)
	if err != nil {
		return nil, fmt.Errorf("encode yaml: %w", err)
	}
	out, err := yaml.Dump(n, yaml.WithCompactSeqIndent(false), yaml.WithLineWidth(-1), yaml.WithQuotePreference(yaml.QuoteDouble))
	if err != nil {
		return nil, fmt.Errorf("encode yaml: %w", err)
	}
	return out, nil
}

// jsonToNode reads one JSON value from dec and converts it to a YAML node.
func jsonToNode(dec *json.Decoder) (*yaml.Node, error) {
	token, err := dec.Token()
	if err != nil {
		return nil, err
	}
	n := &yaml.Node{Kind: yaml.ScalarNode}
	switch v := token.(type) {
	case string:
		n.Tag, n.Value = "!!str", v
	case json.Number:
		n.Value = v.String()
	case bool:
		n.Value = strconv.FormatBool(v)
	case nil:
		n.Value = "null"
	case json.Delim:
		n.Kind = yaml.SequenceNode
		if v == '{' {
			n.Kind = yaml.MappingNode
		}
		for dec.More() {
			child, err := jsonToNode(dec)
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, child)
		}
		_, err = dec.Token() // consume the closing delimiter
	}
	return n, err
}

// Write writes objects as YAML documents that Read accepts. A credential that is not yet encrypted is
// written as its env or file source. An encrypted (sealed) credential is replaced with a comment, and
// applying such a document keeps the stored credential.
func Write(w io.Writer, objects []manifest.Object) error {
	for i, o := range objects {
		text, err := encodeObject(o)
		if err != nil {
			return err
		}
		if i > 0 {
			text = append([]byte("---\n"), text...)
		}
		if _, err := w.Write(text); err != nil {
			return fmt.Errorf("write yaml: %w", err)
		}
	}
	return nil
}

func encodeObject(o manifest.Object) ([]byte, error) {
	credential := ""
	if s, ok := o.Spec.(manifest.CredentialHolder); ok && s.Secret() != nil {
		o.Spec = s.WithSecret(nil)
		credential = "  # credential: sealed in the cluster, not shown; kept while the address is unchanged; " +
			"to replace it, set {env: NAME} or {file: PATH}\n"
		if c := s.Secret(); c.Sealed == nil && c.Env+c.File != "" {
			credential = strings.ReplaceAll(fmt.Sprintf("  credential: {env: %q, file: %q}\n", c.Env, c.File), `, file: ""`, "")
		}
	}
	if o.Spec == nil {
		return nil, fmt.Errorf("encode %s: it has no spec of its kind", o.Ref)
	}
	text, err := Marshal(o)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", o.Ref, err)
	}
	return append(text, credential...), nil
}
