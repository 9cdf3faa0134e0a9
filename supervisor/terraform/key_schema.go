package terraform

import (
	"context"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/setplanmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringplanmodifier"
	"github.com/hashicorp/terraform-plugin-framework/types"
)

// keyModel holds the attributes of a bulkhead_key in a configuration, plan or state.
type keyModel struct {
	ID             types.String `tfsdk:"id"`
	Tenant         types.String `tfsdk:"tenant"`
	Project        types.String `tfsdk:"project"`
	Env            types.String `tfsdk:"env"`
	ServiceAccount types.String `tfsdk:"service_account"`
	Owner          types.String `tfsdk:"owner"`
	Service        types.String `tfsdk:"service"`
	Label          types.String `tfsdk:"label"`
	Models         types.Set    `tfsdk:"models"`
	Endpoints      types.Set    `tfsdk:"endpoints"`
	Sources        types.Set    `tfsdk:"sources"`
	ExpiresAt      types.String `tfsdk:"expires_at"`
	WrapFor        types.String `tfsdk:"wrap_for"`
	Overlap        types.String `tfsdk:"overlap"`
	RotateWhen     types.Map    `tfsdk:"rotate_when"`
	Key            types.String `tfsdk:"key"`
	LinkToken      types.String `tfsdk:"link_token"`
	LinkExpiresAt  types.String `tfsdk:"link_expires_at"`
	KeyExpiresAt   types.String `tfsdk:"key_expires_at"`
	Display        types.String `tfsdk:"display"`
	CreatedAt      types.String `tfsdk:"created_at"`
}

const keyResourceDoc = "An API key of a service account. The API shows a key only once, so it is **stored in the state in plain text**. " +
	"Encrypt the state, or set `wrap_for` to store only the token of a single-use link. " +
	"A key's scopes are immutable: changing them replaces the key. Destroying the resource revokes the key immediately. " +
	"Users create personal keys themselves, with `bulkhead key create --personal`."

func (r *keyResource) Schema(_ context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	resp.Schema = schema.Schema{MarkdownDescription: keyResourceDoc, Attributes: attributes{
		"id":              computedString("ID of the key, `key_...`. It changes on rotation."),
		"tenant":          immutableString("Name of the tenant.", true),
		"project":         immutableString("Name of the project.", true),
		"env":             immutableString("`prod`, `test` or `sandbox`.", true),
		"service_account": immutableString("Name of the service account.", true),
		"owner":           defaultedString("Email address of the key's owner. Default: the service account's owner."),
		"service":         defaultedString("Name of the service that uses the key. Default: that of the service account."),
		"label":           immutableString("Free-text description.", false),
		"models":          immutableStringSet("Allowed models. Default: all that the environment allows."),
		"endpoints":       immutableStringSet("Allowed endpoints, such as `chat/completions`. Default: all."),
		"sources":         immutableStringSet("Allowed client addresses and CIDRs. Default: all."),
		"expires_at": schema.StringAttribute{
			Optional: true, MarkdownDescription: "Expiry time in RFC 3339. Default: the latest that policies allow, or never.",
			PlanModifiers: []planmodifier.String{stringplanmodifier.RequiresReplaceIf(expiryChanged, expiryReplaceDoc, expiryReplaceDoc)},
		},
		"wrap_for": optionalString("Deliver the key through a single-use link that is valid for this duration, from `1m` to `168h`. " +
			"Applies when the key is created or rotated."),
		"overlap": optionalString("How long the old key stays valid after a rotation. `0s` revokes it immediately. Default: `24h`."),
		"rotate_when": optionalStringMap("Arbitrary values. Changing any of them rotates the key: " +
			"a successor with the same scopes is created, and the old key expires after `overlap`."),
		"key":             sensitiveString("The secret key. Null with `wrap_for` and after an import."),
		"link_token":      sensitiveString("With `wrap_for`, the single-use token for `bulkhead key unwrap`."),
		"link_expires_at": computedString("When the link expires."),
		"key_expires_at":  computedString("When the key expires. Null means never."),
		"display":         computedString("The key's prefix and last four characters."),
		"created_at":      computedString("When the key was created."),
	}}
}

const expiryReplaceDoc = "changing the expiry time replaces the key"

// computedString returns an attribute that is set when the key is created or rotated; see ModifyPlan.
func computedString(doc string) schema.StringAttribute {
	return schema.StringAttribute{Computed: true, MarkdownDescription: doc}
}

func sensitiveString(doc string) schema.StringAttribute {
	return schema.StringAttribute{Computed: true, Sensitive: true, MarkdownDescription: doc}
}

// defaultedString returns an immutable attribute for which the server provides a default.
func defaultedString(doc string) schema.StringAttribute {
	return schema.StringAttribute{
		Optional: true, Computed: true, MarkdownDescription: doc,
		PlanModifiers: []planmodifier.String{stringplanmodifier.UseStateForUnknown(), stringplanmodifier.RequiresReplace()},
	}
}

func immutableStringSet(doc string) schema.SetAttribute {
	a := optionalStringSet(doc)
	a.PlanModifiers = []planmodifier.Set{setplanmodifier.RequiresReplace()}
	return a
}

// expiryChanged requires a replacement if expires_at denotes another instant, regardless of its time zone.
// For an imported key, which has no expires_at, it compares with the key's actual expiry.
func expiryChanged(ctx context.Context, req planmodifier.StringRequest, resp *stringplanmodifier.RequiresReplaceIfFuncResponse) {
	was := req.StateValue
	if was.IsNull() {
		resp.Diagnostics.Append(req.State.GetAttribute(ctx, path.Root("key_expires_at"), &was)...)
	}
	a, errA := time.Parse(time.RFC3339, was.ValueString())
	b, errB := time.Parse(time.RFC3339, req.PlanValue.ValueString())
	resp.RequiresReplace = errA != nil || errB != nil || !a.Equal(b)
}

// ModifyPlan implements resource.ResourceWithModifyPlan. It keeps the computed attributes of the key, unless
// the plan rotates or replaces it.
func (r *keyResource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	if req.State.Raw.IsNull() || req.Plan.Raw.IsNull() {
		return
	}
	var prior, planned keyModel
	resp.Diagnostics.Append(req.State.Get(ctx, &prior)...)
	resp.Diagnostics.Append(req.Plan.Get(ctx, &planned)...)
	if resp.Diagnostics.HasError() || len(resp.RequiresReplace) > 0 || needsRotation(prior, planned) {
		return
	}
	planned.ID = prior.ID
	planned.Key = prior.Key
	planned.LinkToken = prior.LinkToken
	planned.LinkExpiresAt = prior.LinkExpiresAt
	planned.KeyExpiresAt = prior.KeyExpiresAt
	planned.Display = prior.Display
	planned.CreatedAt = prior.CreatedAt
	resp.Diagnostics.Append(resp.Plan.Set(ctx, planned)...)
}

// needsRotation reports whether rotate_when differs between the state and the plan.
func needsRotation(prior, planned keyModel) bool { return !prior.RotateWhen.Equal(planned.RotateWhen) }

func optionalString(doc string) schema.StringAttribute {
	return schema.StringAttribute{Optional: true, MarkdownDescription: doc}
}

func optionalStringMap(doc string) schema.MapAttribute {
	return schema.MapAttribute{Optional: true, ElementType: types.StringType, MarkdownDescription: doc}
}

func optionalStringSet(doc string) schema.SetAttribute {
	return schema.SetAttribute{Optional: true, ElementType: types.StringType, MarkdownDescription: doc}
}
