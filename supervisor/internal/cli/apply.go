package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/teams"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/spf13/cobra"
)

// errInvalidManifest marks an invalid manifest. The command line itself was valid, so the exit status is
// ExitFailure.
var errInvalidManifest = errors.New("nothing was applied")

func (a *app) applyCommand() *cobra.Command {
	var files []string
	var body wire.Apply
	var flags planFlags
	c := &cobra.Command{
		Use: "apply -f FILE", Short: "Apply manifests atomically", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "file"); err != nil {
				return err
			}
			return a.apply(cmd.Context(), files, body, flags)
		},
	}
	c.Flags().StringArrayVarP(&files, "file", "f", nil,
		"YAML manifest, - for standard input, or a .csv table of tenants; may be repeated (required)")
	c.Flags().BoolVar(&body.Prune, "prune", false, "delete objects that are in none of the files, except plugins")
	flags.add(c)
	return c
}

func (a *app) apply(ctx context.Context, files []string, body wire.Apply, flags planFlags) error {
	docs, err := a.readManifests(ctx, files)
	if err != nil {
		return err
	}
	api, err := a.newClient()
	if err != nil {
		return err
	}
	if err := a.sealCredentials(ctx, api, docs); err != nil {
		return err
	}
	for _, d := range docs {
		body.Objects = append(body.Objects, d.Object)
	}
	result, err := a.applyWithConfirmation(ctx, api, body, flags)
	if err != nil {
		return withSourceLocations(err, docs)
	}
	return a.printApplyResult(result)
}

// planFlags holds the flags of a command whose change can be previewed and may need confirmation.
type planFlags struct{ dryRun, yes bool }

func (f *planFlags) add(c *cobra.Command) {
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "print the plan without applying it")
	c.Flags().BoolVar(&f.yes, "yes", false, "do not ask for confirmation of a destructive change, such as removing a price that is in use")
}

// applyWithConfirmation sends an apply request; see sendWithConfirmation.
func (a *app) applyWithConfirmation(ctx context.Context, api *client.Client, body wire.Apply, flags planFlags) (wire.Applied, error) {
	return a.sendWithConfirmation(ctx, flags, func(options wire.PlanOptions) (wire.Applied, error) {
		body.DryRun = options.DryRun
		body.DryRunIfDestructive = options.DryRunIfDestructive
		body.PlanDigest = options.PlanDigest
		return api.Apply(ctx, body)
	})
}

// sendWithConfirmation calls send to make a change. If the change is destructive, the node returns only its plan. The user is
// then asked, and send is called again for exactly the plan that the user confirmed.
func (a *app) sendWithConfirmation(
	ctx context.Context, flags planFlags, send func(wire.PlanOptions) (wire.Applied, error),
) (wire.Applied, error) {
	result, err := send(wire.PlanOptions{DryRun: flags.dryRun, DryRunIfDestructive: !flags.yes})
	needsConfirmation := err == nil && result.DryRun && !flags.dryRun
	if !needsConfirmation {
		return result, err
	}

	fmt.Fprint(a.streams.Err, formatPlannedChanges(result))
	if err := a.confirm(ctx, false); err != nil {
		return result, err
	}
	return send(wire.PlanOptions{PlanDigest: result.PlanDigest})
}

