package terraform

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// keyResource implements the resource bulkhead_key.
type keyResource struct{ resourceBase }

var (
	_ resource.ResourceWithConfigure   = (*keyResource)(nil)
	_ resource.ResourceWithImportState = (*keyResource)(nil)
	_ resource.ResourceWithModifyPlan  = (*keyResource)(nil)
)

// Metadata implements resource.Resource.
func (r *keyResource) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_key"
}

// Create implements resource.Resource.
func (r *keyResource) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	var m keyModel
	resp.Diagnostics.Append(req.Plan.Get(ctx, &m)...)
	body := m.createRequest(ctx, &resp.Diagnostics)
	if resp.Diagnostics.HasError() {
		return
	}
	created, err := r.client.CreateKey(ctx, body)
	if err != nil {
		resp.Diagnostics.Append(toDiagnostics("Cannot create a key", err, keyAttributePath)...)
		return
	}
	m.setCreationAttributes(created)
	m.setComputedAttributes(r.readCreatedKey(ctx, created.ID, &m, &resp.Diagnostics))
	resp.Diagnostics.Append(resp.State.Set(ctx, m)...)
}

// createRequest converts the planned key to an API request.
func (m *keyModel) createRequest(ctx context.Context, ds *diag.Diagnostics) wire.CreateKey {
	b := wire.CreateKey{
		Tenant: bulkhead.TenantID(m.Tenant.ValueString()), Project: m.Project.ValueString(), Env: m.Env.ValueString(),
		ServiceAccount: m.ServiceAccount.ValueString(), Owner: m.Owner.ValueString(),
		Service: m.Service.ValueString(), Label: m.Label.ValueString(),
		WrapSeconds: parseSeconds("wrap_for", m.WrapFor, ds),
	}
	ds.Append(m.Models.ElementsAs(ctx, &b.Models, false)...)
	ds.Append(m.Endpoints.ElementsAs(ctx, &b.Endpoints, false)...)
	ds.Append(m.Sources.ElementsAs(ctx, &b.Sources, false)...)
	if s := m.ExpiresAt.ValueString(); s != "" {
		var err error
		if b.ExpiresAt, err = time.Parse(time.RFC3339, s); err != nil {
			ds.AddAttributeError(path.Root("expires_at"), "Invalid time",
				fmt.Sprintf("%q: expected RFC 3339, such as 2027-01-31T00:00:00Z", s))
		}
	}
	return b
}

// parseSeconds converts the named duration attribute to seconds. Null is 0.
func parseSeconds(name string, v types.String, ds *diag.Diagnostics) (seconds int64) {
	if v.IsNull() {
		return 0
	}
	d, err := time.ParseDuration(v.ValueString())
	if err != nil || d%time.Second != 0 {
		ds.AddAttributeError(path.Root(name), "Invalid duration",
			fmt.Sprintf("%q: expected whole seconds, such as 90s or 24h", v.ValueString()))
	}
	return int64(d / time.Second)
}

// setCreationAttributes stores the values that the server returns only when it creates a key.
func (m *keyModel) setCreationAttributes(k wire.KeyCreated) {
	m.ID = types.StringValue(string(k.ID))
	m.Key = stringOrNull(k.Key)
	m.LinkToken = stringOrNull(k.LinkToken)
	m.LinkExpiresAt = timeOrNull(k.ExpiresAt)
	m.KeyExpiresAt = timeOrNull(k.KeyExpiresAt)
}

// readCreatedKey reads a key that was just created. A failure is only a warning, because an error would discard
// the secret; the next refresh fills in the missing attributes.
func (r *keyResource) readCreatedKey(ctx context.Context, id bulkhead.KeyID, m *keyModel, ds *diag.Diagnostics) wire.Key {
	k, found, err := r.find(ctx, m.Tenant.ValueString(), string(id))
	if err == nil && found {
		return k
	}
	if err == nil {
		err = errors.New("it is not in the list of keys")
	}
	ds.AddWarning("The key "+string(id)+" was created but could not be read", err.Error())
	return wire.Key{Owner: m.Owner.ValueString(), Service: m.Service.ValueString()}
}

