package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) gpuModelsCommand() *cobra.Command {
	var tenant, log string
	c := &cobra.Command{
		Use: "models --tenant TENANT", Short: "Show the state of a tenant's hosted models, or the output of a model server", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "tenant"); err != nil {
				return err
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			if log != "" {
				return a.printModelServerOutput(cmd.Context(), api, tenant, log)
			}
			list, err := api.ListModels(cmd.Context(), tenant)
			if err != nil {
				return err
			}
			t := output.NewTable("model", "state", "since", "requests", "waiting", "node", "reason")
			for _, m := range list.Models {
				t.Add(m.Model, m.State, m.Since.UTC().Format(time.RFC3339), strconv.Itoa(m.Requests),
					strconv.Itoa(m.Waiting), m.Node, m.Reason)
			}
			return a.print(t, list)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "tenant name (required)")
	c.Flags().StringVar(&log, "log", "", "print the last 64 KiB of output from this model's servers")
	return c
}

func (a *app) printModelServerOutput(ctx context.Context, api *client.Client, tenant, model string) error {
	result, err := api.ModelOutput(ctx, tenant, model)
	if err != nil {
		return err
	}
	if result.Output == "" {
		return fmt.Errorf("tenant %s has no model %s, or the model has produced no output since its node started", tenant, model)
	}
	return a.printf("%s", printableLines(result.Output))
}
