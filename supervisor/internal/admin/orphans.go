package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

// Reasons for which something is reported as an orphan.
const (
	reasonUnused        = "unused"
	reasonNeverUsed     = "never_used"
	reasonExpired       = "expired"
	reasonOwnerless     = "ownerless"
	reasonNoAccount     = "no_account"
	reasonNoEnvironment = "no_environment"
	reasonNoKeys        = "no_keys"
	reasonOwned         = "owned"
)

type orphansInput struct {
	Tenant     string `query:"tenant" maxLength:"63" doc:"default: all tenants that the caller may see"`
	Owner      string `query:"owner" maxLength:"254" doc:"instead: what this person answers for, to be handed over when they leave"`
	UnusedDays int    `query:"unused_days" minimum:"0" maximum:"3650" default:"90" doc:"what was not used for so many days is unused"`
}

func (a *API) orphanRoutes() {
	guarded(a, operation("list-orphans", http.MethodGet, "/orphans", "List keys, service accounts and tenants that nobody seems to need or to answer for"),
		func(ctx context.Context, in *orphansInput) (subject, error) {
			return a.aboutList(ctx, "list-orphans", in.Tenant, "orphans")
		}, a.listOrphans)
}

func (a *API) listOrphans(ctx context.Context, in *orphansInput) (*reply[wire.Orphans], error) {
	rule, _ := access.Find("list-orphans")
	f := finder{v: a.cfg.Cluster.State().View(), now: time.Now(), owner: in.Owner, found: []wire.Orphan{}}
	f.since = f.now.AddDate(0, 0, -in.UnusedDays)
	for _, id := range f.v.Tenants() {
		if (in.Tenant == "" || in.Tenant == string(id)) && rule.AllowsRow(principalOf(ctx), id, "", "") {
			f.tenant(id)
		}
	}
	slices.SortStableFunc(f.found, func(x, y wire.Orphan) int {
		return cmp.Or(cmp.Compare(x.Tenant, y.Tenant), cmp.Compare(x.Kind, y.Kind), cmp.Compare(x.Project, y.Project), cmp.Compare(x.Name, y.Name))
	})
	return answer(wire.Orphans{Orphans: f.found, UnusedDays: in.UnusedDays, NotChecked: notChecked()}), nil
}

// notChecked lists what the report does not check, so that nobody concludes that it
// found nothing there.
func notChecked() []string {
	return []string{
		"whether an owner still works here: the gateway sees people only when they sign in and keeps no list of them; when somebody leaves, run bulkhead key revoke --owner EMAIL, then bulkhead get orphans --owner EMAIL",
		"requests of the last moments: use is known from the ledger, which is behind by seconds",
	}
}

// finder collects orphans from one view of the state.
type finder struct {
	v     *state.View
	now   time.Time
	since time.Time // something last used before this time is unused
	owner string    // if set, only what this person answers for is found
	found []wire.Orphan
}

// add adds a finding. That something is not used yet is none in its first week.
func (f *finder) add(o wire.Orphan, reason, why, todo string) {
	if (reason == reasonNeverUsed || reason == reasonNoKeys) && o.CreatedAt.After(f.since) && o.CreatedAt.After(f.now.AddDate(0, 0, -7)) {
		return
	}
	o.Reason, o.Explanation, o.Remedy = reason, why, todo
	f.found = append(f.found, o)
}

func (f *finder) tenant(id bulkhead.TenantID) {
	t, ok := f.v.Tenant(id)
	if !ok || t.Erasing {
		return
	}
	if f.owner != "" {
		f.owned(id, &t)
		return
	}
	living := map[string]int{} // by project and account
	for _, k := range f.v.Keys(id) {
		if k.RevokedAt != 0 {
			continue
		}
		f.key(&k)
		if live(&k, f.now.UnixMilli()) {
			living[k.Project+"/"+k.Account]++
		}
	}
	for _, o := range f.v.ObjectsOf(manifest.KindServiceAccount, id) {
		f.account(id, &o, living[o.Project+"/"+o.Name])
	}
	f.wholeTenant(id, &t, len(living))
}

// owned finds what is to be handed over when the owner leaves. The keys of a service account
// go with it, but for those that the owner was named for.
func (f *finder) owned(id bulkhead.TenantID, t *state.Tenant) {
	is := func(owner string) bool { return strings.EqualFold(owner, f.owner) }
	if is(t.Spec.Owner) {
		f.add(wire.Orphan{Kind: string(manifest.KindTenant), Tenant: id, Name: string(id), Owner: t.Spec.Owner}, reasonOwned, "its owner has all rights in it", "apply it with another owner")
	}
	accounts := map[string]bool{}
	for _, o := range f.v.ObjectsOf(manifest.KindServiceAccount, id) {
		if owner := o.Spec.(*manifest.ServiceAccount).Owner; is(owner) {
			accounts[o.Project+"/"+o.Name] = true
			f.add(wire.Orphan{Kind: string(o.Kind), Tenant: id, Project: o.Project, Name: o.Name, Owner: owner}, reasonOwned, "its keys stay", "apply it with another owner, who gets its keys, too")
		}
	}
	for _, k := range f.v.Keys(id) {
		if !is(k.Owner) || !live(&k, f.now.UnixMilli()) || !k.Personal && accounts[k.Project+"/"+k.Account] {
			continue
		}
		why, todo := "a service uses it", "bulkhead key rotate "+string(k.ID)+" --owner EMAIL"
		if k.Personal {
			why, todo = "it is a person's own", "bulkhead key revoke "+string(k.ID)
		}
		f.add(wire.Orphan{Kind: "Key", Tenant: id, Project: k.Project, Env: k.Env, Name: string(k.ID), Owner: k.Owner, Label: k.Label}, reasonOwned, why, todo)
	}
}

