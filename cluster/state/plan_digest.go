package state

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// The digests in this file let a command apply only to the state that a user has reviewed. The state
// machine compares them, so every build must compute them in the same way.

// PlanChangedError returns the error for a confirmed plan that no longer matches the state.
func PlanChangedError() error {
	return bulkhead.NewError(bulkhead.CodePlanChanged,
		"Nothing was changed, because the plan is no longer the one that was confirmed. Review the new plan and confirm again.")
}

// ApplyDigest identifies the current versions of the objects that cmd deletes or upserts. It changes if
// one of them is created, updated or deleted.
func (v *View) ApplyDigest(cmd *command.Apply) string {
	hash := sha256.New()
	for _, ref := range cmd.Delete {
		v.writeObjectVersion(hash, ref)
	}
	for _, object := range cmd.Upsert {
		v.writeObjectVersion(hash, object.Ref)
	}
	return hex.EncodeToString(hash.Sum(nil))
}

// InventoryDigest identifies the objects and unrevoked keys of a tenant, or of the whole cluster if
// tenant is empty. Usage and audit records do not affect it.
func (v *View) InventoryDigest(tenant bulkhead.TenantID) string {
	hash := sha256.New()
	for _, object := range v.AllObjects() {
		if tenant == "" || tenantOf(object.Ref) == tenant {
			v.writeObjectVersion(hash, object.Ref)
		}
	}
	v.RangeKeys(func(key *command.Key) bool {
		if key.RevokedAt == 0 && (tenant == "" || key.Tenant == tenant) {
			fmt.Fprintf(hash, "key %q\n", key.ID)
		}
		return true
	})
	return hex.EncodeToString(hash.Sum(nil))
}

// writeObjectVersion writes a line that identifies the stored version of an object, or its absence. The
// creation time distinguishes an object from an earlier one with the same name and generation.
func (v *View) writeObjectVersion(w io.Writer, ref manifest.Ref) {
	_, meta, _ := v.Object(ref)
	fmt.Fprintf(w, "object %q %q %q %q %d %d\n", ref.Kind, ref.Tenant, ref.Project, ref.Name, meta.Generation, meta.CreatedAt)
}
