package dev

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

// providerFixture is an in-memory node with a data directory, on which starts of bulkhead dev can be simulated.
type providerFixture struct {
	t       *testing.T
	node    *admintest.Fixture
	dataDir string
	env     map[string]string
}

func newProviderFixture(t *testing.T) *providerFixture {
	t.Parallel()
	return &providerFixture{t: t, node: admintest.New(t, nil), dataDir: t.TempDir()}
}

func (f *providerFixture) getenv(name string) string {
	if name == "BULKHEAD_TOKEN" {
		return admintest.Token
	}
	return f.env[name]
}

func (f *providerFixture) runCLI(ctx context.Context, stdin string, args ...string) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	streams := cli.Streams{In: strings.NewReader(stdin), Out: &stdout, Err: &stderr, Getenv: f.getenv}
	if cli.Main(ctx, append(args, "--addr", f.node.URL), streams, cli.Programs{}) != cli.ExitOK {
		return nil, errors.New(stderr.String())
	}
	return stdout.Bytes(), nil
}

func (f *providerFixture) apply(manifests string) {
	f.t.Helper()
	if _, err := f.runCLI(f.t.Context(), manifests, "apply", "-f", "-"); err != nil {
		f.t.Fatal(err)
	}
}

// start simulates a start with the given environment. It requires wantOutput in the output, and wantKey as the
// credential of provider openai, where "" means that there is no such provider.
func (f *providerFixture) start(env map[string]string, wantOutput, wantKey string) {
	f.t.Helper()
	f.env = env
	var out strings.Builder
	setUpProviders(f.t.Context(), f.runCLI, Options{Data: f.dataDir, Getenv: f.getenv, Out: &out})
	if !strings.Contains(out.String(), wantOutput) || strings.Contains(out.String(), "sk-") {
		f.t.Errorf("want %q and no key in the output:\n%s", wantOutput, &out)
	}

	var key []byte
	if object, _, exists := f.node.Cluster.State().View().Object(manifest.Ref{Kind: manifest.KindProvider, Name: "openai"}); exists {
		var err error
		key, err = f.node.Box.Open(seal.CredentialContext("", "openai"), object.Spec.(*manifest.Provider).Credential.Sealed)
		if err != nil {
			f.t.Fatal(err)
		}
	}
	if string(key) != wantKey {
		f.t.Errorf("provider openai has the key %q, want %q", key, wantKey)
	}
}

func TestProviderFollowsTheKeyInTheEnvironmentAcrossRestarts(t *testing.T) {
	f := newProviderFixture(t)
	f.start(map[string]string{"OPENAI_API_KEY": "sk-one"}, "Provider openai: key from OPENAI_API_KEY", "sk-one")
	f.start(map[string]string{"OPENAI_API_KEY": "sk-two"}, "list prices as of", "sk-two")
	f.start(nil, "Provider openai was deleted", "")
}

func TestBulkheadKeysAndKeysForOtherEndpointsAreNotSentToTheVendor(t *testing.T) {
	f := newProviderFixture(t)
	f.start(map[string]string{"OPENAI_API_KEY": "bh_client_key"}, "", "")
	f.start(map[string]string{"OPENAI_API_KEY": "sk-one", "OPENAI_BASE_URL": "https://proxy.example/v1"}, `"$OPENAI_BASE_URL"`, "")
	f.start(map[string]string{"OPENAI_API_KEY": "sk-one", "OPENAI_BASE_URL": "https://api.openai.com/v1/"}, "Provider openai", "sk-one")
}

func TestProviderThatTheUserHasCreatedOrEditedIsLeftAlone(t *testing.T) {
	const provider = "kind: Provider\nmetadata: {name: openai}\nspec: {preset: openai, credential: {env: MINE}"
	f := newProviderFixture(t)
	f.start(map[string]string{"OPENAI_API_KEY": "sk-one", "MINE": "sk-mine"}, "Provider openai", "sk-one")
	f.apply(provider + `, base_url: "https://proxy.example/v1"}`)
	f.start(map[string]string{"OPENAI_API_KEY": "sk-one", "MINE": "sk-mine"}, "OPENAI_API_KEY is ignored", "sk-mine")

	f.apply(provider + "}")
	f.start(nil, "", "sk-mine")
}

func TestProviderThatARouteUsesIsKeptAndReported(t *testing.T) {
	f := newProviderFixture(t)
	f.start(map[string]string{"OPENAI_API_KEY": "sk-one"}, "Provider openai", "sk-one")
	f.apply("kind: Route\nmetadata: {name: fast}\nspec: {targets: [{provider: openai, model: gpt-4o-mini}]}")
	f.start(nil, "keeps its previous key", "sk-one")
	f.start(map[string]string{"OPENAI_API_KEY": "sk-two"}, "Provider openai: key", "sk-two")
}
