// Package systemtest holds the campaigns, which are tests that take minutes to hours:
// what Bulkhead costs beside a bare proxy, and whether it keeps its promises while
// processes, disks, hosts and providers fail. `go test` leaves them out unless -bin
// names the folder of the programs; scripts/rig.sh runs one of them.
//
// What a campaign proves, it proves from outside: it runs the built programs and
// reads the command line's answers, the upstream's own record, what clients received
// and /proc. Correctness is checked; times never are, they are only printed, each
// next to the reference's of the same run. Folders of a run are made below $TMPDIR:
// it says which disk is measured.
package systemtest
