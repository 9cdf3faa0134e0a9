package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/apikey"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// managedProvidersFile lists, one per line, the providers that dev has created from keys in the environment. They follow
// the environment at every start. All other providers belong to the user and are never changed.
const managedProvidersFile = "dev-providers"

// providerSetup sets up the providers whose API keys are in the environment.
type providerSetup struct {
	cli     adminCLI
	dataDir string
	getenv  func(string) string // nil if keys are ignored
	out     io.Writer
}

// setUpProviders makes the managed providers match the keys in the environment, and prints the changes. It returns
// the default model of the first provider, or "" if there is none. A failure is only printed, because the nodes are
// useful without providers.
func setUpProviders(ctx context.Context, cli adminCLI, opts Options) (exampleModel string) {
	s := providerSetup{cli: cli, dataDir: opts.Data, getenv: opts.Getenv, out: opts.Out}
	presets, err := s.reconcile(ctx)
	if err != nil {
		fmt.Fprintf(s.out, "  Providers from the environment could not be set up: %v\n", err)
		return ""
	}
	for _, preset := range presets {
		fmt.Fprintf(s.out, "  Provider %s: key from %s, %d models, list prices as of %s\n",
			preset.Name, preset.KeyEnv, len(preset.Models), providers.CatalogDate())
	}
	if len(presets) == 0 {
		return ""
	}
	return presets[0].DefaultModel
}

// reconcile creates, updates and deletes managed providers, and returns the presets of those that are set up.
func (s providerSetup) reconcile(ctx context.Context) ([]providers.Preset, error) {
	wanted := s.presetsWithKeys()
	managed, err := s.readManaged()
	if err != nil {
		return nil, err
	}
	if len(wanted) == 0 && len(managed) == 0 {
		return nil, nil
	}

	var stored []manifest.Object
	if err := s.cli.decode(ctx, &stored, "list", "providers"); err != nil {
		return nil, err
	}

	var stillManaged []string
	for _, object := range stored {
		if object.Tenant != "" {
			continue
		}
		i := slices.IndexFunc(wanted, func(preset providers.Preset) bool { return preset.Name == object.Name })
		isManaged := slices.Contains(managed, object.Name) && isUnedited(object)
		switch {
		case i >= 0 && !isManaged:
			fmt.Fprintf(s.out, "  %s is ignored, because you have configured provider %s yourself\n", wanted[i].KeyEnv, object.Name)
			wanted = slices.Delete(wanted, i, i+1)
		case i < 0 && isManaged:
			if deleted := s.deleteProvider(ctx, object.Name); !deleted {
				stillManaged = append(stillManaged, object.Name)
			}
		}
	}

	var objects []manifest.Object
	for _, preset := range wanted {
		stillManaged = append(stillManaged, preset.Name)
		objects = append(objects, managedProvider(preset.Name, &manifest.Credential{Env: preset.KeyEnv}))
	}

	// The list is written first, so that an interrupt cannot leave a provider that looks like the user's.
	if err := durable.Replace(filepath.Join(s.dataDir, managedProvidersFile), []byte(strings.Join(stillManaged, "\n"))); err != nil {
		return nil, fmt.Errorf("write %s: %w", managedProvidersFile, err)
	}
	return wanted, s.apply(ctx, objects)
}

// presetsWithKeys returns the presets whose API key is in the environment and can be used. It prints why it skips a key.
func (s providerSetup) presetsWithKeys() []providers.Preset {
	if s.getenv == nil {
		return nil
	}
	var presets []providers.Preset
	for _, preset := range providers.Presets() {
		if preset.KeyEnv == "" {
			continue
		}
		key := strings.TrimSpace(s.getenv(preset.KeyEnv))
		if key == "" || strings.HasPrefix(key, apikey.Prefix) {
			continue
		}

		addCommand := fmt.Sprintf("bulkhead provider add %s --key-env %s", preset.Name, preset.KeyEnv)
		switch baseURLEnv := s.otherEndpointVariable(preset); {
		case baseURLEnv != "":
			fmt.Fprintf(s.out, "  %s is ignored, because %s points to another endpoint. To use it there: %s --base-url \"$%[2]s\"\n",
				preset.KeyEnv, baseURLEnv, addCommand)
		case len(preset.Models) == 0:
			fmt.Fprintf(s.out, "  %s is ignored, because the catalog has no models of %s. To use it: %s --models MODEL\n",
				preset.KeyEnv, preset.Title, addCommand)
		default:
			presets = append(presets, preset)
		}
	}
	return presets
}

// otherEndpointVariable returns the name of a variable that directs SDKs to another endpoint than the preset's, or "".
// The key then belongs to that endpoint and must not be sent to the vendor.
func (s providerSetup) otherEndpointVariable(preset providers.Preset) string {
	normalize := func(url string) string { return strings.TrimSuffix(strings.TrimRight(url, "/"), "/v1") }
	for _, name := range preset.BaseURLEnvs {
		if url := s.getenv(name); url != "" && normalize(url) != normalize(preset.BaseURL) {
			return name
		}
	}
	return ""
}

func (s providerSetup) readManaged() ([]string, error) {
	text, err := os.ReadFile(filepath.Join(s.dataDir, managedProvidersFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return strings.Fields(string(text)), nil
}

// managedProvider returns the provider that dev creates for a preset.
func managedProvider(preset string, credential *manifest.Credential) manifest.Object {
	return manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindProvider, Name: preset},
		Spec: &manifest.Provider{Preset: preset, Credential: credential},
	}
}

// isUnedited reports whether a stored provider is still as dev created it. One that the user has edited, for example to
// another address, must neither get the key from the environment nor be deleted.
func isUnedited(stored manifest.Object) bool {
	spec, ok := stored.Spec.(*manifest.Provider)
	return ok && manifest.Equal(stored, managedProvider(stored.Name, spec.Credential))
}

// deleteProvider deletes a managed provider whose key is gone, prints the outcome, and reports whether it succeeded.
func (s providerSetup) deleteProvider(ctx context.Context, name string) bool {
	if _, err := s.cli(ctx, "", "delete", "provider", name); err != nil {
		fmt.Fprintf(s.out, "  Provider %s keeps its previous key, because it could not be deleted: %v\n", name, err)
		return false
	}
	fmt.Fprintf(s.out, "  Provider %s was deleted, because the environment no longer provides its key\n", name)
	return true
}

// apply applies the providers. The command reads their keys from the environment that it inherits.
func (s providerSetup) apply(ctx context.Context, objects []manifest.Object) error {
	if len(objects) == 0 {
		return nil
	}
	var manifests strings.Builder
	if err := documents.Write(&manifests, objects); err != nil {
		return err
	}
	_, err := s.cli(ctx, manifests.String(), "apply", "-f", "-")
	return err
}
