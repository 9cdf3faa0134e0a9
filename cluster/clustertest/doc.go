// Package clustertest tests package cluster by running several real nodes in one process. The nodes use
// real directories and an in-memory network whose links can be delayed or cut, also in one direction only.
// With testing/synctest, a minute of cluster time passes in a moment.
//
// Scenarios are text files with one step per line; see [Cluster.RunScenario]. Every scenario also verifies
// that each acknowledged proposal was applied exactly once and that all nodes end in the same state.
//
// Killing a node is equivalent to kill -9: completed writes survive. Power loss is not simulated.
package clustertest
