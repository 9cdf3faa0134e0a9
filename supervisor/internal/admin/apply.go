package admin

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/alerting"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

// applyInput is the input of apply. aboutApply stores the plan in it, so that the
// handler executes exactly the plan that was authorized and recorded.
type applyInput struct {
	WriteInput
	Body     wire.Apply
	plan     manifest.Plan
	desired  []manifest.Object
	refused  []manifest.Problem
	warnings []string
}

func (a *API) applyRoutes() {
	apply := operation("apply", http.MethodPost, "/apply", "Put desired state in force, all or nothing")
	apply.MaxBodyBytes = 2 * state.MaxSize // the answer to a larger one is the same, but clearer
	guarded(a, apply, a.aboutApply, a.apply)
	guarded(a, operation("delete-object", http.MethodDelete, "/objects", "Delete one object that nothing refers to"), a.aboutDelete, a.deleteObject)
}

// aboutApply computes the plan, and returns its subject. Callers other than platform
// administrators may name only objects that their roles may write, and those that they may read
// and do not change.
func (a *API) aboutApply(ctx context.Context, in *applyInput) (subject, error) {
	m := subject{object: "desired state"}
	if in.Body.DryRun {
		m.object = "dry run"
	}
	refs := make([]manifest.Ref, len(in.Body.Objects))
	for i, o := range in.Body.Objects {
		refs[i] = o.Ref
	}
	m.tenants, m.platform = placesOf(refs)
	current := a.cfg.Cluster.State().View().AllObjects()
	if err := a.mayWrite(ctx, "apply", &m, a.changing(ctx, current, in.Body.Objects)); err != nil {
		return m, err
	}
	in.desired = slices.Clone(in.Body.Objects)
	in.refused = a.keepCredentials(current, in.desired)
	in.refused = append(in.refused, checkZones(in.desired)...)
	in.refused = append(in.refused, checkTwice(in.desired)...)
	in.refused = append(in.refused, checkVersions(a.cfg.Cluster.State().View(), in.desired)...)
	in.refused = append(in.refused, checkEndpoints(in.desired)...)
	in.refused = append(in.refused, providers.Check(in.desired)...)
	in.refused = append(in.refused, alerting.Validate(in.desired)...)
	in.plan = manifest.Diff(within(principalOf(ctx), current, refs, m.tenants), in.desired, in.Body.Prune)
	if err := errors.Join(mayReach(ctx, current, in.desired), mayRun(ctx, current, in.desired)); err != nil {
		return m, err
	}
	result := manifest.Overlay(current, in.desired, in.plan.Pruned)
	in.refused = append(in.refused, manifest.Check(result)...)
	named := map[manifest.Ref]bool{}
	for _, ref := range refs {
		named[ref] = true
	}
	for _, p := range manifest.Warnings(result, func(ref manifest.Ref) bool {
		return named[ref] || named[manifest.Ref{Kind: manifest.KindTenant, Name: string(ref.Tenant)}]
	}) {
		in.warnings = append(in.warnings, p.String())
	}
	if len(in.refused) == 0 {
		in.warnings = append(in.warnings, jumps(current, in.desired)...)
	}
	changed := slices.Concat(in.plan.Created, in.plan.Updated, in.plan.Pruned)
	if len(in.refused) > 0 || len(changed) == 0 {
		return m, nil // the attempt is recorded in the log of every tenant named
	}
	m.tenants, m.platform = placesOf(changed)
	if !in.Body.DryRun {
		m.changed = slices.SortedFunc(slices.Values(changed), manifest.CompareRefs)
	}
	for _, ref := range in.plan.Created {
		if ref.Kind == manifest.KindTenant {
			m.begins = append(m.begins, bulkhead.TenantID(ref.Name))
		}
	}
	before, after := pick(current, changed), pick(in.desired, changed)
	m.before, m.after = changes{before, in.Body.DryRun}, changes{after, in.Body.DryRun}
	m.part = func(t bulkhead.TenantID) (any, any) {
		return changes{only(before, t), in.Body.DryRun}, changes{only(after, t), in.Body.DryRun}
	}
	return m, nil
}

// changing returns the objects that the caller changes, or may not read. An object with a
// credential counts as changed: whether it is the stored one is not to be found out so.
func (a *API) changing(ctx context.Context, current, desired []manifest.Object) []manifest.Ref {
	p, rule := principalOf(ctx), a.rules["list-objects"]
	if slices.Contains(p.Platform, access.PlatformAdmin) {
		return nil // who may write everything
	}
	stored := map[manifest.Ref]manifest.Object{}
	for _, o := range current {
		if s, ok := o.Spec.(manifest.CredentialHolder); ok {
			o.Spec = s.WithSecret(nil)
		}
		stored[o.Ref] = o
	}
	var out []manifest.Ref
	for _, o := range desired {
		if old, ok := stored[o.Ref]; !ok || !manifest.Equal(old, o) || !rule.AllowsRow(p, tenantOf(o.Ref), "", "") {
			out = append(out, o.Ref)
		}
	}
	return out
}

