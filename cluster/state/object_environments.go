package state

import (
	"fmt"
	"maps"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// maxEnvironmentNamesPerTenant limits how many names other than prod, test and sandbox a tenant can ever give to
// its environments.
const maxEnvironmentNamesPerTenant = 256

// EnvironmentClass returns the class of a tenant's environment, which may have been deleted since. A name that the
// tenant has never used has the strictest class.
func (v *View) EnvironmentClass(id bulkhead.TenantID, name string) manifest.Class {
	var classes manifest.EnvironmentClasses
	if rec, ok := v.tenants.get(string(id)); ok {
		classes = rec.EnvironmentClasses
	}
	return classes.Of(name)
}

// recordEnvironmentClasses stores the classes of a project's environments in the record of its tenant.
//
// Keys, receipts and grants refer to an environment only by name. The class of a name is therefore kept after the
// environment is deleted, so that the retention rules and the access rules of its requests stay the same.
func (t *tx) recordEnvironmentClasses(id bulkhead.TenantID, project *manifest.Project) error {
	rec, err := t.liveTenant(id)
	if err != nil {
		return err
	}

	classes := manifest.EnvironmentClasses{}
	maps.Copy(classes, rec.EnvironmentClasses)
	for _, name := range project.EnvironmentNames() {
		class := project.Environments[name].ClassFor(name)
		if manifest.Class(name).Known() || classes[name] == class {
			continue
		}
		if _, isChange := classes[name]; isChange {
			if err := t.checkClassCanChange(id, name, class); err != nil {
				return err
			}
		}
		classes[name] = class
	}

	if len(classes) > maxEnvironmentNamesPerTenant {
		return bulkhead.NewError(bulkhead.CodeInvalidManifest, fmt.Sprintf(
			"Tenant %s has reached the limit of %d environment names, including those of deleted environments. Reuse an earlier name.",
			quoteTruncated(string(id)), maxEnvironmentNamesPerTenant))
	}
	if !maps.Equal(classes, rec.EnvironmentClasses) {
		rec.EnvironmentClasses = classes
		t.storeTenantAndBumpRev(id, &rec)
	}
	return nil
}

// checkClassCanChange returns an error if one of the tenant's projects still declares another class for the
// environment name, or if the environment has keys, which were issued under the rules of the old class.
func (t *tx) checkClassCanChange(id bulkhead.TenantID, name string, class manifest.Class) error {
	for _, project := range t.ObjectsOf(manifest.KindProject, id) {
		environment, ok := project.Spec.(*manifest.Project).Environments[name]
		if ok && environment.ClassFor(name) != class {
			return bulkhead.NewError(bulkhead.CodeInvalidManifest, fmt.Sprintf(
				"Environment %s cannot have the class %s, because it has the class %s in project %s. "+
					"Use the same class in all projects of the tenant, or another name.",
				quoteTruncated(name), class, environment.ClassFor(name), quoteTruncated(project.Name)))
		}
	}

	keys := t.Keys(id)
	i := slices.IndexFunc(keys, func(k command.Key) bool { return k.Env == name && k.RevokedAt == 0 })
	if i >= 0 {
		return bulkhead.NewError(bulkhead.CodeKeyInUse, fmt.Sprintf(
			"The class of environment %s cannot change while it has keys, such as %s. Revoke them first, or use another name.",
			quoteTruncated(name), quoteTruncated(string(keys[i].ID))))
	}
	return nil
}
