package admin

import (
	"context"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
)

// forEachVisibleKey calls fn for each key that passes the optional tenant filter and that the caller may see.
func forEachVisibleKey(ctx context.Context, view *state.View, tenantFilter string, fn func(*command.Key)) {
	caller := authz.CallerFrom(ctx)
	view.RangeKeys(func(key *command.Key) bool {
		class := view.EnvironmentClass(key.Tenant, key.Env)
		if matchesFilter(tenantFilter, key.Tenant) && caller.CanSeeRow(key.Tenant, class, key.Owner) {
			fn(key)
		}
		return true
	})
}

func (h *keyHandlers) listKeys(ctx context.Context, in *tenantFilterInput) (*response[wire.Keys], error) {
	view := h.stateSnapshot()
	keys := []wire.Key{}
	forEachVisibleKey(ctx, view, in.Tenant, func(key *command.Key) {
		keys = append(keys, toWireKey(view, key))
	})
	return respond(wire.Keys{Keys: keys}), nil
}

// toWireKey returns the properties of a key that are not secret.
func toWireKey(view *state.View, key *command.Key) wire.Key {
	lastUsed, requests := view.LastUsed(key.ID)
	return wire.Key{
		ID:             key.ID,
		Display:        key.Display,
		Tenant:         key.Tenant,
		Project:        key.Project,
		Env:            key.Env,
		ServiceAccount: key.Account,
		Owner:          key.Owner,
		Label:          key.Label,
		Service:        key.Service,
		Personal:       key.Personal,
		Models:         key.Models,
		Endpoints:      key.Endpoints,
		Sources:        key.Sources,
		CreatedBy:      key.CreatedBy,
		CreatedAt:      timeFromMillis(key.CreatedAt),
		ExpiresAt:      timeFromMillis(key.ExpiresAt),
		RevokedAt:      timeFromMillis(key.RevokedAt),
		Suspended:      key.Suspended,
		LastUsed:       timeFromMillis(lastUsed),
		Requests:       requests,
		Successor:      key.Successor,
		Predecessor:    key.Predecessor,
		Imported:       key.Imported,
		Limits:         key.Limits,
	}
}

// isKeyActive reports whether a key is neither revoked nor expired.
func isKeyActive(key *command.Key, now time.Time) bool {
	return key.RevokedAt == 0 && (key.ExpiresAt == 0 || key.ExpiresAt > now.UnixMilli())
}

// listRotations returns the rotated and imported keys that are still active, ordered by expiry.
func (h *keyHandlers) listRotations(ctx context.Context, in *tenantFilterInput) (*response[wire.Rotations], error) {
	view := h.stateSnapshot()
	now := time.Now()
	rotations := []wire.Rotation{}
	forEachVisibleKey(ctx, view, in.Tenant, func(key *command.Key) {
		isBeingReplaced := key.Successor != "" || key.Imported
		if isBeingReplaced && isKeyActive(key, now) {
			rotations = append(rotations, toWireRotation(view, key))
		}
	})

	if err := h.countRequestsSinceRotation(view, rotations, now); err != nil {
		return nil, h.toHTTPError("count requests of rotated keys", err)
	}
	slices.SortStableFunc(rotations, compareRotationExpiry)
	return respond(wire.Rotations{Rotations: rotations}), nil
}

// toWireRotation converts a rotated or imported API key to its entry in the list of rotations. For an imported
// key that has not been rotated, RequestsSince is the key's total number of requests. For rotated keys it is 0
// until countRequestsSinceRotation fills it in.
func toWireRotation(view *state.View, key *command.Key) wire.Rotation {
	lastUsed, requests := view.LastUsed(key.ID)
	successor, isRotated := view.Key(key.Successor)
	if isRotated {
		requests = 0
	}
	return wire.Rotation{
		ID:             key.ID,
		Display:        key.Display,
		Successor:      key.Successor,
		Tenant:         key.Tenant,
		Project:        key.Project,
		Env:            key.Env,
		ServiceAccount: key.Account,
		Owner:          key.Owner,
		RotatedAt:      timeFromMillis(successor.CreatedAt),
		EndsAt:         timeFromMillis(key.ExpiresAt),
		LastUsed:       timeFromMillis(lastUsed),
		InUse:          lastUsed > successor.CreatedAt,
		RequestsSince:  requests,
	}
}

// countRequestsSinceRotation sets RequestsSince for the rotated keys that are still in use. It needs one
// ledger query for all of them.
func (h *keyHandlers) countRequestsSinceRotation(view *state.View, rotations []wire.Rotation, now time.Time) error {
	query := ledger.Query{By: []string{"key", "day"}, From: now.UTC().Format(time.DateOnly), Now: now}
	inUse := map[string]*wire.Rotation{} // by key ID
	for i := range rotations {
		rotation := &rotations[i]
		if rotation.InUse && rotation.Successor != "" {
			inUse[string(rotation.ID)] = rotation
			query.From = min(query.From, keyRotationDate(view, rotation))
			query.AllowedTenants = append(query.AllowedTenants, rotation.Tenant)
		}
	}
	if len(inUse) == 0 {
		return nil
	}

	slices.Sort(query.AllowedTenants)
	query.AllowedTenants = slices.Compact(query.AllowedTenants)
	rows, err := h.usage.Report(query)
	if err != nil {
		return err
	}
	for i := range rows {
		keyID, day := rows[i].Values[0], rows[i].Values[1]
		if rotation, ok := inUse[keyID]; ok && day >= keyRotationDate(view, rotation) {
			rotation.RequestsSince += rows[i].Requests
		}
	}
	return nil
}

// keyRotationDate returns the date of a rotation in the tenant's time zone.
func keyRotationDate(view *state.View, rotation *wire.Rotation) string {
	return rotation.RotatedAt.In(ledger.TimeZone(view, rotation.Tenant)).Format(time.DateOnly)
}

// compareRotationExpiry orders rotations by the expiry of the old key. Keys that never expire come last.
func compareRotationExpiry(a, b wire.Rotation) int {
	switch {
	case a.EndsAt.Equal(b.EndsAt):
		return 0
	case a.EndsAt.IsZero():
		return 1
	case b.EndsAt.IsZero():
		return -1
	}
	return a.EndsAt.Compare(b.EndsAt)
}
