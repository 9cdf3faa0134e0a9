package terraform_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/terraform"
	"github.com/hashicorp/terraform-plugin-framework/providerserver"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// fakeTofuCore drives the provider through the plugin protocol as OpenTofu (the Terraform fork) does, but in
// this process.
type fakeTofuCore struct {
	t       *testing.T
	server  tfprotov6.ProviderServer
	schemas map[string]*tfprotov6.Schema
}

// newFakeTofuCore returns a fakeTofuCore whose provider is connected to f.
func newFakeTofuCore(t *testing.T, f *admintest.Fixture) *fakeTofuCore {
	t.Helper()
	c := newUnconfiguredCore(t, func(string) string { return "" })
	if err := c.configure(fmt.Sprintf(`{"addrs": [%q], "token": %q}`, f.URL, admintest.Token)); err != nil {
		t.Fatal(err)
	}
	return c
}

func newUnconfiguredCore(t *testing.T, getenv func(string) string) *fakeTofuCore {
	t.Helper()
	c := &fakeTofuCore{t: t, server: providerserver.NewProtocol6(terraform.New(terraform.Config{Version: "test", Getenv: getenv}))()}
	got, err := c.server.GetProviderSchema(t.Context(), &tfprotov6.GetProviderSchemaRequest{})
	if err := diagnosticsError(err, got.Diagnostics); err != nil {
		t.Fatal(err)
	}
	c.schemas = got.ResourceSchemas
	c.schemas[""] = got.Provider
	return c
}

// errorDiagnostics holds the error diagnostics of one step.
type errorDiagnostics []*tfprotov6.Diagnostic

func (f errorDiagnostics) Error() string {
	var lines []string
	for _, d := range f {
		lines = append(lines, fmt.Sprintf("%s: %s: %s", d.Attribute, d.Summary, d.Detail))
	}
	return strings.Join(lines, "\n")
}

func diagnosticsError(err error, ds []*tfprotov6.Diagnostic) error {
	var bad errorDiagnostics
	for _, d := range ds {
		if d.Severity == tfprotov6.DiagnosticSeverityError {
			bad = append(bad, d)
		}
	}
	if err != nil || bad == nil {
		return err
	}
	return bad
}

func (c *fakeTofuCore) resourceType(name string) tftypes.Object {
	return c.schemas[name].ValueType().(tftypes.Object)
}

// parseConfig converts JSON to a configuration of the named resource. Omitted attributes are null.
func (c *fakeTofuCore) parseConfig(name, config string) tftypes.Value {
	c.t.Helper()
	dec := json.NewDecoder(strings.NewReader(config))
	dec.UseNumber()
	var got any
	if err := dec.Decode(&got); err != nil {
		c.t.Fatalf("%s: %v", config, err)
	}
	return valueOf(c.t, c.resourceType(name), got)
}

func valueOf(t *testing.T, want tftypes.Type, got any) tftypes.Value {
	t.Helper()
	switch g := got.(type) {
	case nil:
		return tftypes.NewValue(want, nil)
	case []any:
		var element tftypes.Type
		switch w := want.(type) {
		case tftypes.List:
			element = w.ElementType
		case tftypes.Set:
			element = w.ElementType
		default:
			t.Fatalf("got a list, want %s", want)
		}
		vs := []tftypes.Value{}
		for _, e := range g {
			vs = append(vs, valueOf(t, element, e))
		}
		return tftypes.NewValue(want, vs)
	case map[string]any:
		vs := map[string]tftypes.Value{}
		switch w := want.(type) {
		case tftypes.Map:
			for k, e := range g {
				vs[k] = valueOf(t, w.ElementType, e)
			}
		case tftypes.Object:
			for k, at := range w.AttributeTypes {
				vs[k] = valueOf(t, at, g[k])
				delete(g, k)
			}
			for k := range g {
				t.Fatalf("there is no attribute %q", k)
			}
		default:
			t.Fatalf("got an object, want %s", want)
		}
		return tftypes.NewValue(want, vs)
	case json.Number:
		n, err := g.Int64()
		if err != nil {
			t.Fatal(err)
		}
		return tftypes.NewValue(want, n)
	}
	return tftypes.NewValue(want, got)
}

