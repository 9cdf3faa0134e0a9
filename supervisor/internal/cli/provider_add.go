package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/discovery"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/apikey"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/spf13/cobra"
)

const (
	// maxModelsWithContextRoutes is the largest number of discovered models for which routes record the context window.
	// A server with more belongs to a vendor or an aggregator, and a route for each model would clutter the list of routes.
	maxModelsWithContextRoutes = 16

	hostLookupTimeout = 5 * time.Second
)

// providerAddition holds the flags and state of one run of provider add.
type providerAddition struct {
	*app
	ref        manifest.Ref
	spec       manifest.Provider
	credential manifest.Credential
	preset     providers.Preset // zero if the provider has none

	replace, dryRun bool
}

func (a *app) providerAddCommand() *cobra.Command {
	p := &providerAddition{app: a, ref: manifest.Ref{Kind: manifest.KindProvider}}
	c := &cobra.Command{
		Use: "add NAME", Short: "Add a provider with its models and prices", Args: exactArgs("NAME"),
		SuggestFor: []string{"create", "new"},
		Long: "Add a provider with its models and prices.\n\n" +
			"A preset supplies the address, models and list prices; see bulkhead provider presets. For any other OpenAI-compatible\n" +
			"server, this command asks BASE_URL/models for the models. A server at a private address that needs no API key is\n" +
			"declared free and self-hosted, unless --free=false is set.\n\n" +
			"Repeating the command changes nothing. An existing provider with other settings is changed only with --replace.",
		RunE: func(cmd *cobra.Command, args []string) error {
			p.ref.Name = args[0]
			return p.run(cmd)
		},
	}
	f := c.Flags()
	f.StringVar(&p.spec.Preset, "preset", "", "built-in preset, such as openai, anthropic or ollama (default: NAME, if that is a preset)")
	f.StringVar(&p.credential.Env, "key-env", "", "name of the environment variable that holds the provider's API key")
	f.StringVar(&p.credential.File, "key-file", "", "file that holds the provider's API key or other credential")
	f.StringVar(&p.spec.BaseURL, "base-url", "",
		"base URL of the provider's API, such as http://127.0.0.1:11434/v1 (default: the preset's)")
	f.BoolVar(&p.spec.AllowPrivate, "allow-private", false, "allow a loopback or private address")
	f.StringVar((*string)(&p.ref.Tenant), "tenant", "", "add the provider for this tenant only (default: all tenants)")
	f.StringSliceVar(&p.spec.Models, "models", nil,
		"comma-separated models to offer (default: the preset's, or those that the server lists)")
	f.BoolVar(&p.spec.Free, "free", false, "declare that the models cost nothing (default: true for a private address without a key)")
	f.StringVar(&p.spec.Hosting, "hosting", "", "own declares that the server runs on your infrastructure")
	f.StringVar(&p.spec.Adapter, "adapter", "", "anthropic, bedrock, gemini, openai or a plugin (default: the preset's, or openai)")
	f.StringVar(&p.spec.Auth, "auth", "",
		"type of the credential: aws, google, entra or certificate (default: the preset's, or an API key)")
	f.Func("option", "adapter option as NAME=VALUE; may be repeated", p.addOption)
	f.BoolVar(&p.replace, "replace", false, "replace an existing provider that has other settings or another key")
	f.BoolVar(&p.dryRun, "dry-run", false, dryRunFlagHelp)
	return c
}

func (p *providerAddition) addOption(text string) error {
	name, value, ok := strings.Cut(text, "=")
	if !ok {
		return errors.New("expected NAME=VALUE")
	}
	if p.spec.Options == nil {
		p.spec.Options = map[string]string{}
	}
	p.spec.Options[name] = value
	return nil
}

func (p *providerAddition) run(cmd *cobra.Command) error {
	ctx := cmd.Context()
	if _, err := p.standardOutputFormat(); err != nil {
		return err
	}
	objects, err := p.buildObjects(cmd)
	if err != nil {
		return err
	}
	if p.printsManifestsOnly(p.dryRun) {
		return p.printManifests(objects)
	}

	api, err := p.newClient()
	if err != nil {
		return err
	}
	if err := p.sealCredential(ctx, api); err != nil {
		return err
	}

	// The error is ignored here, because apply reports an unknown tenant or a missing permission.
	before, _ := api.ListAvailableModels(ctx, string(p.ref.Tenant))
	result, err := applyIfAccepted(ctx, api, objects, p.dryRun, p.rejectUnrequestedChanges)
	if err != nil {
		return err
	}
	if p.dryRun {
		return p.printApplyResult(result)
	}
	return p.printResult(ctx, api, result, before)
}

