package cli

import (
	"context"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// healthPollInterval is the pause between the probes of health --wait.
const healthPollInterval = 200 * time.Millisecond

func (a *app) healthCommand() *cobra.Command {
	var wait time.Duration
	c := &cobra.Command{
		Use: "health", Short: "Check whether nodes are ready to serve requests", Args: noArgs,
		Long: "Check whether the node at each admin address is ready to serve requests. The command needs no token and exits with 1\n" +
			"unless all nodes are ready, so it can be the health check of a container.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			addrs, err := a.adminAddrs()
			if err != nil {
				return err
			}
			api, err := a.newClientWithToken(addrs, "")
			if err != nil {
				return err
			}

			deadline := time.Now().Add(wait)
			t := output.NewTable("addr", "status", "detail")
			for _, addr := range addrs {
				if err := waitUntilReady(cmd.Context(), api, addr, deadline); err != nil {
					t.Add(addr, "not ready", err.Error())
					a.exitStatus = ExitFailure
				} else {
					t.Add(addr, "ready", "")
				}
			}
			return a.print(t, t.Records())
		},
	}
	durationVar(c.Flags(), &wait, "wait", 0, "how long to wait for the nodes to become ready")
	return c
}

// waitUntilReady probes a node at least once, and until it is ready or the deadline has passed. It
// returns the result of the last probe.
func waitUntilReady(ctx context.Context, api *client.Client, addr string, deadline time.Time) error {
	for {
		err := api.CheckReady(ctx, addr)
		if err == nil || !time.Now().Before(deadline) {
			return err
		}
		select {
		case <-time.After(healthPollInterval):
		case <-ctx.Done():
			return err
		}
	}
}
