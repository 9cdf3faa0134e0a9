package terraform

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// sealCredential encrypts the configured credential with the cluster's public key and stores it in o. The
// credential is sent with every write; the server keeps the stored value if it is unchanged.
func (r *objectResource) sealCredential(ctx context.Context, o *manifest.Object, config tftypes.Value) error {
	s, ok := o.Spec.(manifest.CredentialHolder)
	if !ok {
		return nil
	}
	f := fieldsOf(config)[credentialAttribute]
	if f.IsNull() {
		return nil
	}
	var secret string
	if err := f.As(&secret); err != nil {
		return fmt.Errorf("%s: %w", credentialAttribute, err)
	}
	switch {
	case secret == "":
		return errors.New(credentialAttribute + " is empty; omit it or set it to null if the upstream needs no credential")
	case strings.ContainsAny(secret, "\r\n\x00"):
		return errors.New(credentialAttribute + " has more than one line, which an HTTP header cannot carry")
	}
	if err := manifest.CheckSecret(s, secret); err != nil {
		return fmt.Errorf("%s %w", credentialAttribute, err)
	}
	key, err := r.client.SealingKey(ctx)
	if err != nil {
		return err
	}
	sealed, err := seal.Seal(key.PublicKey, seal.CredentialContext(o.Tenant, o.SecretName()), []byte(secret))
	if err != nil {
		return fmt.Errorf("seal the credential: %w", err)
	}
	o.Spec = s.WithSecret(&manifest.Credential{Sealed: sealed})
	return nil
}

// ModifyPlan implements resource.ResourceWithModifyPlan. It plans the value of has_credential, so that a
// credential that was removed outside Terraform shows as a change although the plan cannot contain it.
func (r *objectResource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	if _, ok := r.resourceKind.NewSpec().(manifest.CredentialHolder); !ok || req.Plan.Raw.IsNull() {
		return
	}
	credential := fieldsOf(req.Config.Raw)[credentialAttribute]
	hasCredential := types.BoolValue(true)
	switch {
	case !credential.IsKnown():
		hasCredential = types.BoolUnknown()
	case credential.IsNull():
		hasCredential = types.BoolValue(keepsStoredCredential(req.Plan.Raw, req.State.Raw))
	}
	resp.Diagnostics.Append(resp.Plan.SetAttribute(ctx, path.Root(hasCredentialAttribute), hasCredential)...)
}

// keepsStoredCredential reports whether the cluster will keep its stored credential when plan is applied without
// one. The cluster drops it if the address or the identity of the object changes.
func keepsStoredCredential(plan, state tftypes.Value) bool {
	before, after := fieldsOf(state), fieldsOf(plan)
	var hasCredential bool
	if stored := before[hasCredentialAttribute]; !hasValue(stored) || stored.As(&hasCredential) != nil {
		return false
	}
	for _, name := range []string{"base_url", "url", nameAttribute, tenantAttribute} {
		if !after[name].Equal(before[name]) {
			return false
		}
	}
	return hasCredential
}
