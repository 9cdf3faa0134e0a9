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
const pollInterval = 500 * time.Millisecond

func (a *app) clusterDrainCommand() *cobra.Command {
	var off, wait bool
	var timeout time.Duration
	c := &cobra.Command{
		Use: "drain NODE", Short: "Move a node's tenants to other nodes one by one, and place no new tenants on it",
		Args: exactArgs("NODE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if off && wait {
				return usageErrorf("--wait and --off cannot be used together")
			}
			if timeout <= 0 {
				return usageErrorf("--timeout: expected a positive duration")
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			n, err := api.DrainNode(cmd.Context(), args[0], wire.Drain{Off: off})
			if err != nil {
				return err
			}
			if wait {
				ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
				defer cancel()
				if n, err = a.waitUntilDrained(ctx, api, n); err != nil {
					return err
				}
			}
			st := wire.ClusterStatus{Nodes: []wire.NodeStatus{n}}
			t := nodeTable(&st)
			return a.print(t.Select("node", "state", "tenants"), n)
		},
	}
	c.Flags().BoolVar(&off, "off", false, "stop draining the node")
	c.Flags().BoolVar(&wait, "wait", false, "wait until the node has no tenants")
	durationVar(c.Flags(), &timeout, "timeout", 30*time.Minute, "maximum time to wait; draining continues afterwards")
	return c
}

// waitUntilDrained polls until the node has no tenants. It tolerates failed polls, which are expected
// while the leader's node is drained.
func (a *app) waitUntilDrained(ctx context.Context, api *client.Client, n wire.NodeStatus) (wire.NodeStatus, error) {
	total := n.Tenants
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	var lastErr error
	for {
		a.showProgress(total-n.Tenants, total, fmt.Sprintf("%d of %d tenants moved", total-n.Tenants, total))
		if n.Tenants == 0 {
			return n, nil
		}
		select {
		case <-ctx.Done():
			err := fmt.Errorf("wait for %s to drain: %d tenants remain: %w", n.ID, n.Tenants, ctx.Err())
			if lastErr != nil {
				err = fmt.Errorf("%w (%w)", err, lastErr)
			}
			return n, err
		case <-tick.C:
		}
		var st wire.ClusterStatus
		st, lastErr = api.ClusterStatus(ctx)
		if lastErr != nil {
			continue
		}
		now, ok := findNode(&st, n.ID)
		if !ok {
			return n, fmt.Errorf("node %s is no longer a member", n.ID)
		}
		if !now.Draining {
			return now, fmt.Errorf("the drain of %s was canceled; %d tenants remain", n.ID, now.Tenants)
		}
		n, total = now, max(total, now.Tenants)
	}
}

func findNode(st *wire.ClusterStatus, id string) (wire.NodeStatus, bool) {
	for _, n := range st.Nodes {
		if n.ID == id {
			return n, true
		}
	}
	return wire.NodeStatus{}, false
}
