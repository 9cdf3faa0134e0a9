package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
)

// Values of wire.Orphan.Reason, which says why an item is listed as unused or ownerless.
const (
	reasonUnused                = "unused"
	reasonNeverUsed             = "never_used"
	reasonExpired               = "expired"
	reasonOwnerless             = "ownerless"
	reasonServiceAccountDeleted = "no_account"
	reasonEnvironmentDeleted    = "no_environment"
	reasonNoActiveAPIKeys       = "no_keys"
	reasonOwnedByUser           = "owned"
)

// neverUsedGracePeriodDays is for how many days a new API key, service account or tenant is not reported merely
// because it has not been used yet.
const neverUsedGracePeriodDays = 7

// unusedResourceReportCaveats lists what the report of unused and ownerless resources cannot detect. Every report
// includes it, so that an empty one is not taken as proof that all is well.
var unusedResourceReportCaveats = []string{
	"whether an owner has left the organization: the gateway has no user directory; when a user leaves, " +
		"run bulkhead key revoke --owner EMAIL, then bulkhead get orphans --owner EMAIL",
	"requests of the last few seconds, which are not in the ledger yet",
}

// unusedResourceHandlers serves the report of unused and ownerless keys, service accounts and tenants.
type unusedResourceHandlers struct{ *handlerBase }

func (h *unusedResourceHandlers) register(api *API) {
	registerOperation(api, get("list-orphans", "/orphans"), h.authzResourceForUnusedReport, h.listUnusedResources)
}

func (h *unusedResourceHandlers) authzResourceForUnusedReport(ctx context.Context, query *wire.OrphansQuery) (authz.Resource, error) {
	return h.authzResourceForListOrNotFound(ctx, query.Tenant, "orphans")
}

func (h *unusedResourceHandlers) listUnusedResources(ctx context.Context, query *wire.OrphansQuery) (*response[wire.Orphans], error) {
	now := time.Now()
	finder := unusedResourceFinder{
		view:          h.stateSnapshot(),
		now:           now,
		unusedCutoff:  now.AddDate(0, 0, -query.UnusedDays),
		reportEntries: []wire.Orphan{},
	}
	for _, id := range finder.view.Tenants() {
		tenant, _ := finder.view.Tenant(id)
		if tenant.Erasing || !shouldListTenant(ctx, query.Tenant, id) {
			continue
		}
		if query.Owner != "" {
			finder.findOwnedBy(&tenant, query.Owner)
		} else {
			finder.findUnusedInTenant(&tenant)
		}
	}

	slices.SortStableFunc(finder.reportEntries, func(a, b wire.Orphan) int {
		return cmp.Or(
			cmp.Compare(a.Tenant, b.Tenant),
			cmp.Compare(a.Kind, b.Kind),
			cmp.Compare(a.Project, b.Project),
			cmp.Compare(a.Name, b.Name),
		)
	})
	return respond(wire.Orphans{Orphans: finder.reportEntries, UnusedDays: query.UnusedDays, NotChecked: unusedResourceReportCaveats}), nil
}

// unusedResourceFinder collects the unused and ownerless keys, service accounts and tenants in one snapshot of the
// state.
type unusedResourceFinder struct {
	view          *state.View
	now           time.Time
	unusedCutoff  time.Time // an item that was last used before this time counts as unused
	reportEntries []wire.Orphan
}

// accountName identifies a service account within a tenant.
type accountName struct{ project, name string }

// addReportEntry adds item to the report of unused and ownerless resources, unless it was created too recently to be
// reported for the given reason.
func (f *unusedResourceFinder) addReportEntry(item wire.Orphan, reason, explanation, remedy string) {
	isNotUsedYet := reason == reasonNeverUsed || reason == reasonNoActiveAPIKeys
	isNew := item.CreatedAt.After(f.unusedCutoff) && item.CreatedAt.After(f.now.AddDate(0, 0, -neverUsedGracePeriodDays))
	if isNotUsedYet && isNew {
		return
	}

	item.Reason = reason
	item.Explanation = explanation
	item.Remedy = remedy
	f.reportEntries = append(f.reportEntries, item)
}

