package policy

import (
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"pgregory.net/rapid"
)

// The worker must check keys itself, because the gateway's table may be outdated.
func TestInvalidAPIKeysAreRejected(t *testing.T) {
	now := time.Now()
	v := NewView(&control.TenantConfig{Keys: []control.Key{{ID: "live"}, {ID: "paused", Suspended: true}, {ID: "revoked", Revoked: true}, {ID: "old", ExpiresAt: now}}})
	for id, want := range map[bulkhead.KeyID]bulkhead.Code{"paused": bulkhead.CodeKeySuspended, "revoked": bulkhead.CodeInvalidAPIKey, "old": bulkhead.CodeInvalidAPIKey, "none": bulkhead.CodeInvalidAPIKey} {
		if _, err := v.ValidKey(id, now); err == nil || bulkhead.AsError(err).Code != want {
			t.Errorf("%s: %v", id, err)
		}
	}
	if _, err := v.ValidKey("live", now); err != nil {
		t.Error(err)
	}
}

func TestAddingAPolicyNeverGrantsAdditionalAccess(t *testing.T) {
	models, endpoints := []string{"fast", "solo", "big"}, []string{"chat/completions", "embeddings", "messages"}
	subset := func(t *rapid.T, name string, from []string) (out []string) {
		for _, s := range from {
			if rapid.Bool().Draw(t, name) {
				out = append(out, s)
			}
		}
		return out
	}
	draw := func(t *rapid.T, i int) control.Policy {
		p := manifest.Policy{
			Environments: subset(t, "env", []string{"prod", "test"}), Models: subset(t, "model", models), Endpoints: subset(t, "endpoint", endpoints),
			RequiredTags: subset(t, "tag", manifest.Tags()),
		}
		if rapid.Bool().Draw(t, "says personal") {
			p.PersonalKeys = new(rapid.Bool().Draw(t, "personal"))
		}
		return control.Policy{Name: string(rune('a' + i)), Spec: p, Tenant: rapid.SampledFrom([]bulkhead.TenantID{"", "acme"}).Draw(t, "tenant")}
	}
	rapid.Check(t, func(t *rapid.T) {
		p := &control.TenantConfig{Tenant: manifest.Tenant{CostCenter: rapid.SampledFrom([]string{"", "c"}).Draw(t, "cost center")}, Projects: map[string]manifest.Project{
			"p": {Environments: map[string]manifest.Environment{"prod": {Models: subset(t, "model", models)}, "test": {PersonalKeys: new(rapid.Bool().Draw(t, "personal keys"))}}},
		}}
		for i := range rapid.IntRange(0, 3).Draw(t, "rules") {
			p.Policies = append(p.Policies, draw(t, i))
		}
		stricter := *p
		stricter.Policies = append(append([]control.Policy{}, p.Policies...), draw(t, 9))
		v, after := NewView(p), NewView(&stricter)
		k := &control.Key{
			Project: "p", Env: rapid.SampledFrom([]string{"prod", "test", "gone"}).Draw(t, "in"), Personal: rapid.Bool().Draw(t, "personal"),
			Owner: rapid.SampledFrom([]string{"", "o"}).Draw(t, "owner"), Service: rapid.SampledFrom([]string{"", "s"}).Draw(t, "service"),
		}
		feature, user := rapid.SampledFrom([]string{"", "f"}).Draw(t, "feature"), rapid.SampledFrom([]string{"", "u"}).Draw(t, "user")
		passes := func(v *View, e, m string) bool {
			return v.CheckSender(k, feature, user) == nil && v.CheckAccess(k, bulkhead.Endpoint(e), m) == nil
		}
		for _, m := range models {
			for _, e := range endpoints {
				if passes(after, e, m) && !passes(v, e, m) {
					t.Fatalf("%s at %s passes because of an additional policy", m, e)
				}
			}
		}
	})
}