// mayWrite returns an error if the caller's roles do not allow writing all of refs. The
// error is errHidden if the caller may not see one of the tenants in m.
func (a *API) mayWrite(ctx context.Context, action string, m *subject, refs []manifest.Ref) error {
	p := principalOf(ctx)
	if slices.Contains(p.Platform, access.PlatformAdmin) {
		return nil
	}
	switch verdict, _ := a.rules[action].Decide(p, access.Resource{Tenants: m.tenants}); verdict {
	case access.Hide:
		return errHidden
	case access.Deny:
		return denied("%s", mayNot(a.rules[action], p))
	}
	for _, ref := range refs {
		if ref.Tenant == "" || !access.CanWrite(p.Tenants[ref.Tenant], ref.Kind) {
			return denied("your role may not write %s", ref)
		}
	}
	return nil
}

// mayReach returns an error if a caller who is no platform administrator lets an
// object reach private addresses or be hosting: own. Objects that already may can be applied again,
// with the same address.
func mayReach(ctx context.Context, current, desired []manifest.Object) error {
	if slices.Contains(principalOf(ctx).Platform, access.PlatformAdmin) {
		return nil
	}
	own := func(s manifest.Spec) bool {
		p, ok := s.(*manifest.Provider)
		return ok && p.Hosting == manifest.HostingOwn
	}
	stored := map[manifest.Ref]manifest.Spec{}
	for _, o := range current {
		stored[o.Ref] = o.Spec
	}
	for _, o := range desired {
		url, private := reach(o.Spec)
		was, allowed := reach(stored[o.Ref])
		if private && (!allowed || was != url) || own(o.Spec) && (!own(stored[o.Ref]) || was != url) {
			return denied("only a platform administrator may let %s reach private addresses, or be hosting: own, at this address", o.Ref)
		}
	}
	return nil
}

// checkVersions returns a problem for each of the desired Instructions that has the version of the
// stored one and another text or other terms. Receipts could not tell the two apart.
func checkVersions(view *state.View, desired []manifest.Object) (problems []manifest.Problem) {
	for _, o := range desired {
		next, ok := o.Spec.(*manifest.Instructions)
		if !ok {
			continue
		}
		stored, _, _ := view.Object(o.Ref)
		if old, ok := stored.Spec.(*manifest.Instructions); ok && old.Version == next.Version && (old.Text != next.Text || !maps.Equal(old.Terms, next.Terms)) {
			problems = append(problems, manifest.Problem{Ref: o.Ref, Field: "spec.version", Reason: "stands for another text or other terms in the log; raise it"})
		}
	}
	return problems
}

// mayRun returns an error if a caller who is no platform administrator lets a model run a
// program of the host. Models that already run one can be applied again with it.
func mayRun(ctx context.Context, current, desired []manifest.Object) error {
	if slices.Contains(principalOf(ctx).Platform, access.PlatformAdmin) {
		return nil
	}
	allowed := map[manifest.Ref]manifest.Argv{}
	for _, o := range current {
		if m, ok := o.Spec.(*manifest.Model); ok {
			allowed[o.Ref] = m.Command
		}
	}
	for _, o := range desired {
		if m, ok := o.Spec.(*manifest.Model); ok && len(m.Command) > 0 && !slices.Equal(allowed[o.Ref], m.Command) {
			return denied("only a platform administrator may let %s run this command", o.Ref)
		}
	}
	return nil
}

// within returns the objects that a plan for p may compare with, and so delete. For
// platform administrators these are all objects. For others they are the desired ones, and those of the
// named tenants whose kinds their role may write.
func within(p access.Principal, current []manifest.Object, desired []manifest.Ref, named []bulkhead.TenantID) []manifest.Object {
	if slices.Contains(p.Platform, access.PlatformAdmin) {
		return current
	}
	var out []manifest.Object
	for _, o := range current {
		if slices.Contains(desired, o.Ref) || o.Tenant != "" && slices.Contains(named, o.Tenant) && access.CanWrite(p.Tenants[o.Tenant], o.Kind) {
			out = append(out, o)
		}
	}
	return out
}

