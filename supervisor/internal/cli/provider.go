package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/launchcheck"
	"github.com/spf13/cobra"
)

func (a *app) providerCommand() *cobra.Command {
	presets := &cobra.Command{
		Use: "presets [NAME]", Short: "List the built-in provider presets, or show one in detail", Args: optionalArg("NAME"),
		RunE: func(_ *cobra.Command, args []string) error {
			t := output.NewTable("name", "title", "adapter", "base_url", "key_env", "models", "catalog_date", "note")
			all := providers.Presets()
			if len(args) > 0 {
				all = slices.DeleteFunc(all, func(p providers.Preset) bool { return p.Name != args[0] })
				if a.outputFlag == "" {
					a.outputFlag = output.FormatYAML
				}
			}
			if len(all) == 0 {
				return fmt.Errorf("preset %q was not found; see bulkhead provider presets", args[0])
			}
			for _, p := range all {
				t.Add(p.Name, p.Title, p.Adapter, p.BaseURL, p.KeyEnv, strconv.Itoa(len(p.Models)), p.CatalogDate, p.Note)
			}
			return a.print(t, all)
		},
	}
	var tenant, model, url string
	test := &cobra.Command{
		Use: "test NAME", Short: "Send small test requests to a provider through a tenant's worker", Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFlags(cmd, "tenant"); err != nil {
				return err
			}
			a.auditReason = cmp.Or(a.auditReason, "provider test")
			checker, err := a.newLaunchChecker(cmd.Context(), url, model)
			if err != nil {
				return err
			}
			findings, err := checker.CheckProvider(cmd.Context(), bulkhead.TenantID(tenant), args[0])
			a.setStatusLine("")
			if errors.Is(err, launchcheck.ErrNoModel) {
				return usageErrorf("%w; choose one with --model", err)
			}
			if err != nil {
				return err
			}
			return a.printFindings(findings)
		},
	}
	test.Flags().StringVar(&tenant, "tenant", "", "tenant that uses the provider and pays for the test (required)")
	test.Flags().StringVar(&model, "model", "", "upstream model to test (default: a model from the provider or its routes)")
	test.Flags().StringVar(&url, "url", "", "address of the inference API (default: $BULKHEAD_URL)")
	return newCommandGroup("provider", "Add, list and test providers", a.providerAddCommand(), presets, test)
}
