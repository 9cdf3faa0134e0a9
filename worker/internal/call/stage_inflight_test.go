package call

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/policy"
)

// authenticatedRequest returns a request with the first key of config, as authenticate leaves it.
func authenticatedRequest(t *testing.T, config *control.TenantConfig) *request {
	c := &Caller{policies: policy.NewStore(config)}
	key := &config.Keys[0]
	return &request{caller: c, ctx: t.Context(), configView: c.policies.View(), key: key, in: Request{Meta: control.RequestMeta{Key: key.ID}}}
}

func TestKeyRevokedJustBeforeRequestIsTrackedAsRunningCancelsIt(t *testing.T) {
	req := authenticatedRequest(t, &control.TenantConfig{Rev: 1, Keys: []control.Key{{ID: "k"}}})
	req.caller.policies.Set(&control.TenantConfig{Rev: 2, Keys: []control.Key{{ID: "k", Revoked: true}}})
	if err := registerInflight(req); err != nil {
		t.Fatal(err)
	}
	if !req.isKeyRevoked() {
		t.Errorf("cancel cause %v, want the revocation", req.cancelCause())
	}

	req.runCleanups()
	if len(req.caller.InflightKeys()) != 0 {
		t.Error("the request is still registered")
	}
}

// A change of an API key's expiry time in the configuration applies to running requests. A signed-in user's token
// is not in the configuration and keeps its original expiry.
func TestRequestIsCanceledExactlyAtCredentialExpiry(t *testing.T) {
	for name, isUser := range map[string]bool{"key": false, "user": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				expiringAfter := func(d time.Duration) *control.TenantConfig {
					return &control.TenantConfig{Rev: 1, Keys: []control.Key{{ID: "k", ExpiresAt: start.Add(d)}}}
				}
				req := authenticatedRequest(t, expiringAfter(time.Minute))
				if isUser {
					req.in.Meta = control.RequestMeta{Key: control.UserID([32]byte{}), User: &control.User{}}
				}
				if err := registerInflight(req); err != nil {
					t.Fatal(err)
				}
				defer req.runCleanups()
				wantCauseAt := func(d time.Duration, want error) {
					t.Helper()
					time.Sleep(time.Until(start.Add(d)))
					synctest.Wait()
					if got := req.cancelCause(); !errors.Is(got, want) {
						t.Errorf("after %s: cause %v, want %v", d, got, want)
					}
				}

				wantCauseAt(30*time.Second, nil)
				for range 2 {
					req.caller.inflight.revalidateAll(policy.NewView(expiringAfter(2 * time.Minute)))
				}
				if isUser {
					wantCauseAt(time.Minute, errKeyRevoked)
					return
				}
				wantCauseAt(time.Minute, nil)
				wantCauseAt(2*time.Minute-1, nil)
				wantCauseAt(2*time.Minute, errKeyRevoked)
			})
		})
	}
}

func TestCanceledRequestContextIsTreatedAsClientDisconnect(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if req := (&request{ctx: ctx}); !errors.Is(req.cancelCause(), errDisconnected) {
		t.Errorf("cause %v, want a disconnect", req.cancelCause())
	}
}