// setComputedAttributes stores the attributes that the server fills in.
func (m *keyModel) setComputedAttributes(k wire.Key) {
	m.Owner, m.Service = stringOrNull(k.Owner), stringOrNull(k.Service)
	m.Display, m.CreatedAt = stringOrNull(k.Display), timeOrNull(k.CreatedAt)
}

// find returns the key with the given ID. If tenant is empty, it searches all accessible tenants.
func (r *keyResource) find(ctx context.Context, tenant, id string) (wire.Key, bool, error) {
	keys, err := r.list(ctx, tenant)
	if err != nil {
		return wire.Key{}, false, err
	}
	k, ok := keys[bulkhead.KeyID(id)]
	return k, ok, nil
}

func (r *keyResource) list(ctx context.Context, tenant string) (map[bulkhead.KeyID]wire.Key, error) {
	list, err := r.client.ListKeys(ctx, tenant)
	if err != nil {
		return nil, err
	}
	out := make(map[bulkhead.KeyID]wire.Key, len(list.Keys))
	for _, k := range list.Keys {
		out[k.ID] = k
	}
	return out, nil
}

// Read implements resource.Resource. It removes a revoked or expired key from the state, so that the next
// plan creates a new key. A key's restrictions, such as its allowed models, are immutable, so they keep the spelling
// that they have in the state.
func (r *keyResource) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	var m keyModel
	resp.Diagnostics.Append(req.State.Get(ctx, &m)...)
	if resp.Diagnostics.HasError() {
		return
	}
	k, found, err := r.find(ctx, m.Tenant.ValueString(), m.ID.ValueString())
	if err != nil && httpStatusOf(err) != http.StatusNotFound {
		resp.Diagnostics.AddError("Cannot read key "+m.ID.ValueString(), err.Error())
		return
	}
	if !found || !isActive(k, time.Now()) {
		resp.State.RemoveResource(ctx)
		return
	}
	if m.Tenant.IsNull() {
		resp.Diagnostics.Append(m.setImportedAttributes(ctx, k)...)
	}
	if k.Successor != "" {
		resp.Diagnostics.AddWarning(fmt.Sprintf("Key %s was rotated elsewhere", k.ID),
			fmt.Sprintf("Its successor is %s. When this key expires, the next plan will create another key. "+
				"To manage the successor instead, remove this key from the state and import the successor.", k.Successor))
	}
	m.setComputedAttributes(k)
	m.KeyExpiresAt = timeOrNull(k.ExpiresAt)
	resp.Diagnostics.Append(resp.State.Set(ctx, m)...)
}

func isActive(k wire.Key, now time.Time) bool {
	return k.RevokedAt.IsZero() && (k.ExpiresAt.IsZero() || k.ExpiresAt.After(now))
}

// setImportedAttributes fills in the configurable attributes after an import, which provides only the ID.
func (m *keyModel) setImportedAttributes(ctx context.Context, k wire.Key) (ds diag.Diagnostics) {
	m.Tenant = types.StringValue(string(k.Tenant))
	m.Project = types.StringValue(k.Project)
	m.Env = types.StringValue(k.Env)
	m.ServiceAccount, m.Label = types.StringValue(k.ServiceAccount), stringOrNull(k.Label)
	for _, set := range []struct {
		to   *types.Set
		from []string
	}{{&m.Models, k.Models}, {&m.Endpoints, k.Endpoints}, {&m.Sources, k.Sources}} {
		*set.to = types.SetNull(types.StringType)
		if len(set.from) > 0 {
			values := make([]attr.Value, len(set.from))
			for i, s := range set.from {
				values[i] = types.StringValue(s)
			}
			v, bad := types.SetValue(types.StringType, values)
			*set.to, ds = v, append(ds, bad...)
		}
	}
	return ds
}

