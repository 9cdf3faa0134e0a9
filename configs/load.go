package configs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
)

// MaxBytes is the maximum size of a configuration file.
const MaxBytes = 1 << 20

// Errors lists the problems in a file, one "FILE:LINE: FIELD: REASON" per line. Its Explain method
// adds the source lines.
type Errors = documents.Errors

// InvalidError marks an error that a restart cannot fix: the configuration, or a file or directory
// that it names, has to be changed. The program exits with status 2 for it, as it does for Errors.
type InvalidError struct{ Err error }

func (e *InvalidError) Error() string { return e.Err.Error() }
func (e *InvalidError) Unwrap() error { return e.Err }

// Invalidf formats an error like fmt.Errorf and marks it as an *InvalidError.
func Invalidf(format string, args ...any) error { return &InvalidError{fmt.Errorf(format, args...)} }

// Problem is a reason why a setting is invalid.
type Problem struct {
	Field  string // path of the setting, such as "tls.cert_file"
	Reason string
}

// Check finds problems that depend on more than the configuration itself, such as the files that it
// names. It is also called for an invalid configuration, so that all problems are reported at once.
type Check func(Server) []Problem

// Load reads and validates a configuration file, and runs the checks on it. Relative paths of files
// are resolved against the directory of path. An error about the content is of type Errors.
func Load(path string, checks ...Check) (Server, error) {
	f, err := os.Open(path)
	if err != nil {
		return Server{}, fmt.Errorf("open configuration: %w", err)
	}
	defer f.Close()
	return Decode(path, f, checks...)
}

// Decode is like Load but reads from r. name is the path of the file.
func Decode(name string, r io.Reader, checks ...Check) (Server, error) {
	file, err := documents.Parse(name, r, MaxBytes)
	if err != nil {
		return Server{}, err
	}
	docs := file.Docs()
	if len(docs) != 1 {
		reason := fmt.Sprintf("must contain one YAML document, found %d", len(docs))
		return Server{}, Errors{{File: name, Reason: reason}}
	}

	s := Defaults()
	decodeErrs := docs[0].Decode(&s)
	s.resolvePaths(filepath.Dir(name))

	errs := slices.Clone(decodeErrs)
	for _, p := range s.problems(checks) {
		// A value that could not be decoded keeps its default, about which the user needs no message.
		isConsequence := slices.ContainsFunc(decodeErrs, func(e *documents.Error) bool { return isWithin(p.Field, e.Field) })
		if !isConsequence {
			errs = append(errs, docs[0].At(p.Field, p.Reason))
		}
	}
	if len(errs) > 0 {
		slices.SortStableFunc(errs, func(a, b *documents.Error) int { return a.Line - b.Line })
		return Server{}, errs
	}
	return s.withDefaults(), nil
}

// isWithin reports whether the setting field is parent or a part of it. An empty parent is the whole file.
func isWithin(field, parent string) bool {
	return parent == "" || field == parent || strings.HasPrefix(field, parent+".") || strings.HasPrefix(field, parent+"[")
}

// resolvePaths makes the relative paths of files relative to dir, so that a configuration can be moved
// together with its certificates and keys.
func (s *Server) resolvePaths(dir string) {
	resolve := func(paths ...*string) {
		for _, path := range paths {
			if *path != "" && !filepath.IsAbs(*path) {
				*path = filepath.Join(dir, *path)
			}
		}
	}

	resolve(&s.TLS.CertFile, &s.TLS.KeyFile, &s.TLS.CAFile, &s.TLS.ClientCAFile)
	resolve(&s.Admin.TokenFile, &s.Cluster.KeyFile, &s.Telemetry.CAFile, &s.Telemetry.TokenFile)
	for i := range s.Access.Issuers {
		resolve(&s.Access.Issuers[i].CAFile)
	}
	for name, proxy := range s.Egress.Proxies {
		resolve(&proxy.PasswordFile)
		s.Egress.Proxies[name] = proxy
	}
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

// Validate validates a configuration that was built in code, and runs the checks on it. It returns an
// *InvalidError with all problems, or nil.
func (s Server) Validate(checks ...Check) error {
	var errs []error
	for _, p := range s.problems(checks) {
		errs = append(errs, fmt.Errorf("%s: %s", p.Field, p.Reason))
	}
	if errs == nil {
		return nil
	}
	return &InvalidError{errors.Join(errs...)}
}
