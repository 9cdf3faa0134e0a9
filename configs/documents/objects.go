package documents

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"

	"go.yaml.in/yaml/v4"
)

// MaxBytes bounds one file of desired state.
const MaxBytes = 16 << 20

// Document is an object and where it was written.
type Document struct {
	manifest.Object
	doc *Doc
}

// At returns an error at the line of a field, e.g. for a Problem that was found
// later. Field is a path as in Problem.
func (d Document) At(field, reason string) *Error { return d.doc.At(field, reason) }

// Row returns a function that makes documents of objects that stand together in one line of a
// file that is not YAML.
func Row(name string, lines []string, line int) func(manifest.Object) Document {
	doc := &Doc{file: &File{name: name, lines: lines}, body: &yaml.Node{Line: line}}
	return func(o manifest.Object) Document { return Document{Object: o, doc: doc} }
}

// Line is where the document starts.
func (d Document) Line() int { return d.doc.Line() }

// Objects reads the desired state of one file. All of it is accepted or none: the
// error, of type Errors unless reading failed, lists everything wrong with each
// document on its own. What only a complete set can tell is left to manifest.Check.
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

// Read is Objects that remembers the lines.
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
			errs = append(errs, d.At("metadata.name", fmt.Sprintf("%s stands already at line %d", o.Ref, line)))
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

type envelope struct {
	Kind     string   `json:"kind"`
	Metadata metadata `json:"metadata"`
	Spec     Raw      `json:"spec"`
}

type metadata struct {
	Name    string `json:"name"`
	Tenant  string `json:"tenant,omitempty"`
	Project string `json:"project,omitempty"`
	// Revision is that of manifest.Object as a number in text.
	Revision string `json:"revision,omitempty"`
}

func decodeDocument(d *Doc) (manifest.Object, Errors) {
	var env envelope
	errs := d.Decode(&env)
	ref := manifest.Ref{
		Kind:    manifest.Kind(env.Kind),
		Tenant:  bulkhead.TenantID(env.Metadata.Tenant),
		Project: env.Metadata.Project,
		Name:    env.Metadata.Name,
	}
	o := manifest.Object{Ref: ref, Spec: ref.Kind.NewSpec()}
	if r := env.Metadata.Revision; r != "" {
		var err error
		if o.Revision, err = strconv.ParseUint(r, 10, 64); err != nil {
			errs = append(errs, d.At("metadata.revision", "want the number that get printed, or leave it out"))
		}
	}
	if o.Spec == nil {
		return o, append(errs, d.At("kind", unknownKind(env.Kind)))
	}
	errs = append(errs, d.Part("spec", o.Spec)...)
	manifest.NormalizeEnvironments(o.Spec)
	if b, ok := o.Spec.(*manifest.PriceBook); ok && b.Prices == nil {
		b.Prices = []manifest.Price{} // one form for "no prices": null and [] would differ once stored
	}
	if len(errs) > 0 {
		return o, errs
	}
	for _, p := range o.Check() {
		errs = append(errs, d.At(p.Field, p.Reason))
	}
	if p, ok := o.Spec.(*manifest.Provider); ok && p.Credential != nil {
		errs = append(errs, checkSource(d, p.Credential)...)
	}
	return o, errs
}

// checkSource looks at what only the file has: where the credential is read.
func checkSource(d *Doc, c *manifest.Credential) Errors {
	if (c.Env == "") == (c.File == "") {
		return Errors{d.At("spec.credential", "want exactly one of env and file")}
	}
	return nil
}

func unknownKind(kind string) string {
	if kind == "" {
		return "is missing; one of " + kindList()
	}
	return fmt.Sprintf("%.40q is not a kind of this build; one of %s", kind, kindList())
}

func kindList() string {
	var names []string
	for _, k := range manifest.Kinds() {
		names = append(names, string(k))
	}
	return strings.Join(names, ", ")
}