// readManifests reads all files and reports their errors together. An object may be defined only once.
func (a *app) readManifests(ctx context.Context, files []string) ([]documents.Document, error) {
	var all []documents.Document
	var errs documents.Errors
	seen := map[manifest.Ref]bool{}
	for _, name := range files {
		docs, err := a.readManifest(ctx, name)
		if es, ok := documents.AsErrors(err); ok {
			errs = append(errs, es...)
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, d := range docs {
			if seen[d.Ref] {
				errs = append(errs, d.At("metadata.name", d.Ref.String()+" is already defined in another file"))
			}
			seen[d.Ref] = true
		}
		all = append(all, docs...)
	}
	if errs != nil {
		return nil, fmt.Errorf("%w: %w", errInvalidManifest, errs)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%w: no document in %s", errInvalidManifest, strings.Join(files, ", "))
	}
	return all, nil
}

func (a *app) readManifest(ctx context.Context, name string) ([]documents.Document, error) {
	if name == "-" {
		return documents.Read("standard input", a.streams.In)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("open manifest: %w", err)
	}
	defer f.Close()
	if !strings.EqualFold(filepath.Ext(name), ".csv") {
		return documents.Read(name, f)
	}

	// A row of the teams CSV changes only the fields that have a column, so it is merged with the stored
	// objects.
	api, err := a.newClient()
	if err != nil {
		return nil, err
	}
	list, err := api.ListObjects(ctx, wire.ObjectsQuery{})
	if err != nil {
		return nil, err
	}
	return teams.Read(name, f, list.Objects)
}

// sealCredentials reads each credential that the documents refer to and encrypts it with the cluster's
// public key, so that the plain secret never leaves this process.
func (a *app) sealCredentials(ctx context.Context, api *client.Client, docs []documents.Document) error {
	var key wire.SealingKey
	for _, d := range docs {
		s, ok := d.Spec.(manifest.CredentialHolder)
		if !ok || s.Secret() == nil {
			continue
		}
		secret, err := a.readSecret(s)
		if err != nil {
			return fmt.Errorf("%w: %w", errInvalidManifest, documents.Errors{d.At("spec.credential", err.Error())})
		}
		if key.PublicKey == nil {
			key, err = api.SealingKey(ctx)
			if err != nil {
				return err
			}
		}
		sealed, err := seal.Seal(key.PublicKey, seal.CredentialContext(d.Tenant, d.SecretName()), secret)
		if err != nil {
			return fmt.Errorf("seal credential of %s: %w", d.Ref, err)
		}
		s.Secret().Sealed = sealed
	}
	return nil
}

// readSecret reads the credential of holder from its file or environment variable, and validates it.
func (a *app) readSecret(holder manifest.CredentialHolder) ([]byte, error) {
	c := holder.Secret()
	source, text := "environment variable "+c.Env, a.streams.Getenv(c.Env)
	if c.File != "" {
		f, err := os.Open(c.File)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		raw, err := io.ReadAll(io.LimitReader(f, manifest.MaxSecretBytes+2))
		if err != nil {
			return nil, err
		}
		source, text = "file "+c.File, strings.TrimRight(string(raw), "\r\n")
	}
	if err := manifest.CheckSecret(holder, text); err != nil {
		return nil, fmt.Errorf("%s %w", source, err)
	}
	return []byte(text), nil
}

// withSourceLocations converts the server's validation errors, which name objects and fields, to errors
// with file names and line numbers. It returns any other error unchanged.
func withSourceLocations(err error, docs []documents.Document) error {
	var p *client.Problem
	if !errors.As(err, &p) || p.Status != http.StatusUnprocessableEntity {
		return err
	}
	var found documents.Errors
	for _, e := range p.Errors {
		for _, d := range docs {
			if field, ok := strings.CutPrefix(e.Location, d.Ref.String()+": "); ok {
				found = append(found, d.At(field, output.Printable(e.Message)))
			}
		}
	}
	if len(found) < len(p.Errors) || len(found) == 0 {
		return err // Some errors are not about the files, so keep the server's message.
	}
	return fmt.Errorf("%w: %w", errInvalidManifest, found)
}

func (a *app) printApplyResult(result wire.Applied) error {
	out, err := a.standardOutputFormat()
	if err != nil {
		return err
	}
	a.printWarnings(result.Warnings)
	t := output.NewTable("action", "kind", "tenant", "project", "name")
	for _, part := range []struct {
		action string
		refs   []manifest.Ref
	}{{"created", result.Created}, {"updated", result.Updated}, {"pruned", result.Pruned}, {"unchanged", result.Unchanged}} {
		for _, r := range part.refs {
			t.Add(part.action, string(r.Kind), string(r.Tenant), r.Project, r.Name)
		}
	}
	if out != output.FormatTable {
		return a.print(t, result)
	}
	return output.Write(a.streams.Out, []byte(formatPlannedChanges(result)))
}

// formatPlannedChanges describes a plan for a human reader: the changes, their side effects, and a summary.
func formatPlannedChanges(result wire.Applied) string {
	var b strings.Builder
	b.WriteString(printableLines(result.Plan.String()))
	for _, effect := range result.Effects {
		b.WriteString("! " + output.Printable(effect) + "\n")
	}
	fmt.Fprintf(&b, "%d created, %d updated, %d pruned, %d unchanged", len(result.Created),
		len(result.Updated), len(result.Pruned), len(result.Unchanged))
	if result.DryRun {
		b.WriteString(" (dry run: nothing was applied)")
	}
	return b.String() + "\n"
}