// buildObjects validates the flags and returns the provider, followed by the routes for its discovered models.
func (p *providerAddition) buildObjects(cmd *cobra.Command) ([]manifest.Object, error) {
	p.applyPreset()
	if err := p.checkFlags(cmd); err != nil {
		return nil, err
	}
	objects := []manifest.Object{{Ref: p.ref, Spec: &p.spec}}
	if err := checkGeneratedObjects(cmd, objects); err != nil {
		return nil, err
	}

	isPrivate := isPrivateURL(cmd.Context(), p.spec.BaseURL)
	if isPrivate && !p.spec.AllowPrivate {
		return nil, usageErrorf("%s is a loopback or private address; add --allow-private to allow it", p.spec.BaseURL)
	}
	hasCatalog := len(providers.KnownModels(p.spec.Preset)) > 0
	if isPrivate && p.spec.Credential == nil && !hasCatalog {
		if !cmd.Flags().Changed("free") {
			p.spec.Free = true
		}
		if p.spec.Free {
			p.spec.Hosting = manifest.HostingOwn
		}
	}
	if len(p.spec.Models) > 0 || hasCatalog {
		return objects, nil
	}

	routes, err := p.discoverModels(cmd.Context())
	if err != nil {
		return nil, fmt.Errorf("discover the models of provider %s: %w\n  to skip discovery, name the models with --models",
			p.ref.Name, err)
	}
	objects = append(objects, routes...)
	return objects, checkGeneratedObjects(cmd, objects)
}

// applyPreset fills in the defaults of the preset, the adapter and the credential.
func (p *providerAddition) applyPreset() {
	if preset, ok := providers.FindPreset(cmp.Or(p.spec.Preset, p.ref.Name)); ok {
		p.preset = preset
		p.spec.Preset = preset.Name
	}
	if p.spec.Preset == "" {
		p.spec.Adapter = cmp.Or(p.spec.Adapter, "openai")
	}
	if p.credential.Env != "" || p.credential.File != "" {
		p.spec.Credential = &p.credential
	}
}

// envVarNamePattern matches the names of environment variables.
var envVarNamePattern = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// checkFlags checks the combination of flags, and reports all that are missing at once.
func (p *providerAddition) checkFlags(cmd *cobra.Command) error {
	if p.credential.Env != "" && p.credential.File != "" {
		return commandErrorf(cmd, "--key-env and --key-file cannot be used together")
	}

	// --key-env $VARIABLE passes the secret itself, which must reach neither an error message nor a manifest.
	name := p.credential.Env
	looksLikeSecret := name != strings.ToUpper(name) && p.streams.Getenv(name) == ""
	if name != "" && (looksLikeSecret || !envVarNamePattern.MatchString(name)) {
		return usageErrorf("--key-env: expected the name of an environment variable that is set, such as OPENAI_API_KEY without $")
	}

	if p.spec.BaseURL != "" && !strings.Contains(p.spec.BaseURL, "://") {
		return usageErrorf("--base-url: must start with http:// or https://, as in http://127.0.0.1:11434/v1")
	}

	var missing []string
	if p.spec.BaseURL == "" && strings.Contains(p.preset.BaseURL, "{") {
		missing = append(missing, "--base-url "+p.preset.BaseURL)
	}
	if p.spec.BaseURL == "" && p.spec.Preset == "" && p.spec.Adapter != "echo" {
		missing = append(missing, "--base-url or --preset (see bulkhead provider presets)")
	}
	isVendor := strings.HasPrefix(p.preset.BaseURL, "https://") && !p.spec.AllowPrivate
	if isVendor && p.spec.Credential == nil && !p.replace {
		missing = append(missing, "--key-env "+cmp.Or(p.preset.KeyEnv, "VARIABLE")+" or --key-file FILE")
	}
	if len(missing) > 0 {
		return usageErrorf("provider %s requires %s", p.ref.Name, strings.Join(missing, ", and "))
	}
	return nil
}

