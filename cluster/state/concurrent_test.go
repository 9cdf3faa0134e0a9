package state

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// TestConcurrentReadersNeverSeePartiallyAppliedCommand reads while commands are applied, for the race detector. It also
// checks that a tenant and its project, which one command creates, always appear together.
func TestConcurrentReadersNeverSeePartiallyAppliedCommand(t *testing.T) {
	fx := newFixture(t)
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				v := fx.state.View()
				callAllQueries(fx.state)
				if _, err := v.WriteTo(io.Discard); err != nil {
					t.Error(err)
				}
				for _, id := range v.Tenants() {
					if n := len(v.ObjectsOf("Project", id)); n != 1 {
						t.Errorf("tenant %s is seen with %d projects", id, n)
					}
				}
			}
		})
	}
	for i := range sizeForTestMode(15, 60) {
		name := fmt.Sprintf("t%02d", i)
		fx.mustApply(createTenant(name))
		fx.mustApply(createKey(name, name))
		w := newFakeWorker(fx, name, name)
		w.commit(w.nextReceipt())
		fx.mustApply(&command.RevokeKey{ID: w.keyID})
	}
	close(stop)
	readers.Wait()
}

// largeState returns a state with n usage rows and n keys.
func largeState(b *testing.B, n int) *State {
	b.Helper()
	fx := newFixture(b)
	fx.mustApply(createTenant("acme"))
	v := *fx.state.View()
	for i := range n {
		k := createKey("acme", fmt.Sprintf("key-%08d", i)).Key
		v.keys = v.keys.put(string(k.ID), &k)
		v.keysByTenant = v.keysByTenant.put(tenantAPIKeyTreeKey(k.Tenant, k.ID), &k)
		v.keyIDsByHash = v.keyIDsByHash.put(string(k.Hash), k.ID)
		r := &UsageRow{Tenant: "acme", CostCenter: "CC-1042", Hosting: HostingExternal, Dimensions: receipt.Dimensions{
			Project: "chat", Env: "prod", Account: "bot", Key: string(k.ID), Model: "tiny", Day: "2026-01-01",
			Currency: "USD", Provider: "main", UpstreamModel: "tiny",
		}, Totals: receipt.Totals{Requests: 1, Served: 1, InputTokens: 9, OutputTokens: 9}}
		r.Cost = r.Cost.Add(123456789)
		v.usage = v.usage.put(r.key(), r.pack())
	}
	fx.state.view.Store(&v)
	return fx.state
}

func BenchmarkLargeState(b *testing.B) {
	const n = 200_000
	st := largeState(b, n)
	raw := snapshotOf(b, st)
	b.Run("snapshot stall", func(b *testing.B) {
		for b.Loop() {
			if st.View() == nil {
				b.Fatal("no view")
			}
		}
	})
	b.Run("write", func(b *testing.B) {
		b.SetBytes(int64(len(raw)))
		for b.Loop() {
			if _, err := st.View().WriteTo(io.Discard); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("restore", func(b *testing.B) {
		b.SetBytes(int64(len(raw)))
		for b.Loop() {
			if err := New().Restore(bytes.NewReader(raw)); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("update one row", func(b *testing.B) {
		b.ReportAllocs()
		v := st.View()
		keys := make([]string, 0, n)
		v.usage.scan("", func(key string, _ packedTotals) bool { keys = append(keys, key); return true })
		for i := 0; b.Loop(); i++ {
			v.usage.put(keys[i*7919%n], packedTotals{})
		}
	})
}

func BenchmarkCommitBatchOf64(b *testing.B) {
	_, w := newBillingFixture(b)
	for b.Loop() {
		b.StopTimer()
		rs := []receipt.Receipt{}
		for range 64 {
			rs = append(rs, w.nextReceipt())
		}
		b.StartTimer()
		w.commit(rs...)
	}
}

func BenchmarkReadUsage(b *testing.B) {
	const n = 50_000
	v := largeState(b, n).View()
	for b.Loop() {
		v.Usage(func(UsageRow) bool { return true })
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/n, "ns/row")
}
