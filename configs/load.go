package configs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
)

// MaxBytes is the maximum size of a configuration file.
const MaxBytes = 1 << 20

// Errors lists the problems in a file, one "FILE:LINE: FIELD: REASON" per line. Its Explain method
// adds the source lines.
type Errors = documents.Errors

// Load reads and validates a configuration file. An error about its content is
// of type Errors.
func Load(path string) (Server, error) {
	f, err := os.Open(path)
	if err != nil {
		return Server{}, fmt.Errorf("open configuration: %w", err)
	}
	defer f.Close()
	return Decode(path, f)
}

// Decode is like Load but reads from r. name is the file name used in errors.
func Decode(name string, r io.Reader) (Server, error) {
	s := Defaults()
	file, err := documents.Parse(name, r, MaxBytes)
	if err != nil {
		return Server{}, err
	}
	docs := file.Docs()
	if len(docs) != 1 {
		reason := fmt.Sprintf("must contain one YAML document, found %d", len(docs))
		return Server{}, Errors{{File: name, Reason: reason}}
	}
	if errs := docs[0].Decode(&s); errs != nil {
		return Server{}, errs
	}
	var errs Errors
	for _, p := range s.problems() {
		errs = append(errs, docs[0].At(p.field, p.reason))
	}
	if errs != nil {
		slices.SortStableFunc(errs, func(a, b *documents.Error) int { return a.Line - b.Line })
		return Server{}, errs
	}
	return s.withDefaults(), nil
}

// withDefaults returns s with the defaults that depend on other fields.
func (s Server) withDefaults() Server {
	if s.Admin.TokenFile == "" {
		s.Admin.TokenFile = filepath.Join(s.DataDir, "admin.token")
	}
	s.Access = s.Access.withDefaults()
	if s.Cluster.KeyFile == "" && s.Cluster.KeyCredential == "" {
		s.Cluster.KeyCredential = "cluster-key"
	}
	if s.Cluster.Advertise == "" && checkDialable(s.Cluster.Listen) == nil {
		s.Cluster.Advertise = s.Cluster.Listen
	}
	return s
}

// Validate checks a configuration that was built in code. It returns all problems as a joined
// error, or nil if the configuration is valid.
func (s Server) Validate() error {
	var errs []error
	for _, p := range s.problems() {
		errs = append(errs, fmt.Errorf("%s: %s", p.field, p.reason))
	}
	return errors.Join(errs...)
}
