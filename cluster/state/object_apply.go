package state

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

const (
	maxObjectRefFieldBytes  = 256 // maximum length of any part of a Ref in bytes
	maxAPIKeysListedInError = 20  // maximum number of keys listed in an error
)

// applyObjects atomically deletes and then upserts manifest objects. It returns an error if an
// object would afterward refer to a missing one.
func (t *tx) applyObjects(cmd *command.Apply) (res ApplyResult, err error) {
	if cmd.IfDigest != "" && cmd.IfDigest != t.ApplyDigest(cmd) {
		return res, PlanChangedError()
	}
	if err := checkRefs(cmd); err != nil {
		return res, err
	}
	for _, ref := range cmd.Delete {
		if err := t.deleteObject(ref); err != nil {
			return res, err
		}
		res.Deleted = append(res.Deleted, ref)
	}
	for _, o := range cmd.Upsert {
		t.transferKeyOwnership(&o)
		if err := t.upsertObject(o, &res); err != nil {
			return res, err
		}
	}
	if len(res.Created)+len(res.Updated)+len(res.Deleted) == 0 {
		return res, nil
	}
	if err := t.checkReferences(cmd); err != nil {
		return res, err
	}
	for _, o := range cmd.Upsert {
		if project, ok := o.Spec.(*manifest.Project); ok {
			if err := t.recordEnvironmentClasses(o.Tenant, project); err != nil {
				return res, err
			}
		}
	}
	return res, t.checkKeysNotOrphaned(&res)
}

// checkRefs returns an error if the command names an object twice, or with characters that would
// break the order of the tree keys. Apply.Check does not cover these cases.
func checkRefs(cmd *command.Apply) error {
	var seen tree[bool]
	for _, ref := range cmd.Delete {
		if err := checkRef(&seen, ref); err != nil {
			return err
		}
	}
	for _, o := range cmd.Upsert {
		if err := checkRef(&seen, o.Ref); err != nil {
			return err
		}
		if o.Spec == nil {
			return bulkhead.NewError(bulkhead.CodeInvalidManifest,
				o.String()+": the spec is missing or belongs to another kind")
		}
	}
	return nil
}

// checkRef validates one reference and adds it to seen.
func checkRef(seen *tree[bool], ref manifest.Ref) error {
	for _, part := range [...]string{string(ref.Kind), string(ref.Tenant), ref.Project, ref.Name} {
		isModelName := ref.Kind == manifest.KindRoute && bulkhead.ValidModel(part) // may contain spaces and non-ASCII letters
		if !isModelName && !isPrintableASCII(part, maxObjectRefFieldBytes) {
			return bulkhead.NewError(bulkhead.CodeInvalidManifest,
				"A name contains characters that are not allowed; "+manifest.NameHint+".")
		}
	}
	if ref.Kind == manifest.KindTenant && (!bulkhead.ValidName(ref.Name) || ref.Tenant != "" || ref.Project != "") {
		return bulkhead.NewError(bulkhead.CodeInvalidManifest, ref.String()+": the tenant name is not valid; "+manifest.NameHint)
	}
	key := refKey(ref)
	if _, twice := seen.get(key); twice || ref.Name == "" {
		return bulkhead.NewError(bulkhead.CodeInvalidManifest, ref.String()+": the name is empty or occurs twice")
	}
	*seen = seen.put(key, true)
	return nil
}

func (t *tx) deleteObject(ref manifest.Ref) error {
	key := refKey(ref)
	o, ok := t.objects.get(key)
	if !ok {
		return bulkhead.CodeObjectNotFound.Errorf("%s was not found.", ref)
	}
	if err := t.savePriceBookVersion(o, new(manifest.PriceBook)); err != nil {
		return err
	}
	t.objects = t.objects.del(key)
	// Receipts refer to price book versions forever, and uncommitted receipts may name a deleted provider.
	if ref.Kind == manifest.KindPriceBook || ref.Kind == manifest.KindProvider || ref.Kind == manifest.KindModel {
		t.deletedObjectGenerations = t.deletedObjectGenerations.put(key, o.Meta.Generation)
	}
	if ref.Kind == manifest.KindTenant {
		if err := t.checkTenantHasNoData(bulkhead.TenantID(ref.Name)); err != nil {
			return err
		}
		t.dropTenant(bulkhead.TenantID(ref.Name))
	}
	t.bumpDependentTenantRevs(ref)
	return nil
}

// checkTenantHasNoData returns an error if a tenant has data. Such a tenant can be deleted only by
// an erasure, which records the requester and certifies the destruction.
func (t *tx) checkTenantHasNoData(id bulkhead.TenantID) error {
	if err := t.checkNoLegalHold(id); err != nil {
		return err
	}
	rec, ok := t.tenants.get(string(id))
	if ok && (rec.Erasing || len(rec.DataKey) > 0 || rec.AppliedSeq > 0 || rec.TreeSize > 0) {
		return bulkhead.NewError(bulkhead.CodeUseTenantDelete, "Tenant "+quoteTruncated(string(id))+
			" has data. Delete it with: bulkhead tenant delete "+string(id))
	}
	return nil
}

