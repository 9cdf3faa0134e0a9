package state

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// checkReferences returns an error if the command leaves an object that refers to a missing object.
// It runs inside the state machine, so no other command can interleave, and its rules must never
// change. manifest.Check runs before the proposal, checks more and may become stricter.
func (t *tx) checkReferences(cmd *command.Apply) error {
	var err error
	check := func(o *manifest.Object) bool {
		missing := t.missingReference(o, cmd)
		switch {
		case missing == "":
		case len(cmd.Upsert) == 0:
			err = bulkhead.NewError(bulkhead.CodeStillReferenced,
				"Nothing was deleted, because "+quoteTruncated(o.String())+" refers to "+missing+". Change or delete that object first.")
		default:
			err = bulkhead.NewError(bulkhead.CodeInvalidManifest, o.String()+" refers to "+missing+", which does not exist.")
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

// missingReference describes the first object that o refers to and that does not exist after the
// command. It returns "" if all exist.
func (t *tx) missingReference(o *manifest.Object, cmd *command.Apply) string {
	has := func(ref manifest.Ref) bool { _, ok := t.objects.get(refKey(ref)); return ok }
	visible := func(kind manifest.Kind, name string) bool { // owned by the platform or by o's tenant
		return has(manifest.Ref{Kind: kind, Name: name}) || has(manifest.Ref{Kind: kind, Tenant: o.Tenant, Name: name})
	}
	if o.Tenant != "" && !has(tenantRef(o.Tenant)) {
		return "tenant " + quoteTruncated(string(o.Tenant))
	}
	switch s := o.Spec.(type) {
	case *manifest.Project:
		for _, env := range s.EnvironmentNames() {
			for _, model := range s.Environments[env].Models {
				if !visible(manifest.KindRoute, model) && !t.providerListsModel(o.Tenant, model) {
					return "route " + quoteTruncated(model)
				}
			}
		}
	case *manifest.ServiceAccount:
		if !has(manifest.Ref{Kind: manifest.KindProject, Tenant: o.Tenant, Name: o.Project}) {
			return "project " + quoteTruncated(o.Project)
		}
	case *manifest.Provider:
		// The set of built-in adapters can grow, but replaying old commands must give the same result, so this
		// rule does not use the current list (manifest.LinkedIn). Providers of the remaining built-in adapters
		// are validated before the command is proposed.
		plugin := manifest.Ref{Kind: manifest.KindPlugin, Name: s.Adapter}
		alwaysBuiltIn := s.Adapter == "openai" || s.Adapter == "echo"
		pluginMissing := s.Plugin && !has(plugin)
		pluginDeleted := !alwaysBuiltIn && slices.Contains(cmd.Delete, plugin)
		if pluginMissing || pluginDeleted {
			return "plugin " + quoteTruncated(s.Adapter)
		}
	case *manifest.Model:
		if !has(claimRef(o.Tenant, s.Claim)) {
			return "slice claim " + quoteTruncated(s.Claim)
		}
		if s.Weights != "" && !visible(manifest.KindWeights, s.Weights) {
			return "weights " + quoteTruncated(s.Weights)
		}
	case *manifest.Route:
		for _, target := range s.Targets {
			if !visible(manifest.KindProvider, target.Provider) && !visible(manifest.KindModel, target.Provider) {
				return "provider " + quoteTruncated(target.Provider)
			}
		}
	}
	return ""
}

// providerListsModel reports whether a provider of the tenant or the platform lists the model as
// usable without a route. A provider that offers the models of its preset counts for every name, because the catalog
// differs between builds.
func (t *tx) providerListsModel(tenant bulkhead.TenantID, model string) (found bool) {
	t.objects.scanPrefix(string(manifest.KindProvider)+"\x00", func(_ string, o *object) bool {
		p := o.Object.Spec.(*manifest.Provider)
		isVisible := o.Object.Tenant == "" || o.Object.Tenant == tenant
		offersModel := p.OffersPresetModels() || slices.Contains(p.Models, model)
		found = isVisible && offersModel
		return !found
	})
	return found
}
