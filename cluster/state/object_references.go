package state

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// checkReferences returns an error if the command leaves an object that names a missing
// one. It runs when the command is applied, so no other command can come in between,
// and it must never change. manifest.Check runs before the proposal, checks more and
// may become stricter.
func (t *tx) checkReferences(cmd *command.Apply) error {
	var err error
	check := func(o *manifest.Object) bool {
		if missing := t.missing(o, cmd); missing != "" && len(cmd.Upsert) == 0 {
			err = bulkhead.NewError(bulkhead.CodeStillReferenced, "Nothing was deleted, for "+quote(o.Ref.String())+" names "+missing+".")
		} else if missing != "" {
			err = bulkhead.NewError(bulkhead.CodeInvalidManifest, o.Ref.String()+" names "+missing+", which does not exist.")
		}
		return err == nil
	}
	for i := range cmd.Upsert {
		if !check(&cmd.Upsert[i]) {
			return err
		}
	}
	if len(cmd.Delete) > 0 {
		t.objects.scan("", func(_ string, o *object) bool { return check(&o.Object) })
	}
	return err
}

// missing returns the first object that o names and that does not exist after the
// command, or "" if all exist.
func (t *tx) missing(o *manifest.Object, cmd *command.Apply) string {
	has := func(ref manifest.Ref) bool { _, ok := t.objects.get(refKey(ref)); return ok }
	visible := func(kind manifest.Kind, name string) bool { // for the object's tenant
		return has(manifest.Ref{Kind: kind, Name: name}) || has(manifest.Ref{Kind: kind, Tenant: o.Tenant, Name: name})
	}
	if o.Tenant != "" && !has(tenantRef(o.Tenant)) {
		return "tenant " + quote(string(o.Tenant))
	}
	switch s := o.Spec.(type) {
	case *manifest.Project:
		for _, env := range [...]string{"prod", "test", "sandbox"} {
			for _, model := range s.Environments[env].Models {
				if !visible(manifest.KindRoute, model) && !t.unrouted(o.Tenant, model) {
					return "route " + quote(model)
				}
			}
		}
	case *manifest.ServiceAccount:
		if !has(manifest.Ref{Kind: manifest.KindProject, Tenant: o.Tenant, Name: o.Project}) {
			return "project " + quote(o.Project)
		}
	case *manifest.Provider:
		plugin := manifest.Ref{Kind: manifest.KindPlugin, Name: s.Adapter}
		linked := s.Adapter == "openai" || s.Adapter == "echo" // adapters that only some builds include are checked before the proposal
		if s.Plugin && !has(plugin) || !linked && slices.Contains(cmd.Delete, plugin) {
			return "plugin " + quote(s.Adapter)
		}
	case *manifest.Model:
		if !has(claimRef(o.Tenant, s.Claim)) {
			return "slice claim " + quote(s.Claim)
		}
		if s.Weights != "" && !visible(manifest.KindWeights, s.Weights) {
			return "weights " + quote(s.Weights)
		}
	case *manifest.Route:
		for _, target := range s.Targets {
			if !visible(manifest.KindProvider, target.Provider) && !visible(manifest.KindModel, target.Provider) {
				return "provider " + quote(target.Provider)
			}
		}
	}
	return ""
}

// unrouted reports whether a provider of the tenant or of the platform has the model in the
// list of those that need no route.
func (t *tx) unrouted(tenant bulkhead.TenantID, model string) (found bool) {
	t.objects.prefix(string(manifest.KindProvider)+"\x00", func(_ string, o *object) bool {
		p := o.Object.Spec.(*manifest.Provider)
		found = (o.Object.Tenant == "" || o.Object.Tenant == tenant) && slices.Contains(p.Models, model)
		return !found
	})
	return found
}
