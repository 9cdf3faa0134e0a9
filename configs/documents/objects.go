package documents

import (
	"fmt"
	"io"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"

	"go.yaml.in/yaml/v4"
)

// MaxBytes is the maximum size of a manifest file.
const MaxBytes = 16 << 20

// Document is a manifest object together with its position in a file.
type Document struct {
	manifest.Object
	doc *Doc
}

// At returns an error that points to the line of a field. field is a path as in manifest.Problem.
func (d Document) At(field, reason string) *Error { return d.doc.At(field, reason) }

// Row lets validation errors point into an imported file. It returns a function that wraps a manifest
// object in a Document whose position is the given line of a file that is
// not YAML, such as a row of a CSV file.
func Row(name string, lines []string, line int) func(manifest.Object) Document {
	doc := &Doc{file: &File{name: name, lines: lines}, body: &yaml.Node{Line: line}}
	return func(o manifest.Object) Document { return Document{Object: o, doc: doc} }
}

// Line returns the line on which the document starts.
func (d Document) Line() int { return d.doc.Line() }

// Objects reads all objects of a manifest file. If any document is invalid, it returns no objects
// and an error of type Errors that lists every problem. It validates each object individually; use
// manifest.Check to validate references.
func Objects(name string, r io.Reader) ([]manifest.Object, error) {
	docs, err := Read(name, r)
	if err != nil {
		return nil, err
	}
	objects := make([]manifest.Object, len(docs))
	for i, d := range docs {
		objects[i] = d.Object
	}
	return objects, nil
}

// Read is like Objects but also returns the position of each object.
func Read(name string, r io.Reader) ([]Document, error) {
	file, err := Parse(name, r, MaxBytes)
	if err != nil {
		return nil, err
	}
	var docs []Document
	var errs Errors
	first := map[manifest.Ref]int{}
	for _, d := range file.Docs() {
		o, bad := decodeDocument(d)
		errs = append(errs, bad...)
		if bad != nil {
			continue
		}
		if line, ok := first[o.Ref]; ok {
			errs = append(errs, d.At("metadata.name", fmt.Sprintf("%s is already defined at line %d", o.Ref, line)))
			continue
		}
		first[o.Ref] = d.Line()
		docs = append(docs, Document{Object: o, doc: d})
	}
	if errs != nil {
		return nil, errs
	}
	return docs, nil
}

// manifestEnvelope holds the top-level fields of a manifest. Spec is decoded once the kind is known.
type manifestEnvelope struct {
	Kind     string            `json:"kind"`
	Metadata manifest.Metadata `json:"metadata"`
	Spec     Raw               `json:"spec"`
}

// decodeDocument decodes and validates the object in one YAML document.
func decodeDocument(d *Doc) (manifest.Object, Errors) {
	var env manifestEnvelope
	errs := d.Decode(&env)
	o, err := manifest.NewObject(manifest.Kind(env.Kind), env.Metadata)
	if err != nil {
		errs = append(errs, d.At("metadata.revision", "must be the number that bulkhead get printed, or be omitted"))
	}
	o.Spec = o.Kind.NewSpec()
	if o.Spec == nil {
		return o, append(errs, d.At("kind", unknownKindMessage(env.Kind)))
	}
	errs = append(errs, d.Part("spec", o.Spec)...)
	if b, ok := o.Spec.(*manifest.PriceBook); ok && b.Prices == nil {
		b.Prices = []manifest.Price{} // null and [] would be stored as different specs
	}
	if len(errs) > 0 {
		return o, errs
	}
	for _, p := range o.Check() {
		errs = append(errs, d.At(p.Field, p.Reason))
	}
	if holder, ok := o.Spec.(manifest.CredentialHolder); ok && holder.Secret() != nil {
		errs = append(errs, checkCredentialSource(d, holder.Secret())...)
	}
	return o, errs
}

// checkCredentialSource validates the env and file fields of a credential, which exist only in manifest files.
func checkCredentialSource(d *Doc, c *manifest.Credential) Errors {
	if (c.Env == "") == (c.File == "") {
		return Errors{d.At("spec.credential", "must have exactly one of env and file")}
	}
	return nil
}

func unknownKindMessage(kind string) string {
	if kind == "" {
		return "is missing; use one of " + formatKnownManifestKinds()
	}
	return fmt.Sprintf("unknown kind %.40q; use one of %s", kind, formatKnownManifestKinds())
}

func formatKnownManifestKinds() string {
	var names []string
	for _, k := range manifest.Kinds() {
		names = append(names, string(k))
	}
	return strings.Join(names, ", ")
}