// isPrivateURL reports whether the host of a valid URL has only loopback and private addresses. It returns false for an
// empty URL and for a host that cannot be resolved from this machine.
func isPrivateURL(ctx context.Context, rawURL string) bool {
	parsed, err := url.Parse(rawURL)
	if err != nil || parsed.Hostname() == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, hostLookupTimeout)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", parsed.Hostname())
	isPublic := func(addr netip.Addr) bool { return !addr.Unmap().IsLoopback() && !addr.Unmap().IsPrivate() }
	return err == nil && !slices.ContainsFunc(addrs, isPublic)
}

// discoverModels asks the server for its models and lists them in the provider. It returns a route for each model that
// needs another name or has a known context window.
func (p *providerAddition) discoverModels(ctx context.Context) ([]manifest.Object, error) {
	effective := providers.Effective(&p.spec)
	if effective.Adapter != "openai" || effective.Auth != "" || p.preset.Deployments {
		return nil, errors.New("only OpenAI-compatible servers with an API key or without authentication list their models")
	}
	apiKey := ""
	if p.spec.Credential != nil {
		secret, err := p.readCredential()
		if err != nil {
			return nil, err
		}
		apiKey, _, _ = strings.Cut(string(secret), "\n") // A credential can hold several keys, one per line.
	}
	models, err := discovery.ListModels(ctx, effective.BaseURL, strings.TrimSpace(apiKey))
	if err != nil {
		return nil, err
	}

	var routes []manifest.Object
	for _, model := range models {
		if bulkhead.ValidModel(model.ID) {
			p.spec.Models = append(p.spec.Models, model.ID)
		}
		recordsContext := model.Context > 0 && len(models) <= maxModelsWithContextRoutes
		if model.Name != model.ID || recordsContext {
			routes = append(routes, manifest.Object{
				Ref:  manifest.Ref{Kind: manifest.KindRoute, Tenant: p.ref.Tenant, Name: model.Name},
				Spec: &manifest.Route{Targets: []manifest.Target{{Provider: p.ref.Name, Model: model.ID, Context: model.Context}}},
			})
		}
	}
	return routes, nil
}

// readCredential returns the provider's secret. It rejects a Bulkhead API key, which must not be sent to a preset's address.
func (p *providerAddition) readCredential() ([]byte, error) {
	secret, err := p.readSecret(&p.spec)
	if err != nil {
		return nil, fmt.Errorf("read the credential: %w", err)
	}
	if p.spec.BaseURL == "" && strings.HasPrefix(string(secret), apikey.Prefix) {
		return nil, fmt.Errorf("the credential is a Bulkhead API key and was not used; pass an API key of %s", p.preset.Title)
	}
	return secret, nil
}

// sealCredential reads the credential, if there is one, and encrypts it with the cluster's public key.
func (p *providerAddition) sealCredential(ctx context.Context, api *client.Client) error {
	if p.spec.Credential == nil {
		return nil
	}
	secret, err := p.readCredential()
	if err != nil {
		return err
	}
	key, err := api.SealingKey(ctx)
	if err != nil {
		return err
	}
	p.spec.Credential.Sealed, err = seal.Seal(key.PublicKey, seal.CredentialContext(p.ref.Tenant, p.ref.SecretName()), secret)
	if err != nil {
		return fmt.Errorf("seal the credential: %w", err)
	}
	return nil
}

// rejectUnrequestedChanges returns an error if plan changes an existing object although --replace is not set.
func (p *providerAddition) rejectUnrequestedChanges(plan wire.Applied) error {
	if len(plan.Updated) == 0 || p.replace {
		return nil
	}
	advice := "add --replace to apply these changes, or choose another name"
	if !slices.Contains(plan.Updated, p.ref) {
		advice = "add --replace to change the route, or name the models with --models, which creates no routes"
	}
	return fmt.Errorf("%s already exists with other settings; nothing was changed\n%s%s",
		output.Printable(plan.Updated[0].String()), printableLines(plan.Plan.String()), advice)
}
