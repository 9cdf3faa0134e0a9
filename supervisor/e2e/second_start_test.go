package e2e_test

import "testing"

func TestSecondNodeOnTheSameDataDirectorySaysThatOneIsRunning(t *testing.T) {
	t.Parallel()
	n := startDevNode(t)
	n.expectFailure(1, "another node is already running", "dev", "--ignore-provider-keys", "--data", n.DataDir)
	n.mustRun("", "status")
}
