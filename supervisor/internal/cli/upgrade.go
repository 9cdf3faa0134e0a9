package cli

import (
	"fmt"
	"strings"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) upgradeCommand() *cobra.Command {
	var path string
	c := &cobra.Command{
		Use: "upgrade --check", Short: "Check whether the nodes can be upgraded to this build, and in which order", Args: noArgs,
		Long: "Check whether the nodes can be upgraded to this build, and in which order. Run it with the new binary before restarting\n" +
			"each node. It only reads the cluster's status. The exit status is 1 if any result is stop.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "check"); err != nil {
				return err
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			st, err := api.ClusterStatus(cmd.Context())
			if err != nil {
				return err
			}
			t := output.NewTable("check", "result", "detail")
			add := func(name string, f upgradeFinding) {
				t.Add(name, f.result, f.detail)
				if f.result == "stop" {
					a.exitStatus = ExitFailure
				}
			}
			add("configuration", checkUpgradeConfig(path))
			add("feature level", checkClusterCompatibilityVersion(st.Level, state.Level()))
			add("cluster", checkClusterHealth(&st))
			add("order", planRestartOrder(st.Nodes, a.daemonEntryPoints.Version))
			return a.print(t, t.Records())
		},
	}
	c.Flags().Bool("check", false, "only check; new versions are installed with your package manager (required)")
	c.Flags().StringVarP(&path, "config", "c", "", "node configuration file to validate with this build")
	return c
}

// upgradeFinding is the outcome of one check before an upgrade. Its result is "ok", "note" (for information) or
// "stop" (do not upgrade).
type upgradeFinding struct{ result, detail string }

func checkUpgradeConfig(path string) upgradeFinding {
	if path == "" {
		return upgradeFinding{"note", "not checked without --config"}
	}
	if _, err := configs.Load(path); err != nil {
		return upgradeFinding{"stop", err.Error()}
	}
	return upgradeFinding{"ok", "this build accepts " + path}
}

// checkClusterCompatibilityVersion compares the feature level (which commands and kinds all nodes support) that is
// active in the cluster with the highest that this build supports.
func checkClusterCompatibilityVersion(active, supported uint32) upgradeFinding {
	switch {
	case supported < active:
		return upgradeFinding{"stop", fmt.Sprintf("the cluster is at %d, but this build supports only %d", active, supported)}
	case supported > active:
		return upgradeFinding{"note",
			fmt.Sprintf("rises from %d to %d with the last node, which prevents a downgrade: save a snapshot first", active, supported)}
	}
	return upgradeFinding{"ok", fmt.Sprintf("stays at %d: a downgrade remains possible", supported)}
}

// checkClusterHealth checks whether the cluster can tolerate the restart of a node.
func checkClusterHealth(st *wire.ClusterStatus) upgradeFinding {
	if why := st.NoLeaderMessage(); why != "" {
		return upgradeFinding{"stop", why}
	}
	for _, n := range st.Nodes {
		if !n.Alive || n.DiskFull || len(n.StateDiffers) > 0 {
			return upgradeFinding{"stop", n.ID + ": " + nodeState(n, false)}
		}
	}
	switch {
	case st.UnderReplicated > 0:
		return upgradeFinding{"stop",
			fmt.Sprintf("%d journals or files are under-replicated: see bulkhead cluster status", st.UnderReplicated)}
	case len(st.Nodes) < 3:
		return upgradeFinding{"note", "fewer than three nodes: no requests are served during a restart"}
	case st.FailureTolerance < 1:
		return upgradeFinding{"stop", "failure tolerance 0: a restart would lose the quorum"}
	}
	return upgradeFinding{"ok", fmt.Sprintf("all nodes are alive, failure tolerance %d", st.FailureTolerance)}
}

// planRestartOrder lists the nodes that do not run version. The leader is last, so leadership moves once.
func planRestartOrder(nodes []wire.NodeStatus, version string) upgradeFinding {
	var order []string
	for _, leader := range []bool{false, true} {
		for _, n := range nodes {
			if n.Leader == leader && n.Version != version {
				order = append(order, n.ID+" ("+n.Version+")")
			}
		}
	}
	if len(order) == 0 {
		return upgradeFinding{"ok", "every node runs " + version}
	}
	return upgradeFinding{"ok", "restart with " + version + ": " + strings.Join(order, ", then ")}
}
