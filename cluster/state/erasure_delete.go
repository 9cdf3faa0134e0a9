package state

import (
	"encoding/json"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// forgetTenant deletes a tenant's data from the state, except sums of its usage, its
// ledger's position and its audit trail. Its keys stay without their hashes, because bills and
// logs refer to them for ever.
func (t *tx) forgetTenant(id bulkhead.TenantID) error {
	t.objects.scan("", func(key string, o *object) bool {
		if tenantOf(o.Object.Ref) == id {
			t.objects = t.objects.del(key)
		}
		return true
	})
	t.dropTenant(id)
	t.forgetUsage(id)
	t.partCorrections(id, string(id))
	t.rangeTenantKeys(id, func(old *command.Key) bool {
		if len(old.Hash) > 0 {
			t.hashes = t.hashes.del(string(old.Hash))
			k := *old
			k.Hash = nil
			t.putKey(&k)
		}
		return true
	})
	t.wraps.scan("", func(key string, w *command.CreateWrappedKey) bool {
		if w.Tenant == id {
			t.wraps = t.wraps.del(key)
		}
		return true
	})
	t.grants.prefix(grantKey(id, ""), func(key string, _ *command.AccessGrant) bool {
		t.grants = t.grants.del(key)
		return true
	})
	t.prices.prefix(string(manifest.KindPriceBook)+"\x00"+string(id)+"\x00", func(key string, _ *oldBook) bool { t.prices = t.prices.del(key); return true })
	return t.forgetAnswers(id)
}

// forgetAnswers deletes key hashes, sealed secrets and the sealed data key of a tenant
// from the stored results of commands. The results themselves stay, so that a repeated
// command is not applied again.
func (t *tx) forgetAnswers(id bulkhead.TenantID) error {
	var err error
	t.done.byID.scan("", func(_ string, d *done) bool {
		if d.Tenant == id {
			err = t.forgetAnswer(d)
		}
		return err == nil
	})
	return err
}

func (t *tx) forgetAnswer(d *done) error {
	result, err := t.answer(d)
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
		return fmt.Errorf("forget the answer of command %s: %w", d.ID, err)
	}
	clean := *d
	clean.Result = raw
	t.done = t.done.replace(&clean)
	return nil
}