func (f *finder) key(k *command.Key) {
	last, _ := f.v.LastUsed(k.ID)
	o := wire.Orphan{
		Kind: "Key", Tenant: k.Tenant, Project: k.Project, Env: k.Env, Name: string(k.ID), Owner: k.Owner, Label: k.Label,
		CreatedAt: timeOf(k.CreatedAt), LastUsed: timeOf(last),
	}
	revoke := "bulkhead key revoke " + string(k.ID)
	if !manifest.ValidOwner(k.Owner) {
		f.add(o, reasonOwnerless, "its owner is no e-mail address, so nobody answers for it", "create a key with an owner and "+revoke)
	}
	if reason, why := f.homeless(k); reason != "" {
		f.add(o, reason, why, revoke)
	}
	switch {
	case !live(k, f.now.UnixMilli()):
		f.add(o, reasonExpired, "it expired on "+day(timeOf(k.ExpiresAt))+" and is not revoked", revoke)
	case last == 0:
		f.add(o, reasonNeverUsed, "never used, made "+day(o.CreatedAt), "ask "+k.Owner+", then "+revoke)
	case o.LastUsed.Before(f.since):
		f.add(o, reasonUnused, "last used "+day(o.LastUsed), "ask "+k.Owner+", then "+revoke)
	}
}

// homeless returns which part of the key's scope no longer exists: the project, the
// environment or the service account. It returns "" if all exist.
func (f *finder) homeless(k *command.Key) (reason, why string) {
	project, _, ok := f.v.Object(manifest.Ref{Kind: manifest.KindProject, Tenant: k.Tenant, Name: k.Project})
	if !ok {
		return reasonNoEnvironment, "its project is gone"
	}
	if _, ok := project.Spec.(*manifest.Project).Environments[k.Env]; !ok {
		return reasonNoEnvironment, "its environment is gone"
	}
	ref := manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: k.Tenant, Project: k.Project, Name: k.Account}
	if _, _, ok := f.v.Object(ref); !ok {
		return reasonNoAccount, fmt.Sprintf("its service account %s is gone", k.Account)
	}
	return "", ""
}

func (f *finder) account(tenant bulkhead.TenantID, o *manifest.Object, keys int) {
	found := wire.Orphan{Kind: string(manifest.KindServiceAccount), Tenant: tenant, Project: o.Project, Name: o.Name, Owner: o.Spec.(*manifest.ServiceAccount).Owner}
	if _, meta, ok := f.v.Object(o.Ref); ok {
		found.CreatedAt = timeOf(meta.CreatedAt)
	}
	if !manifest.ValidOwner(found.Owner) {
		f.add(found, reasonOwnerless, "its owner is no e-mail address", "apply it with an owner")
	}
	if keys == 0 {
		f.add(found, reasonNoKeys, "no key works", fmt.Sprintf("bulkhead delete ServiceAccount %s --tenant %s --project %s", o.Name, tenant, o.Project))
	}
}

func (f *finder) wholeTenant(id bulkhead.TenantID, t *state.Tenant, accountsWithKeys int) {
	o := wire.Orphan{Kind: string(manifest.KindTenant), Tenant: id, Name: string(id), Owner: t.Spec.Owner, CreatedAt: timeOf(t.CreatedAt)}
	last := ""
	f.v.UsageOf(id, func(row state.UsageRow) bool {
		last = max(last, row.Day)
		return true
	})
	for _, c := range f.v.UsageArchives(id) {
		last = max(last, c.Last)
	}
	if at, err := time.Parse(time.DateOnly, last); err == nil {
		o.LastUsed = at
	}
	todo := "ask " + t.Spec.Owner + ", then bulkhead tenant delete " + string(id) + " --reason unused"
	if accountsWithKeys == 0 {
		f.add(o, reasonNoKeys, "no key works", todo)
	}
	switch {
	case last == "":
		f.add(o, reasonNeverUsed, "no request ever", todo)
	case last < f.since.In(ledger.TimeZone(f.v, id)).Format(time.DateOnly):
		f.add(o, reasonUnused, "last request "+last, todo)
	}
}

func day(t time.Time) string { return t.UTC().Format(time.DateOnly) }
