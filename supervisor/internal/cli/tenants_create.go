package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// tenantCreation holds the flags of one run of tenant create.
type tenantCreation struct {
	*app
	name, project, serviceAccount string

	spec   manifest.Tenant
	limits manifest.Limits
	dryRun bool
}

// createdTenant is the JSON and YAML output of tenant create.
type createdTenant struct {
	Tenant         string `json:"tenant"`
	Project        string `json:"project"`
	Env            string `json:"env"`
	ServiceAccount string `json:"service_account"`
	wire.KeyCreated
	BaseURL string `json:"base_url"` // of the inference API, ending in /v1
}

func (a *app) tenantCreateCommand() *cobra.Command {
	t := &tenantCreation{app: a}
	c := &cobra.Command{
		Use: "create NAME --owner EMAIL", Short: "Create a tenant with a budget and print its first API key", Args: exactArgs("NAME"),
		SuggestFor: []string{"add", "new"},
		Long: "Create a tenant with a budget and print its first API key.\n\n" +
			"The tenant gets one project with the environments prod and test, one service account, and a key for prod. It can use all\n" +
			"providers and routes of the platform. The command fails if the tenant exists; change a tenant with bulkhead apply.",
		RunE: func(cmd *cobra.Command, args []string) error {
			t.name = args[0]
			return t.run(cmd)
		},
	}
	f := c.Flags()
	f.StringVar(&t.spec.Owner, "owner", "", "owner's email address (required)")
	f.Func("monthly-budget", "budget per calendar month in the billing currency, such as 500", budgetSetter(&t.limits.Monthly))
	f.Func("daily-budget", "budget per calendar day in the billing currency, such as 25.50", budgetSetter(&t.limits.Daily))
	f.Func("requests-per-minute", "rate limit in requests per minute", countSetter(&t.limits.RequestsPerMinute))
	f.Func("tokens-per-minute", "rate limit in tokens per minute", countSetter(&t.limits.TokensPerMinute))
	f.StringVar(&t.spec.CostCenter, "cost-center", "", "cost center that pays for the tenant's usage (default: NAME)")
	f.StringVar(&t.spec.DisplayName, "display-name", "", "human-readable name")
	f.StringVar(&t.spec.TimeZone, "time-zone", "", "IANA time zone in which days and months begin (default: UTC)")
	f.StringVar(&t.spec.Tier, "tier", "", "standard or dedicated (default: standard)")
	f.StringVar(&t.project, "project", "main", "name of the first project")
	f.StringVar(&t.serviceAccount, "service-account", "app", "name of the first service account")
	f.BoolVar(&t.dryRun, "dry-run", false, dryRunFlagHelp)
	return c
}

// budgetSetter returns the function behind a flag that sets the budget of a day or month.
func budgetSetter(window **manifest.Window) func(string) error {
	return func(text string) error {
		amount, err := bulkhead.ParseMoney(text)
		if err != nil || amount < 0 {
			return errors.New("expected an amount without a currency, such as 500 or 25.50")
		}
		*window = &manifest.Window{Cost: &amount}
		return nil
	}
}

// countSetter returns the function behind a flag that sets an optional limit.
func countSetter(limit **int64) func(string) error {
	return func(text string) error {
		count, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return errors.New("expected a whole number")
		}
		*limit = &count
		return nil
	}
}

func (t *tenantCreation) run(cmd *cobra.Command) error {
	ctx := cmd.Context()
	if err := requireFlags(cmd, "owner"); err != nil {
		return err
	}
	if _, err := t.standardOutputFormat(); err != nil {
		return err
	}

	// The other objects would repeat the tenant's problems, so it is checked first.
	objects := t.buildObjects()
	if err := cmp.Or(checkGeneratedObjects(cmd, objects[:1]), checkGeneratedObjects(cmd, objects)); err != nil {
		return err
	}
	if t.printsManifestsOnly(t.dryRun) {
		return t.printManifests(objects)
	}

	api, err := t.newClient()
	if err != nil {
		return err
	}
	result, err := applyIfAccepted(ctx, api, objects, t.dryRun, func(plan wire.Applied) error {
		if slices.Contains(plan.Created, objects[0].Ref) {
			return nil
		}
		return fmt.Errorf("tenant %s already exists; nothing was changed\n"+
			"  to create another key: bulkhead key create --tenant %[1]s\n"+
			"  to change the tenant: edit the output of bulkhead get tenant %[1]s -o yaml and pass it to bulkhead apply", t.name)
	})
	if err != nil {
		return err
	}
	if t.dryRun {
		return t.printApplyResult(result)
	}
	t.printWarnings(result.Warnings)
	return t.createAndPrintFirstKey(ctx, api)
}

