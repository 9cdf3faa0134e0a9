package console

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

// Presets returns the provider presets that the form "add-provider" offers: those whose credential is an API key.
func (*pageContext) Presets() []providers.Preset {
	var presets []providers.Preset
	for _, preset := range providers.Presets() {
		if preset.Auth == "" {
			presets = append(presets, preset)
		}
	}
	return presets
}

// addProvider creates a provider of the selected tenant, or of the platform. It shows no plan first, because the page
// with the plan would have to contain the API key, and so it never replaces an existing provider.
func addProvider(p *pageContext) (any, error) {
	ref := manifest.Ref{Kind: manifest.KindProvider, Tenant: bulkhead.TenantID(p.Tenant), Name: p.Param("name")}
	provider := &manifest.Provider{
		Preset:       p.Param("preset"),
		BaseURL:      p.Param("base_url"),
		AllowPrivate: p.Param("allow_private") != "",
		Models:       strings.Fields(strings.ReplaceAll(p.Param("models"), ",", " ")),
	}
	if provider.Preset == "" {
		provider.Adapter = "openai"
	}
	if p.Param("api_key") != "" {
		credential, err := sealAPIKey(p, ref, provider)
		if err != nil {
			return nil, err
		}
		provider.Credential = credential
	}

	request := wire.Apply{Objects: []manifest.Object{{Ref: ref, Spec: provider}}, DryRun: true}
	plan, err := p.clientWithIdempotencyKey("").Apply(p.ctx(), request)
	if err != nil {
		return nil, err
	}
	if len(plan.Created) == 0 {
		return nil, userError(http.StatusConflict, "%s already exists. Choose another name, or edit that provider.", ref)
	}
	request.DryRun, request.PlanDigest = false, plan.PlanDigest
	return p.client().Apply(p.ctx(), request)
}

// sealAPIKey encrypts the form's API key as the credential of the provider ref.
func sealAPIKey(p *pageContext, ref manifest.Ref, provider *manifest.Provider) (*manifest.Credential, error) {
	// A proxy on this machine has a loopback address too, but it reports the protocol that the browser used.
	isLocalBrowser := p.peerAddress().IsLoopback() && p.r.Header.Get("X-Forwarded-Proto") == ""
	if !p.isHTTPS() && !isLocalBrowser {
		return nil, userError(http.StatusForbidden,
			"The API key was sent over unencrypted HTTP and was not stored. Open the console with HTTPS, or use bulkhead provider add.")
	}
	secret := p.Param("api_key")
	if err := manifest.CheckSecret(provider, secret); err != nil {
		return nil, userError(http.StatusUnprocessableEntity, "The API key %v.", err)
	}

	key, err := p.client().SealingKey(p.ctx())
	if err != nil {
		return nil, err
	}
	sealed, err := seal.Seal(key.PublicKey, seal.CredentialContext(ref.Tenant, ref.SecretName()), []byte(secret))
	if err != nil {
		return nil, fmt.Errorf("seal the credential of %s: %w", ref, err)
	}
	return &manifest.Credential{Sealed: sealed}, nil
}
