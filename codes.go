package bulkhead

import (
	"fmt"
	"slices"
	"strings"
)

//go:generate go test -run TestGenerated -update .

// Code is a machine-readable error code in snake_case. The meaning of a code never changes. After adding a row to
// inferenceCodes or adminCodes, run "go generate ." to update the constants in codes_gen.go and the reference pages.
type Code string

// CodeSpec describes an error code.
type CodeSpec struct {
	Code
	Kind    Kind   // determines the HTTP status and whether clients retry
	Meaning string // one sentence that says what failed
	Remedy  string // what to do about it, in full sentences
}

// InferenceCodes returns the specifications of the error codes that the inference API returns, sorted by code.
func InferenceCodes() []CodeSpec { return slices.Clone(inferenceCodes[:]) }

// AdminCodes returns the specifications of all other error codes, sorted by code.
func AdminCodes() []CodeSpec { return slices.Clone(adminCodes[:]) }

// Codes returns the specifications of all error codes: InferenceCodes followed by AdminCodes.
func Codes() []CodeSpec { return slices.Concat(inferenceCodes[:], adminCodes[:]) }

// IsDefined reports whether c is one of Bulkhead's own error codes.
func (c Code) IsDefined() bool { return c.spec().Code != "" }

// Kind returns the kind of errors with this code. It returns Internal for an unknown code.
func (c Code) Kind() Kind { return c.spec().Kind }

// Message returns the default message of errors with this code: its meaning followed by its remedy. It returns "" for
// an unknown code.
func (c Code) Message() string {
	spec := c.spec()
	return strings.TrimSpace(spec.Meaning + " " + spec.Remedy)
}

// Err returns a new Error with this code and its default message.
func (c Code) Err() *Error { return NewError(c, c.Message()) }

// Errorf returns a new Error with this code. Its message is the formatted sentence, which replaces the code's general
// meaning by names and numbers, followed by the code's remedy. Format a name that a client chose with %.128q.
func (c Code) Errorf(format string, args ...any) *Error {
	return NewError(c, fmt.Sprintf(format, args...)+" "+c.spec().Remedy)
}

// spec returns the table row of c, or the zero CodeSpec if c is unknown.
func (c Code) spec() CodeSpec {
	for _, table := range [...][]CodeSpec{inferenceCodes[:], adminCodes[:]} {
		i, found := slices.BinarySearchFunc(table, c, func(spec CodeSpec, target Code) int {
			return strings.Compare(string(spec.Code), string(target))
		})
		if found {
			return table[i]
		}
	}
	return CodeSpec{}
}
