package admin

import (
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// effects says for people what ends when the state becomes after: keys whose life a policy or
// an environment bounds.
func effects(now, after *state.View, at time.Time) []string {
	ended, tenants, ms := 0, map[bulkhead.TenantID]bool{}, at.UnixMilli()
	works := func(v *state.View) func(*command.Key) bool {
		known := map[[3]string]manifest.Settings{} // by tenant, project and environment
		return func(k *command.Key) bool {
			place := [3]string{string(k.Tenant), k.Project, k.Env}
			s, ok := known[place]
			if !ok {
				s = settingsOf(v, k.Tenant, k.Project, k.Env)
				known[place] = s
			}
			end := s.KeyExpiry(k.CreatedAt, k.ExpiresAt, k.Personal)
			return k.RevokedAt == 0 && (end == 0 || end > ms)
		}
	}
	before, then := works(now), works(after)
	now.RangeKeys(func(k *command.Key) bool {
		if before(k) && !then(k) {
			ended++
			tenants[k.Tenant] = true
		}
		return true
	})
	if ended == 0 {
		return nil
	}
	return []string{fmt.Sprintf("ends %s of %s now: older than they may be", counted(ended, "key"), counted(len(tenants), "tenant"))}
}

func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
