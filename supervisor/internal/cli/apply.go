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

// maxCredential bounds a provider credential in bytes.
const maxCredential = 48 << 10

// errManifest marks refused desired state: the command line was right, so the
// exit status is Failed.
var errManifest = errors.New("nothing was applied")

func (a *app) applyCommand() *cobra.Command {
	var files []string
	var body wire.Apply
	var yes bool
	c := &cobra.Command{
		Use: "apply -f FILE", Short: "Put desired state in force, all of it or nothing", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(files) == 0 {
				return usagef("%s: -f is missing", cmd.CommandPath())
			}
			return a.apply(cmd.Context(), files, body, yes)
		},
	}
	c.Flags().StringArrayVarP(&files, "file", "f", nil, "file of YAML documents, - for standard input, or a table of teams (.csv); may be repeated")
	c.Flags().BoolVar(&body.Prune, "prune", false, "delete what is in force and in none of the files, except plugins")
	c.Flags().BoolVar(&body.DryRun, "dry-run", false, "only print the plan")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask before objects are deleted or keys end")
	return c
}

func (a *app) apply(ctx context.Context, files []string, body wire.Apply, yes bool) error {
	docs, err := a.readManifests(ctx, files)
	if err != nil {
		return err
	}
	cl, err := a.client()
	if err != nil {
		return err
	}
	if err := a.sealCredentials(ctx, cl, docs); err != nil {
		return err
	}
	for _, d := range docs {
		body.Objects = append(body.Objects, d.Object)
	}
	body.DryRunIfDestructive = !yes
	var done wire.Applied
	if err := cl.Do(ctx, client.Call{Method: http.MethodPost, Path: "/apply", Body: body}, &done); err != nil {
		return locate(err, docs)
	}
	if done.DryRun && !body.DryRun { // it destroys: the plan came back instead
		body.DryRunIfDestructive = false
		fmt.Fprint(a.streams.Err, planText(done))
		if err := a.confirm(ctx, false); err != nil {
			return err
		}
		done = wire.Applied{}
		if err := cl.Do(ctx, client.Call{Method: http.MethodPost, Path: "/apply", Body: body}, &done); err != nil {
			return locate(err, docs)
		}
	}
	return a.printApplied(done)
}

// readManifests reads all files before anything is sent. An object may stand in
// one of them only.
func (a *app) readManifests(ctx context.Context, files []string) ([]documents.Document, error) {
	var all []documents.Document
	var wrong documents.Errors
	seen := map[manifest.Ref]bool{}
	for _, name := range files {
		docs, err := a.readManifest(ctx, name)
		if es, ok := documents.AsErrors(err); ok {
			wrong = append(wrong, es...)
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, d := range docs {
			if seen[d.Ref] {
				wrong = append(wrong, d.At("metadata.name", d.Ref.String()+" stands already in another file"))
			}
			seen[d.Ref] = true
		}
		all = append(all, docs...)
	}
	if wrong != nil {
		return nil, fmt.Errorf("%w: %w", errManifest, wrong)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%w: no document in %s", errManifest, strings.Join(files, ", "))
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
	var list wire.Objects // of teams that exist, a row changes what it says
	if err := a.do(ctx, client.Call{Method: http.MethodGet, Path: "/objects"}, &list); err != nil {
		return nil, err
	}
	return teams.Read(name, f, list.Objects)
}

// sealCredentials replaces every named credential by its sealed form. The secret
// is in this process only.
func (a *app) sealCredentials(ctx context.Context, cl *client.Client, docs []documents.Document) error {
	var key wire.SealingKey
	for _, d := range docs {
		s, ok := d.Spec.(manifest.CredentialHolder)
		if !ok || s.Secret() == nil {
			continue
		}
		secret, err := a.secret(s.Secret())
		if w, ok := d.Spec.(*manifest.AlertRule); ok && err == nil && w.Format == manifest.FormatWebhook {
			_, err = manifest.SigningKey(string(secret))
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errManifest, documents.Errors{d.At("spec.credential", err.Error())})
		}
		if key.PublicKey == nil {
			if err := cl.Do(ctx, client.Call{Method: http.MethodGet, Path: "/sealing-key"}, &key); err != nil {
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

func (a *app) secret(c *manifest.Credential) ([]byte, error) {
	source, text := "environment variable "+c.Env, a.streams.Getenv(c.Env)
	if c.File != "" {
		f, err := os.Open(c.File)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		raw, err := io.ReadAll(io.LimitReader(f, maxCredential+2))
		if err != nil {
			return nil, err
		}
		source, text = "file "+c.File, strings.TrimRight(string(raw), "\r\n")
	}
	switch {
	case text == "":
		return nil, fmt.Errorf("%s is empty or not set", source)
	case len(text) > maxCredential:
		return nil, fmt.Errorf("%s holds more than %d bytes", source, maxCredential)
	case strings.ContainsRune(text, 0):
		return nil, fmt.Errorf("%s is no text", source)
	}
	return []byte(text), nil
}

// locate turns the server's problems, which name objects and fields, into lines
// of the files they came from.
func locate(err error, docs []documents.Document) error {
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
		return err // something is wrong outside of the files: say it all in the server's words
	}
	return fmt.Errorf("%w: %w", errManifest, found)
}

func (a *app) printApplied(done wire.Applied) error {
	out, err := a.standardFormat()
	if err != nil {
		return err
	}
	for _, w := range done.Warnings {
		fmt.Fprintln(a.streams.Err, "bulkhead: warning: "+output.Printable(w))
	}
	t := output.NewTable("action", "kind", "tenant", "project", "name")
	for _, part := range []struct {
		action string
		refs   []manifest.Ref
	}{{"created", done.Created}, {"updated", done.Updated}, {"pruned", done.Pruned}, {"unchanged", done.Unchanged}} {
		for _, r := range part.refs {
			t.Add(part.action, string(r.Kind), string(r.Tenant), r.Project, r.Name)
		}
	}
	if out != output.FormatTable {
		return a.print(t, done)
	}
	return output.Write(a.streams.Out, []byte(planText(done)))
}

// planText is a plan for people: what changes, what follows from it, and the sums.
func planText(done wire.Applied) string {
	var b strings.Builder
	for line := range strings.Lines(done.Plan.String()) {
		b.WriteString(output.Printable(strings.TrimSuffix(line, "\n")) + "\n")
	}
	for _, effect := range done.Effects {
		b.WriteString("! " + output.Printable(effect) + "\n")
	}
	fmt.Fprintf(&b, "%d created, %d updated, %d pruned, %d unchanged", len(done.Created), len(done.Updated), len(done.Pruned), len(done.Unchanged))
	if done.DryRun {
		b.WriteString(" (dry run: nothing was applied)")
	}
	return b.String() + "\n"
}
