package state

import (
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Index returns the index of the last command that the view contains.
func (v *View) Index() uint64 { return v.appliedIndex }

// Time returns the highest timestamp of any command so far, or the zero time before the
// first command.
func (v *View) Time() time.Time {
	if v.clockMillis == 0 {
		return time.Time{}
	}
	return time.UnixMilli(v.clockMillis).UTC()
}

// Objects lists the objects of a kind, sorted by tenant, project and name.
func (v *View) Objects(kind manifest.Kind) []manifest.Object {
	var out []manifest.Object
	v.objects.scanPrefix(string(kind)+"\x00", func(_ string, o *object) bool {
		out = append(out, o.Object)
		return true
	})
	return out
}

// ObjectsOf returns the objects of a kind that belong to a tenant, or to the platform if tenant is
// empty. They are sorted by project and name.
func (v *View) ObjectsOf(kind manifest.Kind, tenant bulkhead.TenantID) []manifest.Object {
	var out []manifest.Object
	v.objects.scanPrefix(string(kind)+"\x00"+string(tenant)+"\x00", func(_ string, o *object) bool {
		out = append(out, o.Object)
		return true
	})
	return out
}

// AllObjects lists every object, sorted by kind, tenant, project and name.
func (v *View) AllObjects() []manifest.Object {
	out := make([]manifest.Object, 0, v.objects.len())
	v.objects.scan("", func(_ string, o *object) bool {
		out = append(out, o.Object)
		return true
	})
	return out
}

// Object returns the object that ref names. It reports false if there is none.
func (v *View) Object(ref manifest.Ref) (manifest.Object, Meta, bool) {
	o, ok := v.objects.get(refKey(ref))
	if !ok {
		return manifest.Object{}, Meta{}, false
	}
	return o.Object, o.Meta, true
}

// Tenant returns the tenant with this ID. It reports false if there is none or if it
// was deleted.
func (v *View) Tenant(id bulkhead.TenantID) (Tenant, bool) {
	t, ok := v.tenants.get(string(id))
	o, found := v.objects.get(refKey(tenantRef(id)))
	if !ok || !found || t.Deleted {
		return Tenant{}, false
	}
	return Tenant{
		ID: id, Spec: *o.Object.Spec.(*manifest.Tenant), CreatedAt: o.Meta.CreatedAt, Rev: max(t.Rev, v.platformConfigRevision),
		Suspended: t.Suspended, Erasing: t.Erasing, EnvironmentClasses: t.EnvironmentClasses,
		Epoch: t.Epoch, Node: t.Node, Assigned: t.Assigned, PublicKey: t.PublicKey,
		DataKey: t.DataKey, ShareID: t.ShareID, Slot: t.Slot, LogGeneration: t.Log,
		AppliedSeq: t.AppliedSeq, TreeSize: t.TreeSize, TreeRoot: t.TreeRoot, Frontier: t.Frontier,
		Voters: t.Voters, Learners: t.Learners,
	}, true
}

// TenantsAtCardinalityLimit returns the tenants that have reached their limit of new usage rows for
// the current UTC day. Their further usage is merged into rows with the model OtherName.
func (v *View) TenantsAtCardinalityLimit() (out []bulkhead.TenantID) {
	v.tenants.scan("", func(id string, t *tenant) bool {
		if t.atCardinalityLimit(v.clockMillis) {
			out = append(out, bulkhead.TenantID(id))
		}
		return true
	})
	return out
}

// Tenants returns the IDs of all tenants, sorted. Deleted tenants are left out.
func (v *View) Tenants() []bulkhead.TenantID {
	out := make([]bulkhead.TenantID, 0, v.tenants.len())
	v.tenants.scan("", func(id string, t *tenant) bool {
		if !t.Deleted {
			out = append(out, bulkhead.TenantID(id))
		}
		return true
	})
	return out
}

// RangeTenantSpecs calls fn with the spec of every tenant, sorted by ID. fn must not modify spec.
func (v *View) RangeTenantSpecs(fn func(id bulkhead.TenantID, spec *manifest.Tenant)) {
	v.objects.scanPrefix(string(manifest.KindTenant)+"\x00", func(_ string, o *object) bool {
		fn(bulkhead.TenantID(o.Object.Name), o.Object.Spec.(*manifest.Tenant))
		return true
	})
}

// Keys returns the keys of a tenant, including revoked ones, sorted by ID.
func (v *View) Keys(tenant bulkhead.TenantID) []command.Key {
	var out []command.Key
	v.rangeTenantKeys(tenant, func(k *command.Key) bool {
		out = append(out, copyKey(k))
		return true
	})
	return out
}

func (v *View) rangeTenantKeys(tenant bulkhead.TenantID, fn func(k *command.Key) bool) {
	v.keysByTenant.scanPrefix(string(tenant)+"\x00", func(_ string, k *command.Key) bool { return fn(k) })
}

// Key returns the key with this ID, even if it is revoked. It reports false if there is
// none.
func (v *View) Key(id bulkhead.KeyID) (command.Key, bool) {
	k, ok := v.keys.get(string(id))
	if !ok {
		return command.Key{}, false
	}
	return copyKey(k), true
}

// copyKey returns a copy of k with cloned slices, so that callers cannot modify the shared state.
func copyKey(k *command.Key) command.Key {
	c := *k
	c.Hash = slices.Clone(k.Hash)
	c.Models = slices.Clone(k.Models)
	c.Endpoints = slices.Clone(k.Endpoints)
	c.Sources = slices.Clone(k.Sources)
	return c
}

// KeyCount returns the number of keys, including revoked ones.
func (v *View) KeyCount() int { return v.keys.len() }

// RangeKeys calls fn for every key, sorted by ID, until fn returns false. fn must not
// modify k.
func (v *View) RangeKeys(fn func(k *command.Key) bool) {
	v.keys.scan("", func(_ string, k *command.Key) bool { return fn(k) })
}

// Usage calls fn for every usage row, sorted by tenant, project, environment, account,
// key, model, day and currency, until fn returns false.
func (v *View) Usage(fn func(row UsageRow) bool) {
	var r UsageRow
	v.usage.scan("", func(key string, p packedTotals) bool { return fn(*r.unpack(key, p)) })
}

// UsageOf calls fn for every usage row of a tenant, sorted as by Usage, until fn
// returns false.
func (v *View) UsageOf(tenant bulkhead.TenantID, fn func(row UsageRow) bool) {
	var r UsageRow
	v.usage.scanPrefix(string(tenant)+"\x00", func(key string, p packedTotals) bool { return fn(*r.unpack(key, p)) })
}

// refKey returns the tree key of an object; objects are sorted by kind, tenant, project
// and name. No part contains NUL.
func refKey(r manifest.Ref) string {
	return string(r.Kind) + "\x00" + string(r.Tenant) + "\x00" + r.Project + "\x00" + r.Name
}

func tenantRef(id bulkhead.TenantID) manifest.Ref {
	return manifest.Ref{Kind: manifest.KindTenant, Name: string(id)}
}

// tenantAPIKeyTreeKey returns the key under which an API key is stored in View.keysByTenant.
func tenantAPIKeyTreeKey(tenant bulkhead.TenantID, id bulkhead.KeyID) string {
	return string(tenant) + "\x00" + string(id)
}
