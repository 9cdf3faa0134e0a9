package cli_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

func TestUpgradeCheckReportsBlockersAndNodeOrder(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		change       func(*wire.ClusterStatus)
		config, want string
		status       int
	}{
		{func(st *wire.ClusterStatus) { st.Nodes[1].Version = "v2" }, "", "v2: n3 (test), then n1 (test)\n", cli.ExitOK},
		{func(st *wire.ClusterStatus) { st.Level = state.Level() }, "", "a downgrade remains possible", cli.ExitOK},
		{func(st *wire.ClusterStatus) { st.Level = state.Level() - 1 }, "", "prevents a downgrade", cli.ExitOK},
		{func(st *wire.ClusterStatus) { st.Level = state.Level() + 1 }, "", "this build supports only", cli.ExitFailure},
		{func(st *wire.ClusterStatus) { st.Nodes[2].Alive = false }, "", "n3: dead", cli.ExitFailure},
		{func(st *wire.ClusterStatus) { st.UnderReplicated = 2 }, "", "are under-replicated", cli.ExitFailure},
		{func(st *wire.ClusterStatus) { st.FailureTolerance = 0 }, "", "would lose the quorum", cli.ExitFailure},
		{func(*wire.ClusterStatus) {}, "retired: true\n", "retired", cli.ExitFailure},
	} {
		s, _, membership, _ := startClusterMember(t)
		s.programs.Version = "v2"
		membership.UpdateStatus(c.change)
		if status, out, errs := s.run("upgrade", "--check", "--config", s.tempFile("n.yaml", nodeConfig+c.config)); status != c.status ||
			!strings.Contains(out, c.want) {
			t.Errorf("exit %d, want %d and %q:\n%s%s", status, c.status, c.want, out, errs)
		}
	}
	(&shell{t: t}).mustFail(cli.ExitUsage, "--check is required", "upgrade")
}
