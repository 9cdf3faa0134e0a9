package cli

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) providerCommand() *cobra.Command {
	presets := &cobra.Command{
		Use: "presets [NAME]", Short: "List the catalogue of providers, or print what it knows of one", Args: cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			t, all := output.NewTable("name", "title", "adapter", "base_url", "models", "note"), providers.Presets()
			if len(args) > 0 {
				all = slices.DeleteFunc(all, func(p providers.Preset) bool { return p.Name != args[0] })
				if a.output == "" {
					a.output = output.FormatYAML
				}
			}
			if len(all) == 0 {
				return fmt.Errorf("there is no preset %s; see bulkhead provider presets", args[0])
			}
			for _, p := range all {
				t.Add(p.Name, p.Title, p.Adapter, p.BaseURL, strconv.Itoa(len(p.Models)), p.Note)
			}
			return a.print(t, all)
		},
	}
	var tenant, model, url string
	test := &cobra.Command{
		Use: "test NAME", Short: "Send a provider small requests through the tenant's worker, and say what works", Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := required(cmd, "tenant"); err != nil {
				return err
			}
			data, err := a.dataPlane(firstOf(url, a.streams.Getenv("BULKHEAD_URL")))
			if err != nil {
				return err
			}
			a.reason = firstOf(a.reason, "provider test")
			cl, err := a.client()
			if err != nil {
				return err
			}
			l := &launcher{admin: cl, data: data, run: strings.ToLower(rand.Text()[:8]), requests: int64(len(providerChecks))}
			if err := l.load(cmd.Context()); err != nil {
				return err
			}
			err = l.provider(cmd.Context(), bulkhead.TenantID(tenant), args[0], model, a.step)
			if a.line(""); err != nil {
				return err
			}
			for i := range l.found {
				l.found[i].Team = tenant + "/" + args[0] // the project is gone
			}
			return a.printFindings(l.found)
		},
	}
	test.Flags().StringVar(&tenant, "tenant", "", "tenant that uses the provider and pays for the test (required)")
	test.Flags().StringVar(&model, "model", "", "the provider's model to ask (default: one that is known here)")
	test.Flags().StringVar(&url, "url", "", "address of the data plane (default $BULKHEAD_URL)")
	return group("provider", "Look up and test providers", presets, test)
}

// modelOf returns a model of the provider that a route or the provider itself names; "" if none does.
func (l *launcher) modelOf(tenant bulkhead.TenantID, name string) string {
	for _, o := range l.objects {
		if o.Tenant != "" && o.Tenant != tenant {
			continue
		}
		switch s := o.Spec.(type) {
		case *manifest.Provider:
			if o.Name == name && len(s.Models) > 0 {
				return s.Models[0]
			}
		case *manifest.Route:
			for _, t := range s.Targets {
				if t.Provider == name && !strings.Contains(t.Model, "*") {
					return t.Model
				}
			}
		}
	}
	return ""
}

