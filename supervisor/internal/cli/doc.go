// Package cli implements the bulkhead command line.
//
// A command parses its flags, calls the admin API through package client, and prints the result with
// package output. The commands that run a node (server, dev, doctor, spawner) are injected through
// Programs, so this package does not depend on the daemon.
//
// Scripts can rely on the following. The exit status is 0 for success, 1 for failure, and 2 for a
// usage or configuration error. Errors go to standard error with the prefix "bulkhead: ", and standard
// output carries only the result. The fields of -o json and -o csv are stable.
//
// Provider credentials are encrypted before they leave the process. Command-line arguments are visible
// to other users of the machine, so the only secrets that they accept are single-use tokens, and those
// can also be read from standard input.
package cli
