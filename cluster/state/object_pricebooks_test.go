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

// TestBooksAreKept: every version of a price book is to be had again as it was applied, whatever changed,
// also after the book was deleted and the state restored.
func TestBooksAreKept(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := newMachine(t)
		want, generation := map[string]string{}, 0
		for range rapid.IntRange(1, 12).Draw(rt, "changes") {
			book := bookObject("")
			spec := &manifest.PriceBook{Currency: "USD"}
			for _, n := range rapid.SliceOfNDistinct(rapid.IntRange(0, 9), 0, 10, rapid.ID).Draw(rt, "models") {
				spec.Prices = append(spec.Prices, manifest.Price{
					Provider: "main", Model: fmt.Sprint(n), Per: 1, Input: fmt.Sprint(rapid.IntRange(0, 1).Draw(rt, "price")), Output: "0",
				})
			}
			book.Spec = spec
			_, meta, ok := m.st.View().Object(book.Ref)
			cmd := upsert(book)
			if ok && rapid.IntRange(0, 3).Draw(rt, "delete") == 0 {
				cmd = remove1(book)
			}
			m.must(cmd)
			if _, now, ok := m.st.View().Object(book.Ref); ok && now != meta {
				generation++
				raw, _ := json.Marshal(spec)
				want[PriceBookLabel(book.Ref, uint64(generation))] = string(raw)
			}
		}
		for _, st := range []*State{m.st, restored(t, m.st)} {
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

// TestFormerPricesAreBounded: the people of a tenant cannot fill every node's memory with former versions of
// their own price book.
func TestFormerPricesAreBounded(t *testing.T) {
	t.Parallel()
	m, _ := ledger(t)
	change := func(tenant bulkhead.TenantID, n int) error {
		spec := &manifest.PriceBook{Currency: "USD"}
		for i := range 10_000 {
			spec.Prices = append(spec.Prices, manifest.Price{Provider: "main", Model: fmt.Sprint(i), Per: 1, Input: fmt.Sprint(n), Output: "0"})
		}
		cmd := upsert(manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Tenant: tenant, Name: "big"}, Spec: spec})
		_, err := m.try(cmd)
		return err
	}
	changes := map[bulkhead.TenantID]int{}
	for _, tenant := range []bulkhead.TenantID{"acme", ""} {
		for changes[tenant] < 16 && change(tenant, changes[tenant]) == nil {
			changes[tenant]++
		}
	}
	if changes["acme"] != 13 || changes[""] != 16 {
		t.Errorf("changes: %v", changes)
	}
}
