package cli

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) upgradeCommand() *cobra.Command {
	var check bool
	var path string
	c := &cobra.Command{
		Use: "upgrade --check", Short: "Say whether the nodes can be restarted with this build now, and in which order", Args: noArgs,
		Long: "Say whether the nodes can be restarted with this build now, and in which order. Run it with the new program, before\n" +
			"each node. It changes nothing and asks nobody but the cluster. The exit status is 1 if a line says stop.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !check {
				return usagef("upgrade: --check is missing; the programs themselves are installed by your package manager")
			}
			var st wire.ClusterStatus
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/cluster"}, &st); err != nil {
				return err
			}
			t := output.NewTable("check", "result", "detail")
			add := func(name string, f upgradeFinding) {
				if t.Add(name, f.result, f.detail); f.result == "stop" {
					a.status = ExitFailure
				}
			}
			add("configuration", upgradeConfig(path))
			add("feature level", upgradeLevel(st.Level, state.Level()))
			add("cluster", upgradeHealth(&st))
			add("order", upgradeOrder(st.Nodes, a.programs.Version))
			return a.print(t, t.Records())
		},
	}
	c.Flags().BoolVar(&check, "check", false, "only check (required)")
	c.Flags().StringVar(&path, "config", "", "a node's configuration file, which this build must accept")
	return c
}

// upgradeFinding is the outcome of one check. Its result is ok, note or stop.
type upgradeFinding struct{ result, detail string }

func upgradeConfig(path string) upgradeFinding {
	if path == "" {
		return upgradeFinding{"note", "not checked without --config"}
	}
	if _, err := configs.Load(path); err != nil {
		return upgradeFinding{"stop", err.Error()}
	}
	return upgradeFinding{"ok", "this build accepts " + path}
}

// upgradeLevel compares the feature level in force with the newest that this build knows.
func upgradeLevel(inForce, known uint32) upgradeFinding {
	switch {
	case inForce == 0:
		return upgradeFinding{"note", "a node that is alone has none, and an older build may not read its data: back it up first"}
	case known < inForce:
		return upgradeFinding{"stop", fmt.Sprintf("the cluster is at %d, this build knows only %d", inForce, known)}
	case known > inForce:
		return upgradeFinding{"note", fmt.Sprintf("rises from %d to %d with the last node; then there is no way back: save a snapshot first", inForce, known)}
	}
	return upgradeFinding{"ok", fmt.Sprintf("stays at %d: going back remains possible", known)}
}

// upgradeHealth says whether the cluster can spare a node for a restart.
func upgradeHealth(st *wire.ClusterStatus) upgradeFinding {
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
		return upgradeFinding{"stop", fmt.Sprintf("%d journals or other things lack good copies: see bulkhead cluster status", st.UnderReplicated)}
	case len(st.Nodes) < 3:
		return upgradeFinding{"note", "fewer than three nodes: nobody is served during a restart"}
	case st.FailureTolerance < 1:
		return upgradeFinding{"stop", "failure tolerance 0: a restart would cost the majority"}
	}
	return upgradeFinding{"ok", fmt.Sprintf("all nodes are alive, failure tolerance %d", st.FailureTolerance)}
}

// upgradeOrder lists the nodes that do not run version, the leader last, so that leadership moves once.
func upgradeOrder(nodes []wire.NodeStatus, version string) upgradeFinding {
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