func (t *tx) upsertObject(o manifest.Object, res *ApplyResult) error {
	key, revision := refKey(o.Ref), o.Revision
	o.Revision = 0
	old, exists := t.objects.get(key)
	if exists {
		same, err := sameSpec(old.Object, o)
		if err != nil {
			return err
		}
		if same {
			res.Unchanged = append(res.Unchanged, o.Ref)
			return nil
		}
		if revision != 0 && revision != old.Meta.Generation {
			return bulkhead.NewError(bulkhead.CodeObjectChanged,
				o.String()+" has changed since it was read. Get it again, or omit its revision to replace it.")
		}
		if book, ok := o.Spec.(*manifest.PriceBook); ok {
			if err := t.savePriceBookVersion(old, book); err != nil {
				return err
			}
		}
		meta := Meta{
			Generation: old.Meta.Generation + 1,
			CreatedAt:  old.Meta.CreatedAt,
			UpdatedAt:  t.nowMillis,
			LaunchedAt: old.Meta.LaunchedAt,
		}
		t.objects = t.objects.put(key, &object{o, meta})
		res.Updated = append(res.Updated, o.Ref)
		t.bumpDependentTenantRevs(o.Ref)
		return nil
	}
	last, _ := t.deletedObjectGenerations.get(key)
	t.deletedObjectGenerations = t.deletedObjectGenerations.del(key)
	t.objects = t.objects.put(key, &object{o, Meta{Generation: last + 1, CreatedAt: t.nowMillis, UpdatedAt: t.nowMillis}})
	if o.Kind == manifest.KindTenant {
		if _, ok := t.runningErasure(bulkhead.TenantID(o.Name)); ok {
			return tenantErasingError(bulkhead.TenantID(o.Name))
		}
		if err := t.createTenant(bulkhead.TenantID(o.Name)); err != nil {
			return err
		}
	}
	res.Created = append(res.Created, o.Ref)
	t.bumpDependentTenantRevs(o.Ref)
	return nil
}

// bumpDependentTenantRevs raises the revision (Rev) of every tenant whose configuration depends on the object. A
// changed slice claim loses its binding, which was made for the previous spec.
func (t *tx) bumpDependentTenantRevs(ref manifest.Ref) {
	if ref.Kind == manifest.KindSliceClaim {
		t.gpuSliceAllocations = t.gpuSliceAllocations.del(gpuAllocationKey(ref.Tenant, ref.Name))
	}
	switch id := tenantOf(ref); {
	case id != "":
		t.bumpTenantRev(id)
	default:
		t.platformConfigRevision = t.appliedIndex
		t.change.platformChanged = true
	}
}

// tenantOf returns the tenant that an object belongs to, "" for the platform.
func tenantOf(ref manifest.Ref) bulkhead.TenantID {
	if ref.Kind == manifest.KindTenant {
		return bulkhead.TenantID(ref.Name)
	}
	return ref.Tenant
}

// sameSpec reports whether two objects have the same JSON encoding, which is how they are stored
// and replicated.
func sameSpec(a, b manifest.Object) (bool, error) {
	ja, err := json.Marshal(a)
	if err != nil {
		return false, fmt.Errorf("encode %s: %w", a.Ref, err)
	}
	jb, err := json.Marshal(b)
	if err != nil {
		return false, fmt.Errorf("encode %s: %w", b.Ref, err)
	}
	return bytes.Equal(ja, jb), nil
}

// checkKeysNotOrphaned returns an error if the change would remove the tenant, project, environment
// or account of an unrevoked key. Such a key must be revoked first, so that its users get a clear
// error.
func (t *tx) checkKeysNotOrphaned(res *ApplyResult) error {
	var tenants tree[bool]
	for _, refs := range [...][]manifest.Ref{res.Updated, res.Deleted} {
		for _, ref := range refs {
			switch ref.Kind {
			case manifest.KindTenant, manifest.KindProject, manifest.KindServiceAccount:
				tenants = tenants.put(string(tenantOf(ref)), true)
			}
		}
	}
	var keys []string
	var reason error
	tenants.scan("", func(id string, _ bool) bool {
		t.rangeTenantKeys(bulkhead.TenantID(id), func(k *command.Key) bool {
			if k.RevokedAt == 0 {
				if _, orphaned := t.serviceAccountOf(k); orphaned != nil {
					keys, reason = append(keys, quoteTruncated(string(k.ID))), orphaned
				}
			}
			return true
		})
		return true
	})
	if len(keys) == 0 {
		return nil
	}
	text := "Key " + keys[0] + " belongs to an object that would be deleted. Revoke it first."
	if more := len(keys) - maxAPIKeysListedInError; more > 0 {
		keys = append(keys[:maxAPIKeysListedInError], strconv.Itoa(more)+" more")
	}
	if len(keys) > 1 {
		text = "These keys belong to objects that would be deleted: " + strings.Join(keys, ", ") + ". Revoke them first."
	}
	return bulkhead.NewError(bulkhead.CodeKeyInUse, text).WithCause(reason)
}

func (t *tx) recordLaunchCheck(cmd *command.RecordLaunchCheck) error {
	key := refKey(manifest.Ref{Kind: manifest.KindProject, Tenant: cmd.Tenant, Name: cmd.Project})
	old, ok := t.objects.get(key)
	if !ok {
		return bulkhead.CodeProjectNotFound.Errorf("The tenant has no project %s.", quoteTruncated(cmd.Project))
	}
	o := *old
	o.Meta.LaunchedAt = t.nowMillis
	t.objects = t.objects.put(key, &o)
	return nil
}
