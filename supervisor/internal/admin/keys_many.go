package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

// aboutKeys returns an about function for a list of keys; see aboutList.
func (a *API) aboutKeys(action string) func(context.Context, *tenantsInput) (subject, error) {
	return func(ctx context.Context, in *tenantsInput) (subject, error) {
		return a.aboutList(ctx, action, in.Tenant, "keys")
	}
}

// aboutList returns the subject of a list: the given tenant or, if that is empty, all
// tenants in which the caller may use action. Each of them records the request.
func (a *API) aboutList(ctx context.Context, action, tenant, object string) (m subject, err error) {
	if m = a.ofRows(ctx, action, tenant); tenant != "" {
		m, err = a.ofTenant(tenant)
	}
	m.object = object
	return m, err
}

// sees returns a function that reports whether the caller may see a key in a list.
// tenant restricts the list to one tenant; empty = all.
func (a *API) sees(ctx context.Context, action, tenant string) func(*command.Key) bool {
	rule, _ := access.Find(action)
	who := principalOf(ctx)
	return func(k *command.Key) bool {
		return (tenant == "" || string(k.Tenant) == tenant) && rule.AllowsRow(who, k.Tenant, k.Env, k.Owner)
	}
}

func (a *API) listKeys(ctx context.Context, in *tenantsInput) (*reply[wire.Keys], error) {
	out := answer(wire.Keys{Keys: []wire.Key{}})
	v, see := a.cfg.Cluster.State().View(), a.sees(ctx, "list-keys", in.Tenant)
	v.RangeKeys(func(k *command.Key) bool {
		if see(k) {
			out.Body.Keys = append(out.Body.Keys, keyOf(v, k))
		}
		return true
	})
	return out, nil
}

func (a *API) keyRotations(ctx context.Context, in *tenantsInput) (*reply[wire.Rotations], error) {
	v := a.cfg.Cluster.State().View()
	out, err := rotations(v, a.cfg.Usage, time.Now(), a.sees(ctx, "key-rotations", in.Tenant))
	if err != nil {
		return nil, a.fail("requests of rotated keys", err)
	}
	return answer(wire.Rotations{Rotations: out}), nil
}

func (a *API) aboutRevokeKeys(_ context.Context, in *bodyInput[wire.RevokeKeys]) (subject, error) {
	in.fix()
	m, err := a.ofTenant(string(in.Body.Tenant))
	m.object, m.after = "keys of "+selection(&in.Body), in.Body
	return m, err
}

// selection describes for people whose keys b selects.
func selection(b *wire.RevokeKeys) string {
	var parts []string
	if b.Owner != "" {
		parts = append(parts, b.Owner)
	}
	if b.ServiceAccount != "" {
		parts = append(parts, "ServiceAccount "+strings.TrimPrefix(b.Project+"/"+b.ServiceAccount, "/"))
	}
	return strings.Join(parts, " at ")
}

// revokeKeys revokes keys one by one, then waits until all nodes refuse them. Of a person
// it revokes the personal keys only, unless b names the service account, too. It returns the
// keys that it revoked and those that it left to their services. If it fails midway, it can be repeated. It fails if
// b selects no keys at all, revoked ones included: a mistyped name must not look like
// success.
func (a *API) revokeKeys(ctx context.Context, in *bodyInput[wire.RevokeKeys]) (*reply[wire.Keys], error) {
	b := &in.Body
	switch {
	case b.Owner == "" && b.ServiceAccount == "":
		return nil, invalid("owner", "or service_account is needed: this ends the keys of one of them")
	case b.Owner != "" && !manifest.ValidOwner(b.Owner):
		return nil, invalid("owner", "is no e-mail address")
	}
	known, ended, kept := 0, []bulkhead.KeyID{}, []bulkhead.KeyID{}
	for _, k := range a.cfg.Cluster.State().View().Keys(b.Tenant) {
		if !selects(b, &k) {
			continue
		}
		known++
		if k.RevokedAt != 0 {
			continue
		}
		if !k.Personal && b.ServiceAccount == "" { // the service needs it, whoever leaves
			kept = append(kept, k.ID)
			continue
		}
		ended = append(ended, k.ID)
		if b.DryRun {
			continue
		}
		if _, err := a.propose(ctx, "revoke key", partOp(in.op(), string(k.ID)), &command.RevokeKey{ID: k.ID}); err != nil {
			return nil, err
		}
	}
	if known == 0 {
		return nil, coded(http.StatusNotFound, "key_not_found", fmt.Sprintf("tenant %s has no keys of %s", b.Tenant, selection(b)))
	}
	if err := a.await(ctx, "revoke keys", []bulkhead.TenantID{b.Tenant}); err != nil {
		return nil, err
	}
	out, v := answer(wire.Keys{Keys: []wire.Key{}}), a.cfg.Cluster.State().View()
	for _, id := range append(ended, kept...) {
		if k, ok := v.Key(id); ok {
			if b.DryRun && slices.Contains(ended, id) {
				k.RevokedAt = time.Now().UnixMilli()
			}
			out.Body.Keys = append(out.Body.Keys, keyOf(v, &k))
		}
	}
	noteAfter(ctx, map[string]any{"revoked": ended, "kept": kept, "dry_run": b.DryRun})
	return out, nil
}

func selects(b *wire.RevokeKeys, k *command.Key) bool {
	return (b.Owner == "" || strings.EqualFold(b.Owner, k.Owner)) &&
		(b.Project == "" || b.Project == k.Project) &&
		(b.ServiceAccount == "" || b.ServiceAccount == k.Account)
}