// findUnusedInTenant adds a tenant's unused and ownerless keys and service accounts to the report, and also the tenant
// itself if it is unused.
func (f *unusedResourceFinder) findUnusedInTenant(tenant *state.Tenant) {
	hasActiveKey := map[accountName]bool{}
	for _, key := range f.view.Keys(tenant.ID) {
		if key.RevokedAt != 0 {
			continue
		}
		f.checkKey(&key)
		if isKeyActive(&key, f.now) {
			hasActiveKey[accountName{key.Project, key.Account}] = true
		}
	}
	for _, account := range f.view.ObjectsOf(manifest.KindServiceAccount, tenant.ID) {
		f.checkAccount(&account, hasActiveKey[accountName{account.Project, account.Name}])
	}
	f.checkTenant(tenant, len(hasActiveKey) > 0)
}

// findOwnedBy reports everything in a tenant that must be handed over when owner leaves. It omits service
// keys of the owner's service accounts, because they follow their account to its new owner.
func (f *unusedResourceFinder) findOwnedBy(tenant *state.Tenant, owner string) {
	if strings.EqualFold(tenant.Spec.Owner, owner) {
		f.addReportEntry(unusedReportEntryForTenant(tenant), reasonOwnedByUser, "its owner has full access to it",
			"apply it with another owner")
	}

	ownsAccount := map[accountName]bool{}
	for _, account := range f.view.ObjectsOf(manifest.KindServiceAccount, tenant.ID) {
		item := unusedReportEntryForAccount(&account)
		if strings.EqualFold(item.Owner, owner) {
			ownsAccount[accountName{account.Project, account.Name}] = true
			f.addReportEntry(item, reasonOwnedByUser, "its keys stay valid", "apply it with another owner, who also gets its keys")
		}
	}

	for _, key := range f.view.Keys(tenant.ID) {
		if !strings.EqualFold(key.Owner, owner) || !isKeyActive(&key, f.now) {
			continue
		}
		if key.Personal {
			f.addReportEntry(unusedReportEntryForKey(&key), reasonOwnedByUser, "it is a personal key",
				"bulkhead key revoke "+string(key.ID))
		} else if !ownsAccount[accountName{key.Project, key.Account}] {
			f.addReportEntry(unusedReportEntryForKey(&key), reasonOwnedByUser, "a service uses it",
				"bulkhead key rotate "+string(key.ID)+" --owner EMAIL")
		}
	}
}

// checkKey adds an unrevoked API key to the report once for each problem that it has, such as being unused,
// expired or ownerless.
func (f *unusedResourceFinder) checkKey(key *command.Key) {
	lastUsed, _ := f.view.LastUsed(key.ID)
	item := unusedReportEntryForKey(key)
	item.CreatedAt = timeFromMillis(key.CreatedAt)
	item.LastUsed = timeFromMillis(lastUsed)
	revoke := "bulkhead key revoke " + string(key.ID)

	if !manifest.ValidOwner(key.Owner) {
		f.addReportEntry(item, reasonOwnerless, "its owner is not an email address", "create a key with an owner and "+revoke)
	}
	if reason, explanation := f.reasonIfKeyScopeWasDeleted(key); reason != "" {
		f.addReportEntry(item, reason, explanation, revoke)
	}

	askThenRevoke := "ask " + key.Owner + ", then " + revoke
	switch {
	case !isKeyActive(key, f.now):
		f.addReportEntry(item, reasonExpired,
			"it expired on "+timeFromMillis(key.ExpiresAt).Format(time.DateOnly)+" and is not revoked", revoke)
	case lastUsed == 0:
		f.addReportEntry(item, reasonNeverUsed, "never used, created "+item.CreatedAt.Format(time.DateOnly), askThenRevoke)
	case item.LastUsed.Before(f.unusedCutoff):
		f.addReportEntry(item, reasonUnused, "last used "+item.LastUsed.Format(time.DateOnly), askThenRevoke)
	}
}

