package erasure

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// certificateHeading is the first line of every certificate that attests a tenant's erasure.
const certificateHeading = "Bulkhead certificate of destruction v1"

// Text returns the canonical text that is signed: a heading, followed by one line per field in the form
// NAME: JSON. Equal certificates have equal texts.
func (c *Certificate) Text() string {
	var b strings.Builder
	b.WriteString(certificateHeading + "\n")
	for _, f := range c.allFields() {
		raw, err := encodeJSON(f.value)
		if err != nil {
			panic("internal error: encode " + f.name + ": " + err.Error()) // strings, numbers and times always encode
		}
		b.WriteString(f.name + ": " + string(raw) + "\n")
	}
	return b.String()
}

// encodeJSON returns v as JSON on one line, without HTML escapes.
func encodeJSON(v any) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), nil
}

// certificateTextField is one line of a certificate's text. value is a pointer to the corresponding Go field.
type certificateTextField struct {
	name  string
	value any
}

// scalarFields returns the fields that occur exactly once, in the order of the text.
func (c *Certificate) scalarFields() []certificateTextField {
	return []certificateTextField{
		{"cluster", &c.Cluster}, {"tenant", &c.Tenant}, {"plan", &c.Plan}, {"reason", &c.Reason}, {"by", &c.By},
		{"started", &c.Started}, {"certified", &c.Certified}, {"share", &c.Share}, {"data-key", &c.DataKey},
		{"keys-revoked", &c.KeysRevoked}, {"export", &c.Export}, {"audit-log", &c.AuditLog},
	}
}

func (c *Certificate) allFields() []certificateTextField {
	out := c.scalarFields()
	for i := range c.Steps {
		out = append(out, certificateTextField{"step", &c.Steps[i]})
	}
	for i := range c.Nodes {
		out = append(out, certificateTextField{"node", &c.Nodes[i]})
	}
	for i := range c.Usage {
		out = append(out, certificateTextField{"usage-kept", &c.Usage[i]})
	}
	for i := range c.Method {
		out = append(out, certificateTextField{"method", &c.Method[i]})
	}
	for i := range c.NotCovered {
		out = append(out, certificateTextField{"not-covered", &c.NotCovered[i]})
	}
	return out
}

// parseCertificateText is the inverse of Text. It rejects any text that differs from the output of Text, so that
// human readers and programs cannot interpret a certificate differently.
func parseCertificateText(text string) (*Certificate, error) {
	rest, ok := strings.CutPrefix(text, certificateHeading+"\n")
	if !ok {
		return nil, errors.New("not a certificate of destruction in a supported format")
	}
	c := &Certificate{Usage: []Total{}}
	scalars := map[string]any{}
	for _, f := range c.scalarFields() {
		scalars[f.name] = f.value
	}
	for _, l := range strings.Split(strings.TrimSuffix(rest, "\n"), "\n") {
		name, value, ok := strings.Cut(l, ": ")
		if !ok {
			return nil, fmt.Errorf("malformed line %.80q", l)
		}
		target := scalars[name]
		if target == nil {
			target = c.appendZeroToListField(name)
		}
		if target == nil {
			return nil, fmt.Errorf("unknown field %.80q", name)
		}
		if err := json.Unmarshal([]byte(value), target); err != nil {
			return nil, fmt.Errorf("field %s: %w", name, err)
		}
	}
	if c.Text() != text {
		return nil, errors.New("its text is not in canonical form")
	}
	return c, nil
}

// appendZeroToListField appends a zero element to the certificate's list field with the given name and returns a
// pointer to it. It returns nil if there is no such list.
func (c *Certificate) appendZeroToListField(name string) any {
	switch name {
	case "step":
		return appendZero(&c.Steps)
	case "node":
		return appendZero(&c.Nodes)
	case "usage-kept":
		return appendZero(&c.Usage)
	case "method":
		return appendZero(&c.Method)
	case "not-covered":
		return appendZero(&c.NotCovered)
	}
	return nil
}

func appendZero[T any](list *[]T) *T {
	var zero T
	*list = append(*list, zero)
	return &(*list)[len(*list)-1]
}
