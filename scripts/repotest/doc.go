// Package repotest holds the tests that check the repository as a whole instead of one package:
// the import rules between packages, the code style rules that no linter covers, and the links
// and examples in the documentation.
//
// The tests read the source tree and the output of "go list". They are in one package so that
// the root package contains only the tests of its own code.
package repotest
