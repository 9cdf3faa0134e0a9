// Package e2e holds Bulkhead's end-to-end tests. They run the real programs, with workers in real
// sandboxes, use real SDKs as clients, and compare Bulkhead's records with those of fake upstreams.
//
// The tests check the documented behavior from the outside, through HTTP and the CLI. Performance
// and long fault injection runs belong to scripts/systemtest.
//
// The harness is scripts/testbed; the files harness*_test.go bind it to a test. Each program is
// built once, on first use, or taken from the directory in BULKHEAD_BIN. When a test ends, its
// nodes are checked for leaked processes, mounts and temporary files.
//
// With -short, only fast single-node tests run, many of them on one shared node. Tests that need a
// cluster, an identity provider, a third-party proxy or a long time call longParallelTest.
package e2e
