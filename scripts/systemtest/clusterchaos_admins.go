package main

import (
	"context"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/invariant"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

const (
	keyAdminCount = 2 // administrators that create and revoke keys in parallel
	usersPerKey   = 3
)

// simulatedAdmins simulates administrators who use the CLI while nodes fail. They create, use and revoke
// API keys, and raise a tenant's limit.
type simulatedAdmins struct {
	cluster *cluster
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu            sync.Mutex
	operations    []invariant.KeyOperation
	failureCounts map[string]int // by command: how often it failed with an unknown outcome
}

func startAdmins(h *harness, c *cluster, tenants []*chaosTenant) *simulatedAdmins {
	ctx, cancel := context.WithCancel(context.Background())
	a := &simulatedAdmins{cluster: c, cancel: cancel, failureCounts: map[string]int{}}

	var unlimitedTenants []string
	for _, t := range tenants {
		if !t.recordsCallsBeforeSending() && !t.usesPlugin {
			unlimitedTenants = append(unlimitedTenants, t.name)
		}
		if t.tokenLimitIncrease > 0 {
			a.running.Go(func() { a.raiseLimit(ctx, h, t) })
		}
	}
	for admin := range keyAdminCount {
		a.running.Go(func() {
			for ctx.Err() == nil {
				a.runKeyLifecycle(admin, unlimitedTenants[rand.IntN(len(unlimitedTenants))])
			}
		})
	}
	return a
}

// stop waits for the operations in progress and stops the administrators.
func (a *simulatedAdmins) stop() {
	a.cancel()
	a.running.Wait()
}

// runKeyLifecycle creates a key, uses it concurrently on random nodes, and revokes it meanwhile.
func (a *simulatedAdmins) runKeyLifecycle(admin int, tenant string) {
	begin := time.Now().UnixMicro()
	key, err := a.cluster.cli().CreateKey(tenant, "prod")
	if err != nil {
		a.recordFailure("create") // The key may exist, but its secret is unknown, so it cannot be checked.
		time.Sleep(time.Second)
		return
	}
	a.recordOperation(invariant.KeyOperation{
		KeyID: key.ID, Action: invariant.CreateKey, OK: true, Begin: begin, End: time.Now().UnixMicro(), Client: admin,
	})

	firstUser := 10 * (admin + 1) // Users and administrators need distinct client IDs in the recorded history.
	var users sync.WaitGroup
	for user := range usersPerKey {
		users.Go(func() {
			for range 5 {
				a.useKey(key, firstUser+user)
				time.Sleep(time.Duration(50+rand.IntN(150)) * time.Millisecond)
			}
		})
	}

	time.Sleep(time.Duration(rand.IntN(600)) * time.Millisecond)
	a.revokeKey(key, admin)
	for user := range usersPerKey {
		a.useKey(key, firstUser+user)
	}
	users.Wait()
}

// revokeKey tries up to three times to revoke a key, and records each attempt.
func (a *simulatedAdmins) revokeKey(key testbed.APIKey, admin int) {
	for range 3 {
		op := invariant.KeyOperation{KeyID: key.ID, Action: invariant.RevokeKey, Begin: time.Now().UnixMicro(), Client: admin}
		if _, err := a.cluster.cli().Run("", "key", "revoke", key.ID); err != nil {
			a.recordFailure("revoke")
			a.recordOperation(op)
			continue
		}
		op.OK = true
		op.End = time.Now().UnixMicro()
		a.recordOperation(op)
		return
	}
}

// useKey sends a request with the key to a random node. It records the use only if the status is
// 200 or 401, because any other outcome says nothing about the key.
func (a *simulatedAdmins) useKey(key testbed.APIKey, user int) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, a.cluster.shuffledNodes()[0].URL+"/v1/models", nil)
	if err != nil {
		return
	}
	req.Header.Set("Authorization", "Bearer "+key.Key)
	client := newHTTPClient()
	defer client.CloseIdleConnections()

	op := invariant.KeyOperation{KeyID: key.ID, Action: invariant.UseKey, Begin: time.Now().UnixMicro(), Client: user}
	resp, err := client.Do(req)
	if err != nil {
		return
	}
	resp.Body.Close()
	op.OK = resp.StatusCode == http.StatusOK
	op.End = time.Now().UnixMicro()
	if op.OK || resp.StatusCode == http.StatusUnauthorized {
		a.recordOperation(op)
	}
}

// raiseLimit increases the tenant's limit every three seconds until ctx ends. t.tokenLimit is the
// highest limit that was requested, because a failed request may still have taken effect.
func (a *simulatedAdmins) raiseLimit(ctx context.Context, h *harness, t *chaosTenant) {
	ticker := time.NewTicker(3 * time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		t.tokenLimit += t.tokenLimitIncrease
		if err := a.cluster.cli().Apply(h.chaosTenantManifests(t)); err != nil {
			a.recordFailure("apply")
		}
	}
}

func (a *simulatedAdmins) recordOperation(op invariant.KeyOperation) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.operations = append(a.operations, op)
}

func (a *simulatedAdmins) recordFailure(command string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.failureCounts[command]++
}

// keyCount returns the number of keys that were created. Call it after stop.
func (a *simulatedAdmins) keyCount() int {
	count := 0
	for _, op := range a.operations {
		if op.Action == invariant.CreateKey {
			count++
		}
	}
	return count
}
