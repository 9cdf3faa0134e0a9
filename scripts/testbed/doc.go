// Package testbed is the harness that unit, end-to-end and system tests share. It builds Bulkhead's
// programs, runs them as child processes, drives them through the CLI and the HTTP APIs, and
// provides a fake upstream provider.
//
// The package imports no other package of this module. Any test can therefore use it cheaply, and
// a test that uses only the harness observes Bulkhead from the outside, as a user does. Apart from
// Eventually, functions return errors rather than fail a test, so that programs such as
// scripts/systemtest can use them too.
package testbed
