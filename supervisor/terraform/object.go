package terraform

import (
	"context"
	"fmt"
	"maps"
	"net/http"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// objectResource implements the resource for one manifest kind.
type objectResource struct {
	resourceKind
	resourceBase
}

var (
	_ resource.ResourceWithConfigure   = (*objectResource)(nil)
	_ resource.ResourceWithImportState = (*objectResource)(nil)
	_ resource.ResourceWithModifyPlan  = (*objectResource)(nil)
)

// resourceBase holds the admin API client that the provider passes to every resource.
type resourceBase struct{ client *client.Client }

// Configure implements resource.ResourceWithConfigure.
func (c *resourceBase) Configure(_ context.Context, req resource.ConfigureRequest, _ *resource.ConfigureResponse) {
	if got, ok := req.ProviderData.(*client.Client); ok { // It is nil during validation.
		c.client = got
	}
}

// Metadata implements resource.Resource.
func (r *objectResource) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_" + r.SnakeCase()
}

// Schema implements resource.Resource.
func (r *objectResource) Schema(_ context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	resp.Schema = r.resourceKind.schema()
}

// valueType returns the Terraform type of the resource's values.
func (r *objectResource) valueType(ctx context.Context) tftypes.Object {
	return r.resourceKind.schema().Type().TerraformType(ctx).(tftypes.Object)
}

// Create implements resource.Resource. It fails if the object exists, because overwriting it could undo
// changes made by another tool.
func (r *objectResource) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	ref, err := r.objectRef(req.Plan.Raw)
	if err == nil {
		var exists bool
		if _, exists, err = r.find(ctx, ref); exists {
			resp.Diagnostics.AddError(fmt.Sprintf("%s already exists", ref),
				fmt.Sprintf("Import it to manage it here: tofu import bulkhead_%s.NAME %s", r.SnakeCase(), formatID(ref)))
			return
		}
	}
	// A 404 means that the tenant does not exist, which apply reports more precisely.
	if err != nil && httpStatusOf(err) != http.StatusNotFound {
		resp.Diagnostics.AddError("Cannot look up "+ref.String(), err.Error())
		return
	}
	r.apply(ctx, "create", req.Plan.Raw, req.Config.Raw, tftypes.Value{}, &resp.State, &resp.Diagnostics)
}

// Update implements resource.Resource.
func (r *objectResource) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	r.apply(ctx, "update", req.Plan.Raw, req.Config.Raw, req.State.Raw, &resp.State, &resp.Diagnostics)
}

// apply sends the planned object to the server. On success the plan becomes the state, because the server
// stores exactly that object.
func (r *objectResource) apply(
	ctx context.Context, verb string, plan, config, before tftypes.Value, state *tfsdk.State, ds *diag.Diagnostics,
) {
	o, err := r.toObject(plan)
	if err == nil {
		err = r.sealCredential(ctx, &o, config)
	}
	if err != nil {
		ds.AddError(fmt.Sprintf("Cannot %s %s", verb, o.Ref), err.Error())
		return
	}
	body := wire.Apply{Objects: []manifest.Object{o}}
	if _, err := r.client.Apply(ctx, body); err != nil {
		ds.Append(toDiagnostics(fmt.Sprintf("Cannot %s %s", verb, o.Ref), err, attributeLocator(o.Ref, r.valueType(ctx)))...)
		return
	}
	fields := maps.Clone(fieldsOf(plan))
	fields[idAttribute] = tftypes.NewValue(tftypes.String, formatID(o.Ref))
	if s, ok := o.Spec.(manifest.CredentialHolder); ok {
		fields[hasCredentialAttribute] = tftypes.NewValue(tftypes.Bool, s.Secret() != nil || keepsStoredCredential(plan, before))
	}
	state.Raw = tftypes.NewValue(plan.Type(), fields)
}

// Read implements resource.Resource.
func (r *objectResource) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	ref, err := r.objectRef(req.State.Raw)
	var o manifest.Object
	exists := false
	if err == nil {
		o, exists, err = r.find(ctx, ref)
	}
	switch {
	case httpStatusOf(err) == http.StatusNotFound, err == nil && !exists:
		resp.State.RemoveResource(ctx)
		return
	case err == nil:
		resp.State.Raw, err = r.toState(o, r.valueType(ctx), req.State.Raw)
	}
	if err != nil {
		resp.Diagnostics.AddError("Cannot read "+ref.String(), err.Error())
	}
}

// find returns the object ref, if it exists. A 404 error means that its tenant does not exist or is not
// accessible.
func (r *objectResource) find(ctx context.Context, ref manifest.Ref) (manifest.Object, bool, error) {
	q := wire.ObjectsQuery{Kind: string(ref.Kind), Tenant: string(ref.Tenant), Project: ref.Project, Name: ref.Name}
	list, err := r.client.ListObjects(ctx, q)
	if err != nil {
		return manifest.Object{}, false, err
	}
	for _, o := range list.Objects {
		if o.Ref == ref {
			return o, true, nil
		}
	}
	return manifest.Object{}, false, nil
}

// Delete implements resource.Resource. Deleting an object that no longer exists succeeds.
func (r *objectResource) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	ref, err := r.objectRef(req.State.Raw)
	if err == nil {
		_, err = r.client.DeleteObject(ctx, ref, wire.PlanOptions{})
	}
	switch {
	case err == nil, httpStatusOf(err) == http.StatusNotFound:
	case errorCodeOf(err) == "use_tenant_delete":
		resp.Diagnostics.AddError(fmt.Sprintf("%s has data and cannot be destroyed by Terraform", ref), fmt.Sprintf(
			"Erasing a tenant's data requires a reason and produces a certificate. Run\n\n"+
				"  bulkhead tenant delete %s --reason \"...\"\n\n"+
				"and plan again to remove the tenant from the state. The server's response: %s", ref.Name, err))
	default:
		resp.Diagnostics.Append(toDiagnostics("Cannot delete "+ref.String(), err,
			func(string) (path.Path, bool) { return path.Empty(), false })...)
	}
}

// ImportState implements resource.ResourceWithImportState.
func (r *objectResource) ImportState(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) {
	ref, err := r.parseID(req.ID)
	if err != nil {
		resp.Diagnostics.AddError("Cannot import", err.Error())
		return
	}
	for name, s := range map[string]string{
		idAttribute: formatID(ref), nameAttribute: ref.Name, tenantAttribute: string(ref.Tenant), projectAttribute: ref.Project,
	} {
		if s != "" {
			resp.Diagnostics.Append(resp.State.SetAttribute(ctx, path.Root(name), s)...)
		}
	}
}
