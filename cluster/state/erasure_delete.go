package state

import (
	"encoding/json"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// deleteErasedTenant deletes a tenant's data from the state, except its usage totals, the position up to which
// its usage is committed and its audit log. Its keys stay without their hashes, because bills and logs refer
// to them.
func (t *tx) deleteErasedTenant(id bulkhead.TenantID) error {
	t.objects.scan("", func(key string, o *object) bool {
		if tenantOf(o.Object.Ref) == id {
			t.objects = t.objects.del(key)
		}
		return true
	})
	t.dropTenant(id)
	t.anonymizeUsage(id)
	t.moveAndAnonymizeCorrections(id, string(id))
	t.rangeTenantKeys(id, func(old *command.Key) bool {
		if len(old.Hash) > 0 {
			t.keyIDsByHash = t.keyIDsByHash.del(string(old.Hash))
			k := *old
			k.Hash = nil
			t.putKey(&k)
		}
		return true
	})
	t.oneTimeKeyDeliveries.scan("", func(key string, w *command.CreateWrappedKey) bool {
		if w.Tenant == id {
			t.oneTimeKeyDeliveries = t.oneTimeKeyDeliveries.del(key)
		}
		return true
	})
	t.logAccessGrants = t.logAccessGrants.delPrefix(grantKey(id, ""))
	t.priceHistory = t.priceHistory.delPrefix(priceBookPrefix(id))
	return t.redactCachedResults(id)
}

// redactCachedResults removes a tenant's secrets (API key hashes, encrypted API keys and its encrypted data
// key) from the cached command results. The cache entries stay, so that a retried command is still not applied
// again.
func (t *tx) redactCachedResults(id bulkhead.TenantID) error {
	var err error
	t.commandResults.byID.scan("", func(_ string, d *cachedResult) bool {
		if d.Tenant == id {
			err = t.redactCachedResult(d)
		}
		return err == nil
	})
	return err
}

// redactCachedResult removes the secret from one cached result.
func (t *tx) redactCachedResult(d *cachedResult) error {
	result, err := t.decodeResult(d)
	if err != nil {
		return err
	}
	switch r := result.(type) {
	case command.Key:
		r.Hash = nil
		result = r
	case command.DataKey:
		result = command.DataKey{}
	case []byte:
		result = []byte(nil)
	default:
		return nil
	}
	raw, err := json.Marshal(result)
	if err != nil {
		return fmt.Errorf("redact the result of command %s: %w", d.ID, err)
	}
	clean := *d
	clean.Result = raw
	t.commandResults = t.commandResults.replace(&clean)
	return nil
}
