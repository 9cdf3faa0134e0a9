package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/launchcheck"
	"github.com/spf13/cobra"
)

// launchCheckOptions holds the flags of doctor --launch.
type launchCheckOptions struct {
	enabled          bool
	teams            []string
	gatewayURL       string
	model            string
	skipConfirmation bool
}

func (o *launchCheckOptions) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.BoolVar(&o.enabled, "launch", false, "check with real requests that projects are ready for production")
	f.StringArrayVar(&o.teams, "team", nil, "with --launch, the project to check, as TENANT/PROJECT; may be repeated")
	f.StringVar(&o.gatewayURL, "url", "", "with --launch, the address of the inference API (default: $BULKHEAD_URL)")
	f.StringVar(&o.model, "model", "", "with --launch, the model to use (default: a model that the environments allow)")
	f.BoolVar(&o.skipConfirmation, "yes", false, "with --launch, do not ask for confirmation")
}

// runLaunchCheck tests whether the selected projects are ready for production, and prints the findings. A failed
// check sets the exit status instead of returning an error.
func (a *app) runLaunchCheck(cmd *cobra.Command, o launchCheckOptions) error {
	ctx := cmd.Context()
	if err := requireFlags(cmd, "team"); err != nil {
		return err
	}
	teams, err := launchcheck.ParseTeams(o.teams)
	if err != nil {
		return usageErrorf("--team: %w", err)
	}
	if _, err := a.standardOutputFormat(); err != nil {
		return err
	}
	a.auditReason = cmp.Or(a.auditReason, "launch check")
	checker, err := a.newLaunchChecker(ctx, o.gatewayURL, o.model)
	if err != nil {
		return err
	}

	fmt.Fprint(a.streams.Err, checker.Describe(teams))
	if err := a.confirm(ctx, o.skipConfirmation); err != nil {
		return err
	}
	findings, err := checker.CheckTeams(ctx, teams)
	a.setStatusLine("")
	if err != nil {
		return err
	}
	return errors.Join(a.printFindings(findings), ctx.Err())
}

// newLaunchChecker returns a checker of production readiness that sends its requests for model to the inference API
// at url.
func (a *app) newLaunchChecker(ctx context.Context, url, model string) (*launchcheck.Checker, error) {
	gateway, err := a.newInferenceClient(url)
	if err != nil {
		return nil, err
	}
	api, err := a.newClient()
	if err != nil {
		return nil, err
	}
	return launchcheck.New(ctx, launchcheck.Config{Admin: api, Gateway: gateway, Model: model, Progress: a.showProgress})
}

// printFindings prints findings and sets the exit status if any check has failed.
func (a *app) printFindings(findings []launchcheck.Finding) error {
	t := output.NewTable("project", "env", "check", "result", "detail")
	for _, f := range findings {
		t.Add(f.Team, f.Env, f.Check, string(f.Result), f.Detail)
		if f.Result == launchcheck.Failed {
			a.exitStatus = ExitFailure
		}
	}
	return a.print(t, findings)
}
