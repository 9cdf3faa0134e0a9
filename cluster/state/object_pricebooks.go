package state

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// PriceBookLabel returns the name by which receipts refer to a price book version: NAME@GENERATION
// for the platform, or TENANT/NAME@GENERATION.
func PriceBookLabel(ref manifest.Ref, generation uint64) string {
	version := fmt.Sprintf("%s@%d", ref.Name, generation)
	if ref.Tenant != "" {
		version = string(ref.Tenant) + "/" + version
	}
	return version
}

// PriceBookVersion is a current or former version of a price book.
type PriceBookVersion struct {
	manifest.Ref
	Generation uint64
	From       int64 // when the version took effect, in Unix milliseconds
	Until      int64 // when it was replaced or deleted, in Unix milliseconds; 0 for the current version
	Spec       *manifest.PriceBook
}

// RangePriceBooks calls fn for every version of every price book until fn returns false. The
// versions are sorted by tenant and name, and then from newest to oldest.
func (v *View) RangePriceBooks(fn func(b PriceBookVersion) bool) {
	var names tree[*object] // current version of each price book; nil if it was deleted
	v.priceHistory.scan("", func(_ string, old *priceBookDelta) bool {
		names = names.put(refKey(old.Ref), nil)
		return true
	})
	v.objects.scanPrefix(string(manifest.KindPriceBook)+"\x00", func(key string, o *object) bool {
		names = names.put(key, o)
		return true
	})

	names.scan("", func(key string, o *object) bool {
		next := new(manifest.PriceBook)
		if o != nil {
			next = o.Object.Spec.(*manifest.PriceBook)
			if !fn(PriceBookVersion{o.Object.Ref, o.Meta.Generation, o.Meta.UpdatedAt, 0, next}) {
				return false
			}
		}
		// Each old version is stored as a delta against its successor, so expand them newest first.
		for _, old := range slices.Backward(values(v.priceHistory, key+"\x00")) {
			next = old.expand(next)
			if !fn(PriceBookVersion{old.Ref, old.Generation, old.From, old.Until, next}) {
				return false
			}
		}
		return true
	})
}

// priceBookDelta is a former version of a price book. To save memory, Spec holds only the prices
// that the following version does not have.
type priceBookDelta struct {
	manifest.Ref
	Generation uint64              `json:"generation"`
	From       int64               `json:"from"`  // Unix milliseconds
	Until      int64               `json:"until"` // Unix milliseconds
	Spec       *manifest.PriceBook `json:"spec"`
	Order      []int               `json:"order"` // for each price, its 1-based position in the following version, or 0 for the next price in Spec
}

// size returns the approximate memory use of b in bytes.
func (b *priceBookDelta) size() int { return 8*len(b.Order) + 512*len(b.Spec.Prices) }

// maxPriceHistoryBytes limits the memory that the former versions of a tenant's price books use on
// each node.
const maxPriceHistoryBytes = 64 << 20

// savePriceBookVersion stores o as a former version if it is a price book, because receipts keep
// referring to it. next is the version that replaces it, or an empty price book if it is deleted.
func (t *tx) savePriceBookVersion(o *object, next *manifest.PriceBook) error {
	book, ok := o.Object.Spec.(*manifest.PriceBook)
	if !ok {
		return nil
	}
	var positions tree[int] // 1-based position of each price in next, keyed by the price's JSON
	for i, p := range next.Prices {
		raw, err := json.Marshal(p)
		if err != nil {
			return fmt.Errorf("encode price: %w", err)
		}
		positions = positions.put(string(raw), i+1)
	}

	spec := *book
	spec.Prices = nil
	old := &priceBookDelta{Ref: o.Object.Ref, Generation: o.Meta.Generation, From: o.Meta.UpdatedAt, Until: t.nowMillis, Spec: &spec}
	for _, p := range book.Prices {
		raw, err := json.Marshal(p)
		if err != nil {
			return fmt.Errorf("encode price: %w", err)
		}
		position, _ := positions.get(string(raw))
		old.Order = append(old.Order, position)
		if position == 0 {
			spec.Prices = append(spec.Prices, p)
		}
	}

	if old.Tenant != "" && t.priceHistorySize(old.Tenant)+old.size() > maxPriceHistoryBytes {
		return bulkhead.NewError(bulkhead.CodeInvalidManifest, old.Ref.String()+
			": the tenant's price history has reached its size limit; put further prices in the platform's price book")
	}
	t.priceHistory = t.priceHistory.put(priceBookDeltaKey(old), old)
	return nil
}

// priceHistorySize returns the approximate memory use of a tenant's old price book versions in bytes.
func (v *View) priceHistorySize(tenant bulkhead.TenantID) (size int) {
	v.priceHistory.scanPrefix(priceBookPrefix(tenant), func(_ string, b *priceBookDelta) bool {
		size += b.size()
		return true
	})
	return size
}

// priceBookPrefix returns the common prefix of the tree keys of a tenant's price books.
func priceBookPrefix(tenant bulkhead.TenantID) string {
	return string(manifest.KindPriceBook) + "\x00" + string(tenant) + "\x00"
}

// expand returns the complete version, given the following version next. It skips positions that
// next does not have.
func (b *priceBookDelta) expand(next *manifest.PriceBook) *manifest.PriceBook {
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

// priceBookDeltaKey returns the tree key of a former version. Versions are sorted like objects and
// then by generation.
func priceBookDeltaKey(b *priceBookDelta) string {
	return refKey(b.Ref) + "\x00" + indexKey(b.Generation)
}

// priceBookRecordKey validates a former version from a snapshot and returns its tree key.
func priceBookRecordKey(v *View, b *priceBookDelta) (string, error) {
	if b.Kind != manifest.KindPriceBook || b.Spec == nil || b.Generation == 0 || b.From > b.Until || b.Until > v.clockMillis {
		return "", fmt.Errorf("invalid former version of price book %q", PriceBookLabel(b.Ref, b.Generation))
	}
	return priceBookDeltaKey(b), nil
}