// provider tests a provider by a project, a route and a key of their own, which are removed
// again, whatever happens. It calls step before each request.
func (l *launcher) provider(ctx context.Context, tenant bulkhead.TenantID, name, model string, step func(done, all int, text string)) error {
	var there []string
	for _, o := range l.objects {
		if o.Kind == manifest.KindProvider && (o.Tenant == "" || o.Tenant == tenant) {
			there = append(there, o.Name)
		}
	}
	if !slices.Contains(there, name) {
		return fmt.Errorf("tenant %s has no provider %s, but: %s", tenant, name, strings.Join(there, ", "))
	}
	if model = firstOf(model, l.modelOf(tenant, name)); model == "" {
		return usagef("provider test: no model of %s is known here; name one with --model", name)
	}
	t := team{tenant, "provider-test-" + l.run}
	x := &trial{environment: environment{team: t, name: "test"}, account: "provider-test"}
	objects := []manifest.Object{
		{Ref: manifest.Ref{Kind: manifest.KindProject, Tenant: tenant, Name: t.project}, Spec: &manifest.Project{Environments: map[string]manifest.Environment{x.name: {Models: []string{t.project}}}}},
		{Ref: manifest.Ref{Kind: manifest.KindRoute, Tenant: tenant, Name: t.project}, Spec: &manifest.Route{Targets: []manifest.Target{{Provider: name, Model: model}}}},
	}
	if err := l.admin.Do(ctx, client.Call{Method: http.MethodPost, Path: "/apply", Body: wire.Apply{Objects: objects}}, nil); err != nil {
		return err
	}
	defer func() {
		l.remove(ctx, t, []*trial{x})
		gone, cancel := context.WithTimeout(context.WithoutCancel(ctx), launchCleanup)
		defer cancel()
		for _, o := range objects {
			q := query("kind", string(o.Kind), "tenant", string(tenant), "name", o.Name)
			if err := l.admin.Do(gone, client.Call{Method: http.MethodDelete, Path: "/objects", Query: q}, nil); err != nil {
				l.add(t, "", "cleaned up", failing, "%s", output.Printable(err.Error()))
			}
		}
	}()
	if err := l.make(ctx, t, []*trial{x}); err != nil {
		return err
	}
	for i, c := range providerChecks {
		step(i, len(providerChecks), c.name)
		start := time.Now()
		r, raw, err := l.data.post(ctx, x.key.Key, fmt.Appendf(nil, `{"model":%q,"max_tokens":256,"messages":[{"role":"user","content":"How warm is it in Rome?"}]%s}`, t.project, c.more), true)
		switch {
		case err != nil:
			return err
		case r.status != http.StatusOK:
			l.add(t, "", c.name, failing, "%s: %s%s", model, r, firstOf(c.refused, advice[bulkhead.Code(r.code)]))
			if c.more == "" {
				return nil // nothing else can work
			}
		case !bytes.Contains(raw, []byte(c.wants)):
			l.add(t, "", c.name, failing, "%s answered, but %s", model, c.otherwise)
		default:
			l.add(t, "", c.name, passed, "%s answered within %s", model, time.Since(start).Round(time.Millisecond))
		}
	}
	return nil
}

// advice says what to do about an error of a provider.
var advice = map[bulkhead.Code]string{
	bulkhead.CodeModelUnpriced:           " Add the price to the PriceBook.",
	bulkhead.CodeUpstreamUnreachable:     " Check base_url. A private address needs allow_private: true, and the system of each node must trust the certificate.",
	bulkhead.CodeUpstreamAuthFailed:      " Check the credential; bulkhead apply reads it anew.",
	bulkhead.CodeUpstreamNotFound:        " Check the model's name, and base_url, which ends in /v1 for most.",
	bulkhead.CodeUpstreamInvalidResponse: " Check base_url: it may lead to another service.",
	bulkhead.CodeUpstreamInterrupted:     " Check base_url: http or https?",
	bulkhead.CodeUpstreamTimeout:         " Is the model loaded? The provider's timeout may be longer.",
	bulkhead.CodeUpstreamQuotaExhausted:  " Top it up, or give the provider another credential.",
	bulkhead.CodeUpstreamInvalidRequest:  " Its own log says why.",
}

// providerChecks are the requests of a test: what each adds to a chat completion, what must be in
// the answer, and what to do if the provider refuses it.
var providerChecks = [...]struct{ name, more, wants, otherwise, refused string }{
	{"reached, with its credential", "", `"choices"`, "without a choice", ""},
	{"usage", "", `"total_tokens"`, "does not report usage: what it is charged is estimated", ""},
	{"stream", `,"stream":true`, "data: [DONE]", "its stream does not end properly", " Clients must not ask for streams."},
	{"tools", `,"tool_choice":"required","tools":[{"type":"function","function":{"name":"weather","parameters":{"type":"object","properties":{"city":{"type":"string"}}}}}]`, `"weather"`,
		"without a call of the tool." + noTools, noTools},
}

const noTools = " If its server cannot be told to allow tools, write unsupported: [tools] at the targets of its routes."
