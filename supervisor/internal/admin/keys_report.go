package admin

import (
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
)

// keyOf returns the public properties of a key.
func keyOf(v *state.View, k *command.Key) wire.Key {
	last, requests := v.LastUsed(k.ID)
	return wire.Key{
		ID: k.ID, Display: k.Display, Tenant: k.Tenant, Project: k.Project, Env: k.Env,
		ServiceAccount: k.Account, Owner: k.Owner, Label: k.Label, Service: k.Service, Personal: k.Personal,
		Models: k.Models, Endpoints: k.Endpoints, Sources: k.Sources, CreatedBy: k.CreatedBy,
		CreatedAt: timeOf(k.CreatedAt), ExpiresAt: timeOf(k.ExpiresAt), RevokedAt: timeOf(k.RevokedAt),
		LastUsed: timeOf(last), Requests: requests, Successor: k.Successor, Predecessor: k.Predecessor, Imported: k.Imported, Limits: k.Limits, Suspended: k.Suspended,
	}
}

// live reports whether a key is neither revoked nor expired.
func live(k *command.Key, nowMS int64) bool {
	return k.RevokedAt == 0 && (k.ExpiresAt == 0 || k.ExpiresAt > nowMS)
}

// rotations returns the replaced and the foreign keys that still work, ordered by expiry. Keys without
// an expiry come last.
func rotations(v *state.View, usage Usage, now time.Time, see func(*command.Key) bool) ([]wire.Rotation, error) {
	out := []wire.Rotation{}
	q := ledger.Query{By: []string{"key", "day"}, From: now.UTC().Format(time.DateOnly), Now: now}
	used := map[string]int{} // where in out a replaced key is that is in use
	v.RangeKeys(func(k *command.Key) bool {
		if (k.Successor != "" || k.Imported) && live(k, now.UnixMilli()) && see(k) {
			r := rotationOf(v, k)
			if r.InUse && k.Successor != "" {
				used[string(k.ID)] = len(out)
				q.From, q.AllowedTenants = min(q.From, rotationDay(v, &r)), append(q.AllowedTenants, k.Tenant)
			}
			out = append(out, r)
		}
		return true
	})
	if len(used) > 0 {
		slices.Sort(q.AllowedTenants)
		q.AllowedTenants = slices.Compact(q.AllowedTenants)
		rows, err := usage.Report(q)
		if err != nil {
			return nil, err
		}
		for i := range rows {
			if at, ok := used[rows[i].Values[0]]; ok && rows[i].Values[1] >= rotationDay(v, &out[at]) {
				out[at].RequestsSince += rows[i].Requests
			}
		}
	}
	slices.SortStableFunc(out, func(a, b wire.Rotation) int {
		switch {
		case a.EndsAt.Equal(b.EndsAt):
			return 0
		case a.EndsAt.IsZero():
			return 1
		case b.EndsAt.IsZero():
			return -1
		}
		return a.EndsAt.Compare(b.EndsAt)
	})
	return out, nil
}

// rotationOf returns the rotation of k, but RequestsSince only of a foreign key without a successor.
func rotationOf(v *state.View, k *command.Key) wire.Rotation {
	last, requests := v.LastUsed(k.ID)
	successor, rotated := v.Key(k.Successor)
	if rotated {
		requests = 0
	}
	return wire.Rotation{
		ID: k.ID, Display: k.Display, Successor: k.Successor, Tenant: k.Tenant, Project: k.Project, Env: k.Env,
		ServiceAccount: k.Account, Owner: k.Owner,
		RotatedAt: timeOf(successor.CreatedAt), EndsAt: timeOf(k.ExpiresAt), LastUsed: timeOf(last),
		InUse: last > successor.CreatedAt, RequestsSince: requests,
	}
}

// rotationDay returns the day of a rotation in the tenant's time zone.
func rotationDay(v *state.View, r *wire.Rotation) string {
	return r.RotatedAt.In(ledger.TimeZone(v, r.Tenant)).Format(time.DateOnly)
}

// timeOf returns the time of ms, which are Unix milliseconds, in whole seconds: their
// texts in JSON all have the same length, so they sort as the times do. 0 is no time.
func timeOf(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC().Truncate(time.Second)
}
