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

// TestRevokedWhileItEntered: a policy that comes between identify and enter has
// not looked at the request; the request looks at it.
func TestRevokedWhileItEntered(t *testing.T) {
	p := &control.TenantConfig{Rev: 1, Keys: []control.Key{{ID: "k"}}}
	h := &Caller{current: policy.NewStore(p), running: newRunning()}
	v := h.current.View()
	q := &request{h: h, ctx: t.Context(), view: v, key: &v.Config.Keys[0], head: control.RequestMeta{Key: "k"}}
	h.current.Set(&control.TenantConfig{Rev: 2, Keys: []control.Key{{ID: "k", Revoked: true}}})
	leave, err := q.enter()
	if err != nil {
		t.Fatal(err)
	}
	if q.gone() != errKeyRevoked {
		t.Errorf("gone: %v", q.gone())
	}
	leave()
	if len(h.running.all) != 0 {
		t.Error("it is still there")
	}
}

// TestCredentialEnds: at its time, neither before nor after, whatever it was
// before; a person's token is not looked for among the keys.
func TestCredentialEnds(t *testing.T) {
	for name, person := range map[string]bool{"key": false, "person": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				at := func(end time.Duration) *control.TenantConfig {
					return &control.TenantConfig{Rev: 1, Keys: []control.Key{{ID: "k", ExpiresAt: start.Add(end)}}}
				}
				h := &Caller{current: policy.NewStore(at(time.Minute)), running: newRunning()}
				v := h.current.View()
				q := &request{h: h, ctx: t.Context(), view: v, key: &v.Config.Keys[0], head: control.RequestMeta{Key: "k"}}
				if person {
					q.head.Key, q.head.User = control.UserID([32]byte{}), &control.User{}
				}
				leave, err := q.enter()
				if err != nil {
					t.Fatal(err)
				}
				defer leave()
				after := func(d time.Duration, want error) {
					t.Helper()
					time.Sleep(time.Until(start.Add(d)))
					synctest.Wait()
					if got := q.gone(); !errors.Is(got, want) {
						t.Errorf("after %s: %v", d, got)
					}
				}
				after(30*time.Second, nil)
				h.running.judge(policy.NewView(at(2 * time.Minute)))
				h.running.judge(policy.NewView(at(2 * time.Minute)))
				if person {
					after(time.Minute, errKeyRevoked)
					return
				}
				after(time.Minute, nil)
				after(2*time.Minute-1, nil)
				after(2*time.Minute, errKeyRevoked)
			})
		})
	}
	ctx, leave := context.WithCancel(t.Context())
	leave()
	if q := (&request{ctx: ctx}); !errors.Is(q.gone(), errClientGone) {
		t.Errorf("a client that left: %v", q.gone())
	}
}
