package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/spf13/cobra"
)

// pollInterval is the time between status requests while a command waits for the cluster.
const drainPoll = 500 * time.Millisecond

func (a *app) clusterDrainCommand() *cobra.Command {
	var off, wait bool
	var patience time.Duration
	c := &cobra.Command{
		Use: "drain NODE", Short: "Move a node's tenants to other nodes one by one, and place no new tenants on it", Args: exactArgs("NODE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if off && wait {
				return usagef("drain: --wait and --off cannot be used together")
			}
			if patience <= 0 {
				return usagef("--timeout: expected a positive duration")
			}
			cl, err := a.client()
			if err != nil {
				return err
			}
			n, err := cl.DrainNode(cmd.Context(), args[0], wire.Drain{Off: off})
			if err != nil {
				return err
			}
			if wait {
				ctx, cancel := context.WithTimeout(cmd.Context(), patience)
				defer cancel()
				if n, err = a.awaitEmpty(ctx, cl, n); err != nil {
					return err
				}
			}
			st := wire.ClusterStatus{Nodes: []wire.NodeStatus{n}}
			t := statusTable(&st)
			return a.print(t.Select("node", "state", "tenants"), n)
		},
	}
	c.Flags().BoolVar(&off, "off", false, "stop draining and accept tenants again")
	c.Flags().BoolVar(&wait, "wait", false, "wait until the node has no tenants")
	durationVar(c.Flags(), &patience, "timeout", 30*time.Minute, "maximum time to wait; draining continues afterwards")
	return c
}

// waitUntilDrained polls until the node has no tenants. It tolerates failed polls, which are expected
// while the leader's node is drained.
func (a *app) awaitEmpty(ctx context.Context, cl *client.Client, n wire.NodeStatus) (wire.NodeStatus, error) {
	most := n.Tenants
	tick := time.NewTicker(drainPoll)
	defer tick.Stop()
	var last error
	for {
		a.step(most-n.Tenants, most, fmt.Sprintf("%d of %d tenants moved", most-n.Tenants, most))
		if n.Tenants == 0 {
			return n, nil
		}
		select {
		case <-ctx.Done():
			err := fmt.Errorf("wait for %s to drain: %d tenants remain: %w", n.ID, n.Tenants, ctx.Err())
			if last != nil {
				err = fmt.Errorf("%w (%w)", err, last)
			}
			return n, err
		case <-tick.C:
		}
		var st wire.ClusterStatus
		st, last = cl.ClusterStatus(ctx)
		if last != nil {
			continue
		}
		now, ok := find(&st, n.ID)
		if !ok {
			return n, fmt.Errorf("node %s is no longer a member", n.ID)
		}
		if !now.Draining {
			return now, fmt.Errorf("the drain of %s was canceled; %d tenants remain", n.ID, now.Tenants)
		}
		n, most = now, max(most, now.Tenants)
	}
}

func find(st *wire.ClusterStatus, id string) (wire.NodeStatus, bool) {
	for _, n := range st.Nodes {
		if n.ID == id {
			return n, true
		}
	}
	return wire.NodeStatus{}, false
}
