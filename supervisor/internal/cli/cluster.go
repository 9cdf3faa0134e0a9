package cli

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) clusterCommand() *cobra.Command {
	return group("cluster", "Begin, extend, watch and repair a cluster",
		a.clusterInitCommand(), a.clusterTokenCommand(), a.clusterJoinCommand(), a.clusterStatusCommand(),
		a.clusterDrainCommand(), a.clusterTransferCommand(), a.clusterRemoveCommand(),
		a.snapshotCommand(), a.sharesCommand(), a.clusterRekeyCommand(), a.clusterRecoverCommand())
}

func (a *app) clusterTokenCommand() *cobra.Command {
	ttl := time.Hour
	c := &cobra.Command{
		Use: "token", Short: "Create a token with which one node may join, and print it, this once", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if ttl < time.Second || ttl > 7*24*time.Hour {
				return usagef("--expires-in: want 1s to 168h")
			}
			// Before the token is made: it could not be shown again.
			out, err := a.outputFormat(output.FormatTable, output.FormatTable, output.FormatJSON, output.FormatYAML)
			if err != nil {
				return err
			}
			var t wire.JoinToken
			r := client.Call{Method: http.MethodPost, Path: "/cluster/tokens", Body: wire.CreateJoinToken{ExpiresIn: int64(ttl / time.Second)}}
			if err := a.do(cmd.Context(), r, &t); err != nil {
				return err
			}
			if out == output.FormatTable { // the token alone, as $(bulkhead cluster token) wants it
				if a.streams.Progress {
					fmt.Fprintf(a.streams.Err, "For one node, until %s: bulkhead cluster join --config FILE --token TOKEN\n", t.ExpiresAt.Local().Format(time.DateTime))
				}
				return output.Write(a.streams.Out, []byte(t.Token+"\n"))
			}
			return a.print(output.Table{}, t)
		},
	}
	durationVar(c.Flags(), &ttl, "expires-in", ttl, "how long the token lives")
	return c
}

func (a *app) clusterStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show members, leader, failure tolerance, leases and where tenants are", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var st wire.ClusterStatus
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/cluster"}, &st); err != nil {
				return err
			}
			out, err := a.standardFormat()
			if err != nil {
				return err
			}
			t := statusTable(&st)
			if out == output.FormatTable {
				t = t.Select(t.Columns[:len(t.Columns)-1]...)
				a.clusterHead(&st)
			}
			if st.NoLeaderMessage() != "" {
				a.status = ExitFailure
			}
			if err := a.print(t, st); err != nil || out != output.FormatTable {
				return err
			}
			fmt.Fprintln(a.streams.Out)
			return a.listTenants(cmd.Context(), false)
		},
	}
}

// clusterHead prints what concerns the whole cluster, and what is wrong with its nodes.
func (a *app) clusterHead(st *wire.ClusterStatus) {
	out := a.streams.Out
	fmt.Fprintf(out, "cluster %s, leader %s, term %d, index %d, feature level %d, failure tolerance %d\n",
		output.Printable(st.ID), firstOf(output.Printable(st.Leader), "none"), st.Term, st.Index, st.Level, st.FailureTolerance)
	if why := st.NoLeaderMessage(); why != "" {
		fmt.Fprintln(out, output.Printable(why))
	}
	if st.UnderReplicated > 0 {
		fmt.Fprintf(out, "%d journals or other things lack good copies\n", st.UnderReplicated)
	}
	for _, n := range st.Nodes {
		if len(n.Missing) > 0 {
			fmt.Fprintf(out, "%s lacks %s\n", output.Printable(n.ID), output.Printable(strings.Replace(strings.Join(n.Missing, ", "), wire.MissingAll, "every copy, as far as anybody knows", 1)))
		}
		if len(n.Cooldown) > 0 {
			fmt.Fprintf(out, "%s tries last, because they failed: %s\n", output.Printable(n.ID), output.Printable(strings.Join(n.Cooldown, ", ")))
		}
	}
	fmt.Fprintln(out)
}

func statusTable(st *wire.ClusterStatus) output.Table {
	t := output.NewTable("node", "addr", "role", "state", "tenants", "lease_left", "last_contact", "lag", "replica_lag", "fsync_p99", "version", "resting")
	for _, n := range st.Nodes {
		contact := "never"
		if n.LastContactMS >= 0 {
			contact = milliseconds(float64(n.LastContactMS))
		}
		t.Add(n.ID, n.Addr, role(n), nodeState(n, st.NoLeaderMessage() != ""), strconv.Itoa(n.Tenants), milliseconds(float64(n.LeaseLeftMS)), contact,
			strconv.FormatUint(n.Lag, 10), strconv.FormatInt(n.ReplicaLag, 10), milliseconds(n.FsyncP99MS), n.Version, strings.Join(n.Cooldown, " "))
	}
	return t
}

func milliseconds(ms float64) string { return strconv.FormatFloat(ms, 'f', -1, 64) + "ms" }

func role(n wire.NodeStatus) string {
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
		state = "answers"
	case noLeader:
		state = "no answer"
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

func (a *app) clusterTransferCommand() *cobra.Command {
	return &cobra.Command{
		Use: "transfer [NODE]", Short: "Hand leadership to another node",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				return usagef("%s: want at most one NODE", cmd.CommandPath())
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			var done wire.Transferred
			r := client.Call{Method: http.MethodPost, Path: "/cluster/transfer", Body: wire.Transfer{To: strings.Join(args, "")}}
			if err := a.do(cmd.Context(), r, &done); err != nil {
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
		Use: "remove NODE", Short: "End a node's membership for ever; refused when fewer than two live voters would stay", Args: exactArgs("NODE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r := client.Call{Method: http.MethodDelete, Path: "/cluster/nodes/" + url.PathEscape(args[0])}
			if acceptLoss {
				r.Query = url.Values{"accept_loss": {"true"}}
			}
			return a.do(cmd.Context(), r, nil)
		},
	}
	c.Flags().BoolVar(&acceptLoss, "accept-loss", false, "go on with the copies of journals that are left; what only the lost nodes held is gone")
	return c
}
