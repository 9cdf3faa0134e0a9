package state

import (
	"cmp"
	"math"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// maxPersonalKeyLifetimeMillis is the maximum lifetime of an API key that belongs to a user, in milliseconds.
const maxPersonalKeyLifetimeMillis = 30 * dayMillis

// keyStats holds the usage statistics of one key, derived from its receipts.
type keyStats struct {
	Key      bulkhead.KeyID `json:"key"`
	Last     int64          `json:"last"`     // arrival of the latest request, Unix milliseconds
	Requests int64          `json:"requests"` // number of requests so far
}

// rotateKey creates the successor of a key and sets when the old key expires. One
// command does both, so that no client is ever without a key. The successor gets the
// models, endpoints and sources of the old key.
func (t *tx) rotateKey(cmd *command.RotateKey) (made command.Key, err error) {
	old, ok := t.keys.get(string(cmd.Old))
	if !ok {
		return made, bulkhead.CodeKeyNotFound.Errorf("API key %s was not found.", quoteTruncated(string(cmd.Old)))
	}
	if err := t.checkRotatable(old); err != nil {
		return made, err
	}
	k := cmd.Key
	if k.Tenant != old.Tenant || k.Project != old.Project || k.Env != old.Env || k.Account != old.Account {
		return made, invalidCommandError("key", "The successor must have the same tenant, project, environment and account as the old key.")
	}
	if cmd.OldExpiresAt < 0 {
		return made, invalidCommandError("old_expires_at", "Times must not be negative.")
	}
	k.Models, k.Endpoints = old.Models, old.Endpoints
	k.Sources, k.Limits = old.Sources, old.Limits
	k.Personal = old.Personal
	k.Owner = cmp.Or(k.Owner, old.Owner)
	k.Service = cmp.Or(k.Service, old.Service)
	k.Label = cmp.Or(k.Label, old.Label)
	k.Predecessor = old.ID
	t.tenantWithSecretsInResult = k.Tenant
	if made, err = t.addKey(k); err != nil {
		return made, err
	}
	ended := *old
	ended.Successor = made.ID
	if end := cmd.OldExpiresAt; end != 0 {
		if ended.ExpiresAt == 0 || end < ended.ExpiresAt {
			ended.ExpiresAt = end
		}
		if end <= t.nowMillis {
			ended.RevokedAt = max(t.nowMillis, 1) // no overlap: revoke the key now, which also ends running streams
		}
	}
	t.putKey(&ended)
	return made, nil
}

// checkRotatable returns an error if the key is revoked, expired, suspended or already rotated.
func (t *tx) checkRotatable(old *command.Key) error {
	switch {
	case old.RevokedAt != 0:
		return bulkhead.NewError(bulkhead.CodeKeyRevoked, "Key "+quoteTruncated(string(old.ID))+" is revoked and cannot be rotated.")
	case old.ExpiresAt != 0 && old.ExpiresAt <= t.nowMillis:
		return bulkhead.NewError(bulkhead.CodeKeyRevoked, "Key "+quoteTruncated(string(old.ID))+" has expired and cannot be rotated.")
	case old.Suspended:
		return bulkhead.CodeKeySuspended.Errorf("Key %s is suspended.", quoteTruncated(string(old.ID)))
	case old.Successor != "":
		return bulkhead.NewError(bulkhead.CodeKeyRotated,
			"Key "+quoteTruncated(string(old.ID))+" was already rotated to "+
				quoteTruncated(string(old.Successor))+". Rotate that key instead.")
	}
	return nil
}

// checkPersonalKey returns an error if a personal API key is for an environment of the class prod or is
// valid for more than 30 days.
func (t *tx) checkPersonalKey(k *command.Key) error {
	switch {
	case !k.Personal:
		return nil
	case t.EnvironmentClass(k.Tenant, k.Env) == manifest.ClassProd:
		return invalidCommandError("env", "A personal key cannot be used in an environment of the class prod.")
	case k.ExpiresAt == 0 || k.ExpiresAt > t.nowMillis+maxPersonalKeyLifetimeMillis:
		return invalidCommandError("expires_at", "A personal key must expire within 30 days.")
	}
	return nil
}

// addKeyStats adds the usage sum s to the statistics of the API key that s names, and returns the updated tree
// uses. The time of the last use is capped at the command's time, in case the worker's clock is ahead.
func (t *tx) addKeyStats(uses tree[*keyStats], s *receipt.Sum) tree[*keyStats] {
	u, ok := uses.get(s.Key)
	if !ok {
		u = &keyStats{Key: bulkhead.KeyID(s.Key)}
		if old, known := t.keyStats.get(s.Key); known {
			*u = *old
		}
		uses = uses.put(s.Key, u)
	}
	u.Last = max(u.Last, min(s.Last, t.nowMillis))
	u.Requests += min(s.Requests, math.MaxInt64-u.Requests)
	return uses
}

// LastUsed returns the arrival time of a key's latest committed request in Unix milliseconds, and
// the number of its committed requests. Both are 0 for an unused key. Receipts are committed
// shortly after their request.
func (v *View) LastUsed(id bulkhead.KeyID) (ms int64, requests int64) {
	u, ok := v.keyStats.get(string(id))
	if !ok {
		return 0, 0
	}
	return u.Last, u.Requests
}
