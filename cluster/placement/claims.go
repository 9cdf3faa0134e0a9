package placement

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead/gpu"
)

// Claim is a tenant's claim to a slice of the node that runs it.
type Claim struct {
	gpu.Request
	Labels map[string]string // the node must have all of them
}

// RejectionReason returns why a node cannot run a tenant, "" if it can. It does not look at claims.
func RejectionReason(n Node, t Tenant) string { return (&place{Node: n}).refuses(&t) }

// hosts reports whether all claims of the tenant have slices of the node, or would get them
// beside those of others.
func (p *place) hosts(t *Tenant) bool {
	_, all := p.lodge(t)
	return all
}

// lodge returns the slices of the node with those that the tenant's claims would get, and
// whether all of them would get one.
func (p *place) lodge(t *Tenant) (taken []gpu.Allocation, all bool) {
	taken, all = slices.Clip(p.Allocations), true
	for _, c := range t.Claims {
		if slices.ContainsFunc(taken, func(s gpu.Allocation) bool { return s.Tenant == c.Tenant && s.Claim == c.Claim }) {
			continue
		}
		at, ok := gpu.TryFit(p.Offer, taken, c.Request)
		if ok = ok && p.lacks(c.Labels) == ""; ok {
			taken = append(taken, gpu.Allocation{Tenant: c.Tenant, Claim: c.Claim, Exclusive: c.Exclusive, Placement: at})
		}
		all = all && ok
	}
	return taken, all
}

// serves reports whether the tenant has a slice of the node.
func (p *place) serves(t *Tenant) bool {
	return slices.ContainsFunc(p.Allocations, func(s gpu.Allocation) bool { return s.Tenant == string(t.ID) })
}