// buildObjects returns the tenant, its project and its service account, in that order. The cost center and the service,
// which production requests must have, default to the names of the tenant and of the service account.
func (t *tenantCreation) buildObjects() []manifest.Object {
	t.spec.CostCenter = cmp.Or(t.spec.CostCenter, t.name)
	if t.limits != (manifest.Limits{}) {
		t.spec.Limits = &t.limits
	}
	tenant := bulkhead.TenantID(t.name)
	environments := map[string]manifest.Environment{string(manifest.ClassProd): {}, string(manifest.ClassTest): {}}
	return []manifest.Object{
		{
			Ref:  manifest.Ref{Kind: manifest.KindTenant, Name: t.name},
			Spec: &t.spec,
		},
		{
			Ref:  manifest.Ref{Kind: manifest.KindProject, Tenant: tenant, Name: t.project},
			Spec: &manifest.Project{Environments: environments},
		},
		{
			Ref:  manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: tenant, Project: t.project, Name: t.serviceAccount},
			Spec: &manifest.ServiceAccount{Owner: t.spec.Owner},
		},
	}
}

func (t *tenantCreation) createAndPrintFirstKey(ctx context.Context, api *client.Client) error {
	created := createdTenant{Tenant: t.name, Project: t.project, Env: string(manifest.ClassProd), ServiceAccount: t.serviceAccount}
	var err error
	created.KeyCreated, err = api.CreateKey(ctx, wire.CreateKey{
		Tenant: bulkhead.TenantID(t.name), Project: created.Project, Env: created.Env, ServiceAccount: created.ServiceAccount,
	})
	if err != nil {
		return fmt.Errorf("tenant %s was created, but its key was not: %w\n  to try again: bulkhead key create --tenant %[1]s", t.name, err)
	}
	created.BaseURL = t.inferenceBaseURL(ctx, api)

	if !t.isTableOutput() {
		table := output.NewTable("tenant", "project", "env", "service_account", "id", "key", "base_url")
		table.Add(created.Tenant, created.Project, created.Env, created.ServiceAccount, string(created.ID), created.Key, created.BaseURL)
		return t.print(table, created)
	}

	var text strings.Builder
	fmt.Fprintf(&text, "Created tenant %s with project %s, environments prod and test, and service account %s.\n",
		t.name, t.project, t.serviceAccount)
	fmt.Fprintf(&text, "%s\n\n", t.describeBudgets())
	fmt.Fprintf(&text, "API key %s for prod. It is shown only once:\n\n", created.ID)
	fmt.Fprintf(&text, "  export OPENAI_BASE_URL=%s\n  export OPENAI_API_KEY=%s\n\n", created.BaseURL, created.Key)
	available, _ := api.ListAvailableModels(ctx, t.name) // A failure must not keep the key from being shown.
	if model := exampleModel(available.Models); model != "" {
		request := output.ChatCurl("$OPENAI_BASE_URL", "$OPENAI_API_KEY", model) + t.curlTrustFlag(created.BaseURL)
		fmt.Fprintf(&text, "Try it:\n\n  %s\n", request)
	} else {
		fmt.Fprintf(&text, "No model is available yet. Add a provider: %s\n", addProviderHint)
	}
	return t.printf("%s", printableLines(text.String()))
}

func (t *tenantCreation) describeBudgets() string {
	var budgets []string
	if t.limits.Monthly != nil {
		budgets = append(budgets, t.limits.Monthly.Cost.String()+" per month")
	}
	if t.limits.Daily != nil {
		budgets = append(budgets, t.limits.Daily.Cost.String()+" per day")
	}
	if len(budgets) == 0 {
		return "Budget: none"
	}
	return "Budget: " + joinWords(budgets, "and")
}