// Update implements resource.Resource. It rotates the key if rotate_when has changed, and otherwise only
// stores the settings for the next rotation.
func (r *keyResource) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	var prior, m keyModel
	resp.Diagnostics.Append(req.State.Get(ctx, &prior)...)
	resp.Diagnostics.Append(req.Plan.Get(ctx, &m)...)
	body := wire.RotateKey{WrapSeconds: parseSeconds("wrap_for", m.WrapFor, &resp.Diagnostics)}
	if !m.Overlap.IsNull() {
		seconds := parseSeconds("overlap", m.Overlap, &resp.Diagnostics)
		body.OverlapSeconds = &seconds
	}
	if resp.Diagnostics.HasError() {
		return
	}
	if needsRotation(prior, m) {
		created, err := r.client.RotateKey(ctx, prior.ID.ValueString(), body)
		if err != nil {
			resp.Diagnostics.Append(toDiagnostics("Cannot rotate key "+prior.ID.ValueString(), err, keyAttributePath)...)
			return
		}
		m.setCreationAttributes(created)
		m.setComputedAttributes(r.readCreatedKey(ctx, created.ID, &m, &resp.Diagnostics))
	}
	resp.Diagnostics.Append(resp.State.Set(ctx, m)...)
}

// Delete implements resource.Resource. It revokes the key and the keys that it replaced in rotations, which may
// still be valid for a grace period.
func (r *keyResource) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	var m keyModel
	resp.Diagnostics.Append(req.State.Get(ctx, &m)...)
	if resp.Diagnostics.HasError() {
		return
	}
	keys, err := r.list(ctx, m.Tenant.ValueString())
	if err != nil && httpStatusOf(err) != http.StatusNotFound {
		resp.Diagnostics.AddError("Cannot find key "+m.ID.ValueString(), err.Error())
		return
	}
	for k, ok := keys[bulkhead.KeyID(m.ID.ValueString())]; ok; k, ok = keys[k.Predecessor] {
		delete(keys, k.ID) // Visit each key once, in case the chain of replaced keys has a cycle.
		if !k.RevokedAt.IsZero() {
			continue
		}
		_, err := r.client.RevokeKey(ctx, string(k.ID))
		if err != nil && httpStatusOf(err) != http.StatusNotFound {
			resp.Diagnostics.AddError("Cannot revoke key "+string(k.ID), err.Error())
			return
		}
	}
}

// ImportState implements resource.ResourceWithImportState.
func (r *keyResource) ImportState(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) {
	resource.ImportStatePassthroughID(ctx, path.Root(idAttribute), req, resp)
}

// keyAttributePath returns the attribute for the location of an error in a key request.
func keyAttributePath(location string) (path.Path, bool) {
	field := map[string]string{"wrap_seconds": "wrap_for", "overlap_seconds": "overlap", "account": "service_account"}
	name := strings.TrimPrefix(location, "body.")
	if other, ok := field[name]; ok {
		name = other
	}
	known := tftypes.Object{AttributeTypes: map[string]tftypes.Type{}}
	for _, name := range []string{"tenant", "project", "env", "service_account",
		"owner", "service", "label", "expires_at", "wrap_for", "overlap"} {
		known.AttributeTypes[name] = tftypes.String
	}
	for _, name := range []string{"models", "endpoints", "sources"} {
		known.AttributeTypes[name] = tftypes.Set{ElementType: tftypes.String}
	}
	return attributeAt(known, name)
}

func stringOrNull(s string) types.String {
	if s == "" {
		return types.StringNull()
	}
	return types.StringValue(s)
}

// timeOrNull formats t as RFC 3339 in UTC. The zero time is null.
func timeOrNull(t time.Time) types.String {
	if t.IsZero() {
		return types.StringNull()
	}
	return types.StringValue(t.UTC().Format(time.RFC3339Nano))
}
