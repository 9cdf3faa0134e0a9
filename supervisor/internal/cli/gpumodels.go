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

func (a *app) gpuModelsCommand() *cobra.Command {
	var tenant, log string
	c := &cobra.Command{
		Use: "models --tenant TENANT", Short: "Say how the servers of a tenant's hosted models are, or what one has printed", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := required(cmd, "tenant"); err != nil {
				return err
			}
			call := client.Call{Method: http.MethodGet, Path: "/models", Query: query("tenant", tenant)}
			if log != "" {
				call.Path += "/" + url.PathEscape(log) + "/output"
			}
			var list wire.HostedModels
			if err := a.do(cmd.Context(), call, &list); err != nil {
				return err
			}
			if log != "" && list.Output == "" {
				return fmt.Errorf("tenant %s has no model %s, or it has printed nothing since its node started", tenant, log)
			}
			if log != "" {
				var text strings.Builder
				for line := range strings.Lines(list.Output) {
					text.WriteString(output.Printable(strings.TrimSuffix(line, "\n")) + "\n")
				}
				return output.Write(a.streams.Out, []byte(text.String()))
			}
			t := output.NewTable("model", "state", "since", "requests", "waiting", "node", "reason")
			for _, m := range list.Models {
				t.Add(m.Model, m.State, m.Since.UTC().Format(time.RFC3339), strconv.Itoa(m.Requests), strconv.Itoa(m.Waiting), m.Node, m.Reason)
			}
			return a.print(t, list)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "whose (required)")
	c.Flags().StringVar(&log, "log", "", "print the last 64 KiB that the servers of this model have printed")
	return c
}
