package state

import (
	"encoding/json"
	"fmt"
	"maps"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"

	"pgregory.net/rapid"
)

// TestEveryPriceBookVersionIsRetained checks that each version can be read exactly as it was applied,
// even after the price book is deleted and the state is restored from a snapshot.
func TestEveryPriceBookVersionIsRetained(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		fx := newFixture(t)
		want, generation := map[string]string{}, 0
		for range rapid.IntRange(1, 12).Draw(rt, "changes") {
			book := priceBookObject("")
			spec := &manifest.PriceBook{Currency: "USD"}
			for _, n := range rapid.SliceOfNDistinct(rapid.IntRange(0, 9), 0, 10, rapid.ID).Draw(rt, "models") {
				spec.Prices = append(spec.Prices, manifest.Price{
					Provider: "main", Model: fmt.Sprint(n), Per: 1, Input: fmt.Sprint(rapid.IntRange(0, 1).Draw(rt, "price")), Output: "0",
				})
			}
			book.Spec = spec
			_, meta, ok := fx.state.View().Object(book.Ref)
			cmd := upsert(book)
			if ok && rapid.IntRange(0, 3).Draw(rt, "delete") == 0 {
				cmd = deleteObject(book)
			}
			fx.mustApply(cmd)
			if _, now, ok := fx.state.View().Object(book.Ref); ok && now != meta {
				generation++
				raw, _ := json.Marshal(spec)
				want[PriceBookLabel(book.Ref, uint64(generation))] = string(raw)
			}
		}
		for _, st := range []*State{fx.state, restoredCopy(t, fx.state)} {
			got := map[string]string{}
			st.View().RangePriceBooks(func(b PriceBookVersion) bool {
				raw, _ := json.Marshal(b.Spec)
				got[PriceBookLabel(b.Ref, b.Generation)] = string(raw)
				return true
			})
			if !maps.Equal(got, want) {
				rt.Errorf("%v, want %v", got, want)
			}
		}
	})
}

// TestTenantPriceHistoryIsBounded checks that a tenant cannot fill the memory of every node with former
// versions of its own price book. The limit does not apply to the platform's price books.
func TestTenantPriceHistoryIsBounded(t *testing.T) {
	t.Parallel()
	fx, _ := newBillingFixture(t)
	prices, wantChanges := sizeForTestMode(100, 10_000), sizeForTestMode(2, 13)
	if testing.Short() {
		// Start with price histories that are so close to the size limit that only one more version of the
		// smaller price book fits.
		v := *fx.state.View()
		order := make([]int, (maxPriceHistoryBytes-100_000)/8)
		for _, tenant := range []bulkhead.TenantID{"acme", ""} {
			ref := manifest.Ref{Kind: manifest.KindPriceBook, Tenant: tenant, Name: "old"}
			delta := &priceBookDelta{Ref: ref, Generation: 1, Spec: new(manifest.PriceBook), Order: order}
			v.priceHistory = v.priceHistory.put(refKey(ref)+"\x00"+indexKey(1), delta)
		}
		fx.state.view.Store(&v)
	}

	change := func(tenant bulkhead.TenantID, n int) error {
		spec := &manifest.PriceBook{Currency: "USD"}
		for i := range prices {
			spec.Prices = append(spec.Prices, manifest.Price{Provider: "main", Model: fmt.Sprint(i), Per: 1, Input: fmt.Sprint(n), Output: "0"})
		}
		cmd := upsert(manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Tenant: tenant, Name: "big"}, Spec: spec})
		_, err := fx.apply(cmd)
		return err
	}
	changes := map[bulkhead.TenantID]int{}
	for _, tenant := range []bulkhead.TenantID{"acme", ""} {
		for changes[tenant] < 16 && change(tenant, changes[tenant]) == nil {
			changes[tenant]++
		}
	}
	if changes["acme"] != wantChanges || changes[""] != 16 {
		t.Errorf("accepted changes: %v, want %d for acme and 16 for the platform", changes, wantChanges)
	}
}
