package call_test

import (
	"encoding/json"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// TestFailingTargetIsAskedOnce: of several requests only the first one meets a target
// that fails; the next ones go to the other target at once.
func TestFailingTargetIsAskedOnce(t *testing.T) {
	const requests = 6
	good := reply(200, completion(goodUsage))
	for _, c := range []struct {
		name  string
		main  http.HandlerFunc
		first int // status of the first answer
		calls int // to the first target; -1 = it cannot count them
		state control.TargetState
	}{
		{"dead", nil, 200, -1, control.TargetCooldown},
		{"silent", hang, 200, 1, control.TargetCooldown},
		{"failing", reply(500, `{}`), 200, 1, control.TargetCooldown},
		{"lying", reply(200, `<html>`), 502, 1, control.TargetCooldown},
		{"cut", cut, 200, 1, control.TargetCooldown},
		{"limited", header("Retry-After", "7", reply(429, `{}`)), 200, 1, control.TargetCooldown},
		{"limited, without a hint", reply(429, `{}`), 200, requests, control.TargetServing},
		{"misconfigured", reply(401, `{}`), 200, requests, control.TargetServing},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var calls seen
			main := c.main
			if main != nil {
				main = calls.then(main)
			}
			o := setup{main: main, spare: good}
			if c.name == "silent" {
				o.policy = shortTimeout
			}
			s := newShop(t, o)
			for i := range requests {
				want := http.StatusOK
				if i == 0 {
					want = c.first
				}
				if a := s.do(ask{body: chat}); a.status != want {
					t.Errorf("request %d: status %d, want %d", i+1, a.status, want)
				}
			}
			if n := calls.count(); c.calls >= 0 && n != c.calls {
				t.Errorf("%d calls to the first target, want %d", n, c.calls)
			}
			if c.calls < 0 {
				tried := 0
				for _, r := range s.ended(requests) {
					if r.Provider == "main" {
						tried++
					}
				}
				if tried != 1 {
					t.Errorf("%d attempts at the first target, want 1", tried)
				}
			}
			passedOver := 0
			if err := s.books.Query(t.Context(), requestlog.Filter{}, func(raw []byte) error {
				var r receipt.Record
				err := json.Unmarshal(raw, &r)
				if r.SkippedTargets == "main/tiny" {
					passedOver++
				}
				return err
			}); err != nil {
				t.Error(err)
			}
			if c.state == control.TargetCooldown && passedOver != requests-1 || c.state == control.TargetServing && passedOver != 0 {
				t.Errorf("the log says of %d requests that they passed over the first target", passedOver)
			}
			for _, got := range s.calls.Status().Targets {
				if got.Provider == "main" && got.State != c.state {
					t.Errorf("the first target is %s, want %s", got.State, c.state)
				}
			}
		})
	}
}

// TestWaitingRequestsPassOver: a request that waited for its turn while a target failed
// does not try that target, although it was the first when the request arrived.
func TestWaitingRequestsPassOver(t *testing.T) {
	t.Parallel()
	var calls seen
	const requests = 5
	one := int64(1)
	s := newShop(t, setup{main: calls.then(hang), spare: reply(200, completion(goodUsage)), policy: func(p *control.TenantConfig) {
		p.Providers[0].Timeout = 300 * time.Millisecond // all others wait by then
	}, limits: &manifest.Limits{Concurrency: &one}})
	var asking sync.WaitGroup
	for range requests {
		asking.Go(func() { s.do(ask{body: chat}) })
	}
	asking.Wait()
	if n := calls.count(); n != 1 {
		t.Errorf("%d calls to the silent target, want 1", n)
	}
}

// TestStoredContentKeepsItsProvider: a request that names what a provider stores is not
// sent elsewhere because that provider has failed.
func TestStoredContentKeepsItsProvider(t *testing.T) {
	var main, spare seen
	s := newShop(t, setup{main: main.then(reply(500, `{}`)), spare: spare.then(reply(200, `{}`)), policy: func(p *control.TenantConfig) {
		for i := range p.Providers {
			p.Providers[i].Tenant = accountingtest.Tenant
		}
		delete(p.Routes, "solo") // other environments may use it
		delete(p.Routes, "unpriced")
	}})
	s.do(ask{body: chat})
	before := main.count()
	s.do(ask{endpoint: "responses", body: `{"model":"fast","input":"hi","conversation":"conv_1"}`})
	if main.count() != before+1 {
		t.Error("the first target was passed over")
	}
}

// TestAllTargetsRest: a request is not refused because all its targets have failed.
func TestAllTargetsRest(t *testing.T) {
	var first, second seen
	s := newShop(t, setup{main: first.then(reply(500, `{}`)), spare: second.then(reply(500, `{}`))})
	for range 3 {
		if a := s.do(ask{body: chat}); a.code() != "upstream_error" {
			t.Errorf("client got %s", a.body)
		}
	}
	if first.count() != 3 || second.count() != 3 {
		t.Errorf("%d and %d calls, want 3 each", first.count(), second.count())
	}
}

// TestRepairedProviderServesAtOnce: a rest ends when the provider is given another
// address.
func TestRepairedProviderServesAtOnce(t *testing.T) {
	var calls seen
	s := newShop(t, setup{main: calls.then(reply(500, `{}`)), spare: reply(200, completion(goodUsage))})
	s.do(ask{body: chat})
	p := *s.policy
	p.Rev++
	p.Providers = append([]control.Provider(nil), p.Providers...)
	p.Providers[0].BaseURL += "/"
	s.books.SetTenantConfig(&p)
	s.calls.SetTenantConfig(&p)
	s.do(ask{body: chat})
	if n := calls.count(); n != 2 {
		t.Errorf("%d calls to the first target, want 2", n)
	}
}
