// Package machine simulates hosts, networks and disks on one Linux machine, so that system tests
// can inject faults below real processes. Hosts are network namespaces on a bridge, network faults
// are nftables rules, and disks are ext4 images on loop devices. It also controls the CPU placement
// of processes for benchmarks.
//
// Most functions need root. Tests that use them run under Confine, so the kernel removes every
// process, mount and namespace however the test ends.
//
// Placement.Command and Confine re-execute the current program, which must therefore call
// RunHelper first in main or TestMain.
package machine
