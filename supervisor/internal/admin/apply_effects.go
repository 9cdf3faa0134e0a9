package admin

import (
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/pricing"
)

// simulate executes a valid plan on a copy of the state, and records its side effects and warnings. It also decides
// whether the request is a dry run, so that the audit log does not show a change that awaits confirmation as made.
func (p *applyPlan) simulate(dryRun, dryRunIfDestructive bool) {
	p.result = wire.Applied{Plan: p.diff, DryRun: dryRun}
	after, err := p.view.DryRun(p.buildCommand())
	if err != nil {
		p.rejection = err
		return
	}

	now := time.Now()
	expiredKeys := newlyExpiredKeys(p.view, after, now)
	prices := pricing.NewPlan(p.view, after, p.changedRefs(), now)
	p.result.Changes = slices.Concat(p.diff.Changes, prices.Changes())
	p.result.Effects = slices.Concat(describeExpiredKeys(expiredKeys), prices.Effects())
	p.result.Warnings = slices.Concat(p.warnings, prices.Warnings(p.warningFilter()))

	p.destructiveEffects = prices.LostPrices()
	for i := range expiredKeys {
		p.destructiveEffects = append(p.destructiveEffects, string(expiredKeys[i].ID))
	}
	if dryRunIfDestructive && len(p.destructiveEffects) > 0 {
		p.result.DryRun = true
	}
}

// newlyExpiredKeys returns the keys that are valid in the state before but not in the state after,
// because a policy or an environment shortens the maximum lifetime of keys.
func newlyExpiredKeys(before, after *state.View, now time.Time) []command.Key {
	isValidBefore := activeKeyFilter(before, now)
	isValidAfter := activeKeyFilter(after, now)

	var expired []command.Key
	before.RangeKeys(func(key *command.Key) bool {
		if isValidBefore(key) && !isValidAfter(key) {
			expired = append(expired, *key)
		}
		return true
	})
	return expired
}

// activeKeyFilter returns a function that reports whether a key is neither revoked nor expired under the
// settings in view. It computes the settings of each environment once.
func activeKeyFilter(view *state.View, now time.Time) func(*command.Key) bool {
	type environment struct {
		tenant       bulkhead.TenantID
		project, env string
	}
	cache := map[environment]manifest.Settings{}

	return func(key *command.Key) bool {
		env := environment{tenant: key.Tenant, project: key.Project, env: key.Env}
		settings, ok := cache[env]
		if !ok {
			settings = effectiveEnvironmentSettings(view, key.Tenant, key.Project, key.Env)
			cache[env] = settings
		}
		expiry := settings.KeyExpiry(key.CreatedAt, key.ExpiresAt, key.Personal)
		return key.RevokedAt == 0 && (expiry == 0 || expiry > now.UnixMilli())
	}
}

// describeExpiredKeys returns the message that tells the user which API keys an apply causes to expire (see
// wire.Applied.Effects), or nil if no key expires.
func describeExpiredKeys(keys []command.Key) []string {
	if len(keys) == 0 {
		return nil
	}
	tenants := map[bulkhead.TenantID]bool{}
	for i := range keys {
		tenants[keys[i].Tenant] = true
	}
	return []string{fmt.Sprintf("expires %s of %s immediately: older than the new maximum lifetime",
		pluralize(len(keys), "key"), pluralize(len(tenants), "tenant"))}
}

// pluralize returns a count with its noun, as in "1 key" and "2 keys".
func pluralize(count int, noun string) string {
	if count == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", count, noun)
}
