package state

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// PriceBookLabel names a version of a price book as receipts do: name@generation, after TENANT/ for a
// tenant's own.
func PriceBookLabel(ref manifest.Ref, generation uint64) string {
	version := fmt.Sprintf("%s@%d", ref.Name, generation)
	if ref.Tenant != "" {
		version = string(ref.Tenant) + "/" + version
	}
	return version
}

// PriceBookVersion is a version of a price book.
type PriceBookVersion struct {
	manifest.Ref
	Generation uint64
	From       int64 // Unix milliseconds at which it came in force
	Until      int64 // Unix milliseconds; 0 = it still is in force
	Spec       *manifest.PriceBook
}

// RangePriceBooks calls fn for every version of every price book, sorted by tenant and name, the newest first, until fn
// returns false.
func (v *View) RangePriceBooks(fn func(b PriceBookVersion) bool) {
	var names tree[*object] // nil = deleted
	v.prices.scan("", func(_ string, old *oldBook) bool { names = names.put(refKey(old.Ref), nil); return true })
	v.objects.prefix(string(manifest.KindPriceBook)+"\x00", func(key string, o *object) bool { names = names.put(key, o); return true })
	names.scan("", func(key string, o *object) bool {
		next := new(manifest.PriceBook)
		if o != nil {
			next = o.Object.Spec.(*manifest.PriceBook)
			if !fn(PriceBookVersion{o.Object.Ref, o.Meta.Generation, o.Meta.UpdatedAt, 0, next}) {
				return false
			}
		}
		var kept []*oldBook
		v.prices.prefix(key+"\x00", func(_ string, old *oldBook) bool { kept = append(kept, old); return true })
		for _, old := range slices.Backward(kept) {
			if next = old.restore(next); !fn(PriceBookVersion{old.Ref, old.Generation, old.From, old.Until, next}) {
				return false
			}
		}
		return true
	})
}

// oldBook is a version of a price book that is no longer in force. It has only the prices that the
// next version lacks.
type oldBook struct {
	manifest.Ref
	Generation uint64              `json:"generation"`
	From       int64               `json:"from"`  // Unix milliseconds
	Until      int64               `json:"until"` // Unix milliseconds
	Spec       *manifest.PriceBook `json:"spec"`
	Order      []int               `json:"order"` // where each of its prices is: the Nth of the next version, or 0 = the next one in Spec
}

// size returns roughly how many bytes of memory b takes.
func (b *oldBook) size() int { return 8*len(b.Order) + 512*len(b.Spec.Prices) }

// maxKept is how many bytes the former versions of a tenant's own price books may take on every node.
const maxKept = 64 << 20

// keepBook keeps a version of a price book that next replaces; an empty one = it is deleted. Receipts
// refer to it for ever.
func (t *tx) keepBook(o *object, next *manifest.PriceBook) error {
	book, ok := o.Object.Spec.(*manifest.PriceBook)
	if !ok {
		return nil
	}
	var places tree[int] // in next, from 1, by price
	spec := *book
	spec.Prices = nil
	old := &oldBook{Ref: o.Object.Ref, Generation: o.Meta.Generation, From: o.Meta.UpdatedAt, Until: t.now, Spec: &spec}
	for i, p := range slices.Concat(next.Prices, book.Prices) {
		raw, err := json.Marshal(p)
		if err != nil {
			return fmt.Errorf("encode price: %w", err)
		}
		if i < len(next.Prices) {
			places = places.put(string(raw), i+1)
			continue
		}
		place, _ := places.get(string(raw))
		if old.Order = append(old.Order, place); place == 0 {
			spec.Prices = append(spec.Prices, p)
		}
	}
	if size := old.size(); old.Tenant != "" {
		t.prices.prefix(string(manifest.KindPriceBook)+"\x00"+string(old.Tenant)+"\x00", func(_ string, b *oldBook) bool { size += b.size(); return true })
		if size > maxKept {
			return bulkhead.NewError(bulkhead.CodeInvalidManifest, old.Ref.String()+": the tenant's prices have changed too often to keep what they were; the platform's price books may have its next ones")
		}
	}
	t.prices = t.prices.put(bookKey(old), old)
	return nil
}

// restore returns the whole version. It leaves out prices that next should have and has not.
func (b *oldBook) restore(next *manifest.PriceBook) *manifest.PriceBook {
	spec, own := *b.Spec, b.Spec.Prices
	spec.Prices = nil
	for _, place := range b.Order {
		if place > 0 && place <= len(next.Prices) {
			spec.Prices = append(spec.Prices, next.Prices[place-1])
		} else if place == 0 && len(own) > 0 {
			spec.Prices, own = append(spec.Prices, own[0]), own[1:]
		}
	}
	return &spec
}

// bookKey returns the tree key of an old version; they are sorted as objects, then by generation.
func bookKey(b *oldBook) string { return refKey(b.Ref) + "\x00" + indexKey(b.Generation) }

func checkBook(v *View, b *oldBook) (string, error) {
	if b.Kind != manifest.KindPriceBook || b.Spec == nil || b.Generation == 0 || b.From > b.Until || b.Until > v.clock {
		return "", fmt.Errorf("price book %q out of range", PriceBookLabel(b.Ref, b.Generation))
	}
	return bookKey(b), nil
}
