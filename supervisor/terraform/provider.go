package terraform

import (
	"context"
	"errors"
	"os"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/provider/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"
)

// Address is the provider's source address in the registry.
const Address = "registry.opentofu.org/bulkhead-ai/bulkhead"

// Config configures the provider.
type Config struct {
	Version string              // version of the provider binary
	Getenv  func(string) string // defaults to os.Getenv
}

// New returns the Bulkhead provider.
func New(cfg Config) provider.Provider {
	if cfg.Getenv == nil {
		cfg.Getenv = os.Getenv
	}
	return &bulkheadProvider{cfg}
}

type bulkheadProvider struct{ cfg Config }

// providerModel holds the attributes of the provider block.
type providerModel struct {
	Addrs     types.List   `tfsdk:"addrs"`
	Token     types.String `tfsdk:"token"`
	TokenFile types.String `tfsdk:"token_file"`
	CAFile    types.String `tfsdk:"ca_file"`
	Reason    types.String `tfsdk:"reason"`
}

// Metadata implements provider.Provider.
func (p *bulkheadProvider) Metadata(_ context.Context, _ provider.MetadataRequest, resp *provider.MetadataResponse) {
	resp.TypeName, resp.Version = "bulkhead", p.cfg.Version
}

// Schema implements provider.Provider.
func (p *bulkheadProvider) Schema(_ context.Context, _ provider.SchemaRequest, resp *provider.SchemaResponse) {
	resp.Schema = schema.Schema{
		MarkdownDescription: "Manages Bulkhead through its admin API. Resources have the same fields as the manifests of `bulkhead apply`.",
		Attributes: map[string]schema.Attribute{
			"addrs": schema.ListAttribute{
				Optional: true, ElementType: types.StringType,
				MarkdownDescription: "Admin API addresses, tried in order. Default: `BULKHEAD_ADDR` (comma-separated), or " +
					client.DefaultAddr + ".",
			},
			"token": schema.StringAttribute{
				Optional: true, Sensitive: true,
				MarkdownDescription: "The node's admin token or a user's access token. Default: `BULKHEAD_TOKEN`.",
				Validators:          []validator.String{stringvalidator.ConflictsWith(path.MatchRoot("token_file"))},
			},
			"token_file": schema.StringAttribute{Optional: true, MarkdownDescription: "File with the token. It must have mode 0600."},
			"ca_file": schema.StringAttribute{Optional: true,
				MarkdownDescription: "PEM file with trusted CA certificates. Default: the system's."},
			"reason": schema.StringAttribute{Optional: true,
				MarkdownDescription: "Reason to record in the audit log for every change."},
		},
	}
}

// Configure implements provider.Provider.
func (p *bulkheadProvider) Configure(ctx context.Context, req provider.ConfigureRequest, resp *provider.ConfigureResponse) {
	var s providerModel
	resp.Diagnostics.Append(req.Config.Get(ctx, &s)...)
	if resp.Diagnostics.HasError() {
		return
	}
	if !req.Config.Raw.IsFullyKnown() {
		resp.Diagnostics.AddError("The provider's configuration is not known yet",
			"It depends on a value that is known only after an apply. Apply that first (-target), or set BULKHEAD_ADDR and BULKHEAD_TOKEN.")
		return
	}
	addrs, err := p.addrs(ctx, s)
	if err != nil {
		resp.Diagnostics.AddAttributeError(path.Root("addrs"), "No admin address", err.Error())
		return
	}
	token, err := p.token(s)
	if err != nil {
		resp.Diagnostics.AddError("No admin token", err.Error())
		return
	}
	c, err := client.New(client.Config{
		Addrs: addrs, Token: token, Reason: s.Reason.ValueString(), CAFile: s.CAFile.ValueString(),
		Hints: client.Hints{Addr: "BULKHEAD_ADDR or addrs", Token: "BULKHEAD_TOKEN, token and token_file",
			Reason: "the provider's reason", CA: "ca_file"},
	})
	if err != nil {
		resp.Diagnostics.AddAttributeError(path.Root("ca_file"), "Invalid CA file", err.Error())
		return
	}
	resp.ResourceData = c
}

func (p *bulkheadProvider) addrs(ctx context.Context, s providerModel) ([]string, error) {
	var list []string
	if ds := s.Addrs.ElementsAs(ctx, &list, false); ds.HasError() {
		return nil, errors.New(ds.Errors()[0].Detail())
	}
	if len(list) == 0 {
		list = strings.FieldsFunc(p.cfg.Getenv("BULKHEAD_ADDR"), func(r rune) bool { return r == ',' })
	}
	if len(list) == 0 {
		list = []string{client.DefaultAddr}
	}
	for i := range list {
		var err error
		if list[i], err = client.ParseAddr(list[i]); err != nil {
			return nil, err
		}
	}
	return list, nil
}

func (p *bulkheadProvider) token(s providerModel) (string, error) {
	if file := s.TokenFile.ValueString(); file != "" {
		return wire.ReadToken(file)
	}
	token := s.Token.ValueString()
	if token == "" {
		token = strings.TrimSpace(p.cfg.Getenv("BULKHEAD_TOKEN"))
	}
	if token == "" {
		return "", errors.New("set BULKHEAD_TOKEN, token or token_file")
	}
	return token, nil
}

// Resources implements provider.Provider.
func (p *bulkheadProvider) Resources(context.Context) []func() resource.Resource {
	out := []func() resource.Resource{func() resource.Resource { return new(keyResource) }}
	for _, k := range resourceKinds() {
		out = append(out, func() resource.Resource { return &objectResource{resourceKind: k} })
	}
	return out
}

// DataSources implements provider.Provider. There are none, because objects refer to each other by name.
func (p *bulkheadProvider) DataSources(context.Context) []func() datasource.DataSource { return nil }
