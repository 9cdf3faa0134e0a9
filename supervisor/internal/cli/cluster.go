package cli

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) clusterCommand() *cobra.Command {
	return newCommandGroup("cluster", "Set up, inspect, back up and repair a cluster",
		a.clusterInitCommand(), a.clusterJoinTokenCommand(), a.clusterJoinCommand(), a.clusterStatusCommand(),
		a.clusterDrainCommand(), a.transferLeadershipCommand(), a.clusterRemoveCommand(),
		a.snapshotCommand(), a.keySharesCommand(), a.clusterRekeyCommand(), a.clusterRecoverCommand())
}

func (a *app) clusterJoinTokenCommand() *cobra.Command {
	ttl := time.Hour
	c := &cobra.Command{
		Use: "token", Short: "Create a single-use token for joining a node; it is shown only once", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if ttl < time.Second || ttl > 7*24*time.Hour {
				return usageErrorf("--expires-in: expected 1s to 168h")
			}
			// Check the format first, because the token cannot be shown again.
			out, err := a.outputFormat(output.FormatTable, output.FormatJSON, output.FormatYAML)
			if err != nil {
				return err
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			t, err := api.CreateJoinToken(cmd.Context(), wire.CreateJoinToken{ExpiresIn: int64(ttl / time.Second)})
			if err != nil {
				return err
			}
			if out == output.FormatTable { // Print only the token, for $(bulkhead cluster token).
				if a.streams.Progress {
					fmt.Fprintf(a.streams.Err, "Valid for one node until %s: bulkhead cluster join --config FILE --token TOKEN\n",
						t.ExpiresAt.Local().Format(time.DateTime))
				}
				return output.Write(a.streams.Out, []byte(t.Token+"\n"))
			}
			return a.print(output.Table{}, t)
		},
	}
	durationVar(c.Flags(), &ttl, "expires-in", ttl, "lifetime of the token")
	return c
}

func (a *app) clusterStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the members, leader, failure tolerance, leases and tenant placement", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			st, err := api.ClusterStatus(cmd.Context())
			if err != nil {
				return err
			}
			out, err := a.standardOutputFormat()
			if err != nil {
				return err
			}
			t := nodeTable(&st)
			if out == output.FormatTable {
				t = t.Select(t.Columns[:len(t.Columns)-1]...)
				a.printClusterSummary(&st)
			}
			if st.NoLeaderMessage() != "" {
				a.exitStatus = ExitFailure
			}
			if err := a.print(t, st); err != nil || out != output.FormatTable {
				return err
			}
			fmt.Fprintln(a.streams.Out)
			return a.printTenantPlacement(cmd.Context(), api)
		},
	}
}

// printClusterSummary prints the state of the cluster as a whole, and the problems of its nodes.
func (a *app) printClusterSummary(st *wire.ClusterStatus) {
	out := a.streams.Out
	fmt.Fprintf(out, "cluster %s, leader %s, term %d, index %d, feature level %d, failure tolerance %d\n",
		output.Printable(st.ID), cmp.Or(output.Printable(st.Leader), "none"), st.Term, st.Index, st.Level, st.FailureTolerance)
	if why := st.NoLeaderMessage(); why != "" {
		fmt.Fprintln(out, output.Printable(why))
	}
	if st.UnderReplicated > 0 {
		fmt.Fprintf(out, "%d journals or files are under-replicated\n", st.UnderReplicated)
	}
	for _, n := range st.Nodes {
		if len(n.Missing) > 0 {
			missing := strings.Replace(strings.Join(n.Missing, ", "), wire.MissingAll, "all replicas (or has not reported them yet)", 1)
			fmt.Fprintf(out, "%s is missing %s\n", output.Printable(n.ID), output.Printable(missing))
		}
		if len(n.Cooldown) > 0 {
			fmt.Fprintf(out, "%s has targets in cooldown after failures: %s\n",
				output.Printable(n.ID), output.Printable(strings.Join(n.Cooldown, ", ")))
		}
	}
	fmt.Fprintln(out)
}

func nodeTable(st *wire.ClusterStatus) output.Table {
	t := output.NewTable("node", "addr", "role", "state", "tenants", "lease_left",
		"last_contact", "lag", "replica_lag", "fsync_p99", "version", "cooldown")
	for _, n := range st.Nodes {
		contact := "never"
		if n.LastContactMS >= 0 {
			contact = formatMillis(float64(n.LastContactMS))
		}
		t.Add(n.ID, n.Addr, nodeRole(n), nodeState(n, st.NoLeaderMessage() != ""),
			strconv.Itoa(n.Tenants), formatMillis(float64(n.LeaseLeftMS)), contact,
			strconv.FormatUint(n.Lag, 10), strconv.FormatInt(n.ReplicaLag, 10),
			formatMillis(n.FsyncP99MS), n.Version, strings.Join(n.Cooldown, " "))
	}
	return t
}

func formatMillis(ms float64) string { return strconv.FormatFloat(ms, 'f', -1, 64) + "ms" }

func nodeRole(n wire.NodeStatus) string {
	switch {
	case n.Leader:
		return "leader"
	case n.Voter:
		return "voter"
	}
	return "learner"
}

func nodeState(n wire.NodeStatus, noLeader bool) string {
	state := "dead"
	switch {
	case n.Alive:
		state = "alive"
	case n.Responding:
		state = "responding"
	case noLeader:
		state = "not responding"
	}
	if n.Draining {
		state += ", draining"
	}
	if n.DiskFull {
		state += ", disk full"
	}
	if len(n.StateDiffers) > 0 {
		state += ", state differs: " + strings.Join(n.StateDiffers, " ")
	}
	return state
}

func (a *app) transferLeadershipCommand() *cobra.Command {
	return &cobra.Command{
		Use: "transfer [NODE]", Short: "Transfer leadership to another node", Args: optionalArg("NODE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			done, err := api.TransferLeadership(cmd.Context(), strings.Join(args, ""))
			if err != nil {
				return err
			}
			t := output.NewTable("leader")
			t.Add(done.Leader)
			return a.print(t, done)
		},
	}
}

func (a *app) clusterRemoveCommand() *cobra.Command {
	var acceptLoss bool
	c := &cobra.Command{
		Use: "remove NODE", Short: "Permanently remove a node; at least two live voters must remain", Args: exactArgs("NODE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			return api.RemoveNode(cmd.Context(), args[0], acceptLoss)
		},
	}
	c.Flags().BoolVar(&acceptLoss, "accept-loss", false,
		"continue with the remaining journal replicas, losing records that only the lost nodes had")
	return c
}
