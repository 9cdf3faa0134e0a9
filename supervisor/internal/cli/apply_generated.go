package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// dryRunFlagHelp describes --dry-run for the commands that generate manifests from their flags.
const dryRunFlagHelp = "print the plan without applying it; with -o yaml, print the manifests without contacting the node"

// checkGeneratedObjects validates objects that were built from the flags of cmd. Its usage error lists every problem
// under the name of the flag that caused it.
func checkGeneratedObjects(cmd *cobra.Command, objects []manifest.Object) error {
	problems := providers.Check(objects)
	for _, o := range objects {
		problems = append(problems, o.Check()...)
	}

	var lines []string
	for _, problem := range problems {
		source := problem.Ref.String() + ": " + problem.Field
		field, _, _ := strings.Cut(strings.TrimPrefix(problem.Field, "spec."), "[")
		if flag := strings.ReplaceAll(field, "_", "-"); cmd.Flags().Lookup(flag) != nil {
			source = "--" + flag
		}
		if line := source + ": " + problem.Reason; !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	if len(lines) > 0 {
		return usageErrorf("%s", strings.Join(lines, "\n  "))
	}
	return nil
}

// printsManifestsOnly reports whether the command was asked for its manifests instead of applying them.
func (a *app) printsManifestsOnly(dryRun bool) bool {
	return dryRun && a.outputFlag == output.FormatYAML
}

func (a *app) printManifests(objects []manifest.Object) error {
	return documents.Write(a.streams.Out, objects)
}

// applyIfAccepted asks the node for the plan of objects and passes it to accept. Unless accept returns an error or
// dryRun is set, it then applies exactly that plan, so an object that another user writes meanwhile is not overwritten.
func applyIfAccepted(
	ctx context.Context, api *client.Client, objects []manifest.Object, dryRun bool, accept func(wire.Applied) error,
) (wire.Applied, error) {
	plan, err := api.Apply(ctx, wire.Apply{Objects: objects, DryRun: true})
	if err != nil {
		return plan, err
	}
	if err := accept(plan); err != nil || dryRun {
		return plan, err
	}
	return api.Apply(ctx, wire.Apply{Objects: objects, PlanDigest: plan.PlanDigest})
}

// printWarnings prints the node's warnings about applied manifests to standard error.
func (a *app) printWarnings(warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(a.streams.Err, "bulkhead: warning: "+output.Printable(warning))
	}
}

// inferenceBaseURL returns the base URL that clients of the inference API use, ending in /v1. BULKHEAD_URL takes
// precedence, because a node does not know the load balancer in front of it, unless --addr selects another node. If the
// URL cannot be determined, the result refers to that variable.
func (a *app) inferenceBaseURL(ctx context.Context, api *client.Client) string {
	if a.addr == "" {
		if gateway, err := a.newInferenceClient(""); err == nil {
			return gateway.URL + "/v1"
		}
	}

	status, statusErr := api.Status(ctx, false)
	host, port, addrErr := net.SplitHostPort(status.InferenceAddr)
	admin, urlErr := url.Parse(api.LastAddr())
	if errors.Join(statusErr, addrErr, urlErr) != nil {
		return "$BULKHEAD_URL/v1"
	}

	// Both ports have the same certificate, which is known to be valid for the admin address.
	if host == "" || net.ParseIP(host).IsUnspecified() || admin.Scheme == "https" {
		host = admin.Hostname()
	}
	return admin.Scheme + "://" + net.JoinHostPort(host, port) + "/v1"
}