// reasonIfKeyScopeWasDeleted returns a reason if the key's project, environment or service account no longer exists.
func (f *unusedResourceFinder) reasonIfKeyScopeWasDeleted(key *command.Key) (reason, explanation string) {
	projectRef := manifest.Ref{Kind: manifest.KindProject, Tenant: key.Tenant, Name: key.Project}
	project, ok := storedSpec(f.view, projectRef).(*manifest.Project)
	if !ok {
		return reasonEnvironmentDeleted, "its project no longer exists"
	}
	if _, ok := project.Environments[key.Env]; !ok {
		return reasonEnvironmentDeleted, "its environment no longer exists"
	}

	accountRef := manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: key.Tenant, Project: key.Project, Name: key.Account}
	if storedSpec(f.view, accountRef) == nil {
		return reasonServiceAccountDeleted, fmt.Sprintf("its service account %s no longer exists", key.Account)
	}
	return "", ""
}

// checkAccount reports a service account that has no valid owner or no active key.
func (f *unusedResourceFinder) checkAccount(account *manifest.Object, hasActiveKey bool) {
	_, meta, _ := f.view.Object(account.Ref)
	item := unusedReportEntryForAccount(account)
	item.CreatedAt = timeFromMillis(meta.CreatedAt)

	if !manifest.ValidOwner(item.Owner) {
		f.addReportEntry(item, reasonOwnerless, "its owner is not an email address", "apply it with an owner")
	}
	if !hasActiveKey {
		remedy := fmt.Sprintf("bulkhead delete ServiceAccount %s --tenant %s --project %s", account.Name, account.Tenant, account.Project)
		f.addReportEntry(item, reasonNoActiveAPIKeys, "it has no active key", remedy)
	}
}

// checkTenant reports a tenant that has no active key or no recent usage.
func (f *unusedResourceFinder) checkTenant(tenant *state.Tenant, hasActiveKey bool) {
	item := unusedReportEntryForTenant(tenant)
	item.CreatedAt = timeFromMillis(tenant.CreatedAt)
	lastDay := f.lastUsageDay(tenant.ID)
	if lastUsed, err := time.Parse(time.DateOnly, lastDay); err == nil {
		item.LastUsed = lastUsed
	}

	remedy := "ask " + tenant.Spec.Owner + ", then bulkhead tenant delete " + string(tenant.ID) + " --reason unused"
	if !hasActiveKey {
		f.addReportEntry(item, reasonNoActiveAPIKeys, "it has no active key", remedy)
	}
	switch {
	case lastDay == "":
		f.addReportEntry(item, reasonNeverUsed, "it has never sent a request", remedy)
	case lastDay < f.unusedCutoff.In(ledger.TimeZone(f.view, tenant.ID)).Format(time.DateOnly):
		f.addReportEntry(item, reasonUnused, "last request "+lastDay, remedy)
	}
}

// lastUsageDay returns the last date on which the tenant had usage, including archived months, or "".
func (f *unusedResourceFinder) lastUsageDay(tenant bulkhead.TenantID) string {
	var last string
	f.view.UsageOf(tenant, func(row state.UsageRow) bool {
		last = max(last, row.Day)
		return true
	})
	for _, archive := range f.view.UsageArchives(tenant) {
		last = max(last, archive.Last)
	}
	return last
}

// unusedReportEntryForKey returns an entry for the report of unused and ownerless items that identifies an API key. The
// reason is not yet filled in.
func unusedReportEntryForKey(key *command.Key) wire.Orphan {
	return wire.Orphan{
		Kind:    "Key",
		Tenant:  key.Tenant,
		Project: key.Project,
		Env:     key.Env,
		Name:    string(key.ID),
		Owner:   key.Owner,
		Label:   key.Label,
	}
}

// unusedReportEntryForAccount returns an entry for the report of unused and ownerless items that identifies a service
// account. The reason is not yet filled in.
func unusedReportEntryForAccount(account *manifest.Object) wire.Orphan {
	owner := account.Spec.(*manifest.ServiceAccount).Owner
	return wire.Orphan{Kind: string(account.Kind), Tenant: account.Tenant, Project: account.Project, Name: account.Name, Owner: owner}
}

// unusedReportEntryForTenant returns an entry for the report of unused and ownerless items that identifies a tenant. The
// reason is not yet filled in.
func unusedReportEntryForTenant(tenant *state.Tenant) wire.Orphan {
	return wire.Orphan{Kind: string(manifest.KindTenant), Tenant: tenant.ID, Name: string(tenant.ID), Owner: tenant.Spec.Owner}
}
