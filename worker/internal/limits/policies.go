package limits

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// policyLimits returns the limits of the policies in cfg that have any. A policy's BucketID includes the
// environments that it applies to, so a policy gets new counters when that list changes.
func policyLimits(cfg *control.TenantConfig) map[BucketID]*manifest.Limits {
	m := map[BucketID]*manifest.Limits{}
	for i := range cfg.Policies {
		if policy := &cfg.Policies[i]; policy.Spec.Limits != nil {
			m[policyBucketID(policy)] = policy.Spec.Limits
		}
	}
	return m
}

func policyBucketID(policy *control.Policy) BucketID {
	envs := slices.Sorted(slices.Values(policy.Spec.Environments))
	return BucketID{Level: Policy, Project: strings.Join(envs, ","), Name: policy.ID()}
}

// expiringPolicies returns the policies in cfg whose limits have an expiry time.
func expiringPolicies(cfg *control.TenantConfig) map[BucketID]*control.Policy {
	m := map[BucketID]*control.Policy{}
	for i := range cfg.Policies {
		if policy := &cfg.Policies[i]; !policy.Until.IsZero() {
			m[policyBucketID(policy)] = policy
		}
	}
	return m
}

// hasExpired reports whether the limits of a policy have expired. The caller must hold l.mu.
func (l *Limiter) hasExpired(id BucketID) bool {
	policy := l.expiringPolicies[id]
	return policy != nil && l.cal.latestUnixNanos >= policy.Until.UnixNano()
}

// coversEnv reports whether the policy bucket id counts the requests of the environment env.
// The caller must hold l.mu.
func (l *Limiter) coversEnv(id BucketID, env string) bool {
	if id.Project == "" {
		return true
	}
	class := l.environmentClasses.Of(env)
	for selector := range strings.SplitSeq(id.Project, ",") {
		if selector == env || selector == string(class) {
			return true
		}
	}
	return false
}

// setPolicyLimits replaces the limits of all policies. The counters of a removed policy are dropped at once,
// because they can be rebuilt from the environments' counters if the policy is added again. The caller must hold
// l.mu.
func (l *Limiter) setPolicyLimits(configured map[BucketID]*manifest.Limits) {
	l.dropPoliciesExcept(configured)
	l.policyLimits, l.policyBuckets = configured, l.policyBuckets[:0]
	for _, id := range slices.SortedFunc(maps.Keys(configured), compareBucketIDs) {
		b := l.buckets[id]
		if b == nil {
			b = l.newPolicyBucket(id)
		}
		b.limits = newLimitValues(configured[id])
		l.policyBuckets = append(l.policyBuckets, b)
	}
}

func compareBucketIDs(a, b BucketID) int {
	return cmp.Or(cmp.Compare(a.Level, b.Level), cmp.Compare(a.Project, b.Project), cmp.Compare(a.Name, b.Name))
}

// dropPoliciesExcept deletes the buckets of all policies that are not in keep.
func (l *Limiter) dropPoliciesExcept(keep map[BucketID]*manifest.Limits) {
	for id, b := range l.buckets {
		if _, ok := keep[id]; !ok && id.Level == Policy {
			b.limits = newLimitValues(nil) // open reservations may still be extended and settled in this bucket
			delete(l.buckets, id)
		}
	}
}

// newPolicyBucket creates the bucket of a policy. It starts with the settled usage and the open
// reservations of the environments that the policy covers.
//
// The usage of a deleted project counts only for a policy that covers all environments, because only
// the tenant's bucket retains it.
func (l *Limiter) newPolicyBucket(id BucketID) *bucket {
	b := &bucket{id: id}
	var slots []minuteSlot
	for from, base := range l.buckets {
		if !l.includesUsageOf(id, from) || base.day == nil {
			continue // not covered by the policy, or never used
		}
		b.startNewDayOrMonthIfDue(&l.cal)
		base.minuteWindow.expire(l.clockNanos)
		for i := range base.minuteWindow.numSlots {
			slots = append(slots, *base.minuteWindow.slot(i))
		}
		b.day.addSettledUsage(base.day)
		b.month.addSettledUsage(base.month)
	}
	slices.SortFunc(slots, func(a, b minuteSlot) int { return cmp.Compare(a.lastAddedNanos, b.lastAddedNanos) })
	for _, s := range slots {
		b.minuteWindow.addSettledUsage(&s)
	}
	for _, r := range l.openReservations {
		if l.coversEnv(id, r.request.Env) {
			l.addReservationToPolicyBucket(r, b)
		}
	}
	l.buckets[id] = b
	return b
}

// includesUsageOf reports whether the usage of the policy bucket id includes that of the bucket source.
func (l *Limiter) includesUsageOf(id, source BucketID) bool {
	if id.Project == "" {
		return source.Level == Tenant
	}
	return source.Level == Environment && l.coversEnv(id, source.Name)
}

// addReservationToPolicyBucket counts the unsettled reservation r in the bucket b of a newly added policy. It uses the
// same time windows as in the tenant or environment bucket from which b copied its initial usage.
func (l *Limiter) addReservationToPolicyBucket(r *Reservation, b *bucket) {
	from := &r.bucketReservations[Tenant]
	if b.id.Project != "" {
		from = &r.bucketReservations[Environment]
	}
	s := bucketReservation{
		initialMinuteSlotIndex:   from.initialMinuteSlotIndex,
		extensionMinuteSlotIndex: from.extensionMinuteSlotIndex,
		tokensAddedDuringStream:  from.tokensAddedDuringStream,
		burstPeriodStartNanos:    -1,
	}
	s.restore(r, b, from.day.dayOrMonthNumber, from.month.dayOrMonthNumber)
	r.bucketReservations = append(r.bucketReservations, s)
}

// addSettledUsage adds the settled usage of other to w if both are the same day or month.
func (w *calendarWindow) addSettledUsage(other *calendarWindow) {
	if other == nil || other.dayOrMonthNumber != w.dayOrMonthNumber {
		return
	}
	w.requests += other.requests
	w.tokens.used = w.tokens.used.plus(other.tokens.used)
	w.cost.used = w.cost.used.plus(other.cost.used)
}

// addSettledUsage adds the settled usage of the slot other, which must not be older than any slot in m.
func (m *slidingMinute) addSettledUsage(other *minuteSlot) {
	s := m.currentSlot(other.lastAddedNanos)
	s.requests += other.requests
	s.tokens.used = s.tokens.used.plus(other.tokens.used)
	m.requests += other.requests
	m.tokens.used = m.tokens.used.plus(other.tokens.used)
}

// removePolicyBuckets drops the counters of all policies, so that they can be restored from a snapshot instead,
// and returns the policies' limits.
func (l *Limiter) removePolicyBuckets() map[BucketID]*manifest.Limits {
	detached := l.policyLimits
	l.dropPoliciesExcept(nil)
	return detached
}

// Buckets returns the IDs of all buckets that a request with the given scope counts in: the base
// buckets, the applicable policies, and the key if it has limits.
func (l *Limiter) Buckets(scope Scope) []BucketID {
	l.mu.Lock()
	defer l.mu.Unlock()
	buckets := l.bucketsFor(scope)
	out := make([]BucketID, len(buckets))
	for i, b := range buckets {
		out[i] = b.id
	}
	return out
}