func toDynamicValue(t *testing.T, v tftypes.Value) *tfprotov6.DynamicValue {
	t.Helper()
	d, err := tfprotov6.NewDynamicValue(v.Type(), v)
	if err != nil {
		t.Fatal(err)
	}
	return &d
}

func fromDynamicValue(t *testing.T, d *tfprotov6.DynamicValue, typ tftypes.Type) tftypes.Value {
	t.Helper()
	v, err := d.Unmarshal(typ)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func (c *fakeTofuCore) configure(config string) error {
	v := toDynamicValue(c.t, c.parseConfig("", config))
	checked, err := c.server.ValidateProviderConfig(c.t.Context(), &tfprotov6.ValidateProviderConfigRequest{Config: v})
	if err := diagnosticsError(err, checked.Diagnostics); err != nil {
		return err
	}
	created, err := c.server.ConfigureProvider(c.t.Context(), &tfprotov6.ConfigureProviderRequest{Config: v})
	return diagnosticsError(err, created.Diagnostics)
}

// plan returns the planned state, and whether the resource must be replaced.
func (c *fakeTofuCore) plan(name string, config, before tftypes.Value) (planned tftypes.Value, replace bool, err error) {
	c.t.Helper()
	if !config.IsNull() {
		if err := c.validate(name, config); err != nil {
			return before, false, err
		}
	}
	got, err := c.server.PlanResourceChange(c.t.Context(), &tfprotov6.PlanResourceChangeRequest{
		TypeName: name, PriorState: toDynamicValue(c.t, before), Config: toDynamicValue(c.t, config),
		ProposedNewState: toDynamicValue(c.t, c.proposedState(name, config, before)),
	})
	if err := diagnosticsError(err, got.Diagnostics); err != nil {
		return before, false, err
	}
	return fromDynamicValue(c.t, got.PlannedState, c.resourceType(name)), len(got.RequiresReplace) > 0, nil
}

func (c *fakeTofuCore) validate(name string, config tftypes.Value) error {
	got, err := c.server.ValidateResourceConfig(c.t.Context(), &tfprotov6.ValidateResourceConfigRequest{
		TypeName: name, Config: toDynamicValue(c.t, config),
		ClientCapabilities: &tfprotov6.ValidateResourceConfigClientCapabilities{WriteOnlyAttributesAllowed: true},
	})
	return diagnosticsError(err, got.Diagnostics)
}

// proposedState builds the proposed new state as OpenTofu does: the configuration, with computed attributes
// taken from the prior state or unknown.
func (c *fakeTofuCore) proposedState(name string, config, before tftypes.Value) tftypes.Value {
	if config.IsNull() {
		return config
	}
	had, fields := map[string]tftypes.Value{}, map[string]tftypes.Value{}
	if err := config.As(&fields); err != nil {
		c.t.Fatal(err)
	}
	fields = maps.Clone(fields)
	if !before.IsNull() {
		if err := before.As(&had); err != nil {
			c.t.Fatal(err)
		}
	}
	for _, a := range c.schemas[name].Block.Attributes {
		switch {
		case a.WriteOnly:
			fields[a.Name] = tftypes.NewValue(a.ValueType(), nil)
		case a.Computed && fields[a.Name].IsNull() && before.IsNull():
			fields[a.Name] = tftypes.NewValue(a.ValueType(), tftypes.UnknownValue)
		case a.Computed && fields[a.Name].IsNull():
			fields[a.Name] = had[a.Name]
		}
	}
	return tftypes.NewValue(config.Type(), fields)
}

// apply plans and applies a change. A null prior state creates the resource and a null config destroys it.
func (c *fakeTofuCore) apply(name string, config, before tftypes.Value) (tftypes.Value, error) {
	c.t.Helper()
	planned, replace, err := c.plan(name, config, before)
	if err != nil {
		return before, err
	}
	if replace {
		if _, err := c.apply(name, c.nullValue(name), before); err != nil {
			return before, err
		}
		return c.apply(name, config, c.nullValue(name))
	}
	created, err := c.server.ApplyResourceChange(c.t.Context(), &tfprotov6.ApplyResourceChangeRequest{
		TypeName: name, PriorState: toDynamicValue(c.t, before), PlannedState: toDynamicValue(c.t, planned), Config: toDynamicValue(c.t, config),
	})
	if err := diagnosticsError(err, created.Diagnostics); err != nil {
		return before, err
	}
	after := fromDynamicValue(c.t, created.NewState, c.resourceType(name))
	if !after.IsFullyKnown() {
		c.t.Errorf("%s: the state has unknown values: %s", name, after)
	}
	c.checkMatchesPlan(name, planned, after)
	return after, nil
}

// checkMatchesPlan fails if the new state contradicts the plan, which OpenTofu treats as a provider bug.
func (c *fakeTofuCore) checkMatchesPlan(name string, planned, after tftypes.Value) {
	c.t.Helper()
	diffs, err := planned.Diff(after)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, d := range diffs {
		if d.Value1 != nil && d.Value1.IsFullyKnown() && d.Value2 != nil {
			c.t.Errorf("%s: planned %s, then %s", name, d.Value1, d.Value2)
		}
	}
}

func (c *fakeTofuCore) nullValue(name string) tftypes.Value {
	return tftypes.NewValue(c.resourceType(name), nil)
}

// create applies a configuration that must be accepted.
func (c *fakeTofuCore) create(name, config string) tftypes.Value {
	c.t.Helper()
	v, err := c.apply(name, c.parseConfig(name, config), c.nullValue(name))
	if err != nil {
		c.t.Fatalf("create %s %s: %v", name, config, err)
	}
	return v
}

func (c *fakeTofuCore) update(name, config string, before tftypes.Value) tftypes.Value {
	c.t.Helper()
	v, err := c.apply(name, c.parseConfig(name, config), before)
	if err != nil {
		c.t.Fatalf("update %s %s: %v", name, config, err)
	}
	return v
}

func (c *fakeTofuCore) destroy(name string, before tftypes.Value) {
	c.t.Helper()
	if _, err := c.apply(name, c.nullValue(name), before); err != nil {
		c.t.Fatalf("destroy %s: %v", name, err)
	}
}

// applyExpectingError applies a change that must fail, and returns its diagnostics.
func (c *fakeTofuCore) applyExpectingError(name string, config, before tftypes.Value) errorDiagnostics {
	c.t.Helper()
	_, err := c.apply(name, config, before)
	f, ok := errors.AsType[errorDiagnostics](err)
	if !ok {
		c.t.Fatalf("%s was accepted or failed with another error: %v", name, err)
	}
	return f
}

func (c *fakeTofuCore) read(name string, state tftypes.Value) tftypes.Value {
	c.t.Helper()
	got, err := c.server.ReadResource(c.t.Context(), &tfprotov6.ReadResourceRequest{TypeName: name, CurrentState: toDynamicValue(c.t, state)})
	if err := diagnosticsError(err, got.Diagnostics); err != nil {
		c.t.Fatalf("read %s: %v", name, err)
	}
	return fromDynamicValue(c.t, got.NewState, c.resourceType(name))
}

func (c *fakeTofuCore) importResource(name, id string) (tftypes.Value, error) {
	c.t.Helper()
	got, err := c.server.ImportResourceState(context.Background(), &tfprotov6.ImportResourceStateRequest{TypeName: name, ID: id})
	if err := diagnosticsError(err, got.Diagnostics); err != nil {
		return tftypes.Value{}, err
	}
	return c.read(name, fromDynamicValue(c.t, got.ImportedResources[0].State, c.resourceType(name))), nil
}

// expectEmptyPlan fails if the configuration would change the state.
func (c *fakeTofuCore) expectEmptyPlan(name, config string, state tftypes.Value) {
	c.t.Helper()
	planned, replace, err := c.plan(name, c.parseConfig(name, config), state)
	if err != nil {
		c.t.Fatalf("plan %s: %v", name, err)
	}
	if diffs, err := state.Diff(planned); err != nil || len(diffs) > 0 || replace {
		c.t.Errorf("%s: a plan after the apply is not empty: %v %v", name, diffs, err)
	}
}

// stringAttr returns a string attribute of v, or "" if it is null.
func stringAttr(t *testing.T, v tftypes.Value, name string) string {
	t.Helper()
	var fields map[string]tftypes.Value
	if err := v.As(&fields); err != nil {
		t.Fatal(err)
	}
	var s *string
	if err := fields[name].As(&s); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	if s == nil {
		return ""
	}
	return *s
}