// apply executes the plan: it proposes only the objects that change. The state machine
// checks them again, since another apply may have come first.
func (a *API) apply(ctx context.Context, in *applyInput) (*reply[wire.Applied], error) {
	if len(in.refused) > 0 {
		return nil, refuse(in.refused)
	}
	out := answer(wire.Applied{Plan: in.plan, DryRun: in.Body.DryRun, Warnings: in.warnings})
	if in.plan.Empty() {
		return out, nil
	}
	cmd := &command.Apply{Delete: in.plan.Pruned}
	for _, o := range in.desired {
		if !slices.Contains(in.plan.Unchanged, o.Ref) {
			cmd.Upsert = append(cmd.Upsert, o)
		}
	}
	touched := slices.Concat(in.plan.Created, in.plan.Updated, in.plan.Pruned)
	now := a.cfg.Cluster.State().View()
	after, err := now.DryRun(cmd)
	if err != nil {
		return nil, a.fail("apply", err)
	}
	out.Body.Effects = effects(now, after, time.Now())
	if out.Body.DryRun = in.Body.DryRun || in.Body.DryRunIfDestructive && len(out.Body.Effects)+len(in.plan.Pruned) > 0; out.Body.DryRun {
		return out, nil
	}
	_, err = a.propose(ctx, "apply", in.op(), cmd, a.tenantsOf(touched)...)
	return out, err
}

type deleteInput struct {
	WriteInput
	Kind    string `query:"kind" required:"true" maxLength:"63"`
	Tenant  string `query:"tenant" maxLength:"63"`
	Project string `query:"project" maxLength:"63"`
	Name    string `query:"name" required:"true" maxLength:"256"`
}

func (in *deleteInput) ref() (manifest.Ref, error) {
	kind, err := parseKind(in.Kind)
	return manifest.Ref{Kind: kind, Tenant: bulkhead.TenantID(in.Tenant), Project: in.Project, Name: in.Name}, err
}

func (a *API) aboutDelete(ctx context.Context, in *deleteInput) (subject, error) {
	ref, err := in.ref()
	if err != nil {
		return subject{}, err
	}
	m := subject{object: ref.String()}
	m.tenants, m.platform = placesOf([]manifest.Ref{ref})
	if err := a.mayWrite(ctx, "delete-object", &m, []manifest.Ref{ref}); err != nil {
		return m, err
	}
	if o, _, ok := a.cfg.Cluster.State().View().Object(ref); ok {
		m.before = withoutSecrets(o)
	}
	return m, nil
}

func (a *API) deleteObject(ctx context.Context, in *deleteInput) (*struct{}, error) {
	ref, err := in.ref()
	if err != nil {
		return nil, err
	}
	_, err = a.propose(ctx, "delete "+string(ref.Kind), in.op(), &command.Apply{Delete: []manifest.Ref{ref}}, a.tenantsOf([]manifest.Ref{ref})...)
	return nil, err
}

// placesOf returns the tenants to which refs belong, sorted and without duplicates.
// platform is true if some of refs belong to the platform.
func placesOf(refs []manifest.Ref) (tenants []bulkhead.TenantID, platform bool) {
	for _, ref := range refs {
		if t := tenantOf(ref); t != "" {
			tenants = append(tenants, t)
		} else {
			platform = true
		}
	}
	slices.Sort(tenants)
	return slices.Compact(tenants), platform
}

// changes is the list of changed objects that an event shows.
type changes struct {
	objects []manifest.Object // without secrets
	dryRun  bool
}

// MarshalJSON implements json.Marshaler.
func (c changes) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct {
		DryRun  bool              `json:"dry_run,omitempty"`
		Objects []manifest.Object `json:"objects"`
	}{c.dryRun, append([]manifest.Object{}, c.objects...)})
}

// brief implements brief: it returns the name and hash of each object.
func (c changes) brief() any {
	type digest struct {
		Object string `json:"object"`
		SHA256 string `json:"sha256"`
	}
	out := struct {
		DryRun  bool     `json:"dry_run,omitempty"`
		Count   int      `json:"count"`
		Objects []digest `json:"objects"`
	}{DryRun: c.dryRun, Count: len(c.objects), Objects: []digest{}}
	for _, o := range c.objects {
		raw, err := json.Marshal(o)
		if err != nil {
			raw = nil
		}
		sum := sha256.Sum256(raw)
		out.Objects = append(out.Objects, digest{o.Ref.String(), hex.EncodeToString(sum[:])})
	}
	return out
}

func pick(objects []manifest.Object, refs []manifest.Ref) []manifest.Object {
	wanted := make(map[manifest.Ref]bool, len(refs))
	for _, ref := range refs {
		wanted[ref] = true
	}
	var out []manifest.Object
	for _, o := range objects {
		if wanted[o.Ref] {
			out = append(out, withoutSecrets(o))
		}
	}
	manifest.Sort(out)
	return out
}

func only(objects []manifest.Object, tenant bulkhead.TenantID) []manifest.Object {
	var out []manifest.Object
	for _, o := range objects {
		if tenantOf(o.Ref) == tenant {
			out = append(out, o)
		}
	}
	return out
}
