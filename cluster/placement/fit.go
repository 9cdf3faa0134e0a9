package placement

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// board holds the facts, updated with each decision that is made.
type board struct {
	nodes   []*place // sorted by id
	byID    map[string]*place
	tenants []Tenant // sorted by id
	total   float64  // weight of all tenants
}

// place is a node with the sums of what is assigned to it.
type place struct {
	Node
	taken  command.Capacity
	weight float64
	copies int // copies of journals on the node
}

func newBoard(f Input) *board {
	b := &board{byID: map[string]*place{}}
	for _, n := range f.Nodes {
		p := &place{Node: n}
		b.nodes = append(b.nodes, p)
		b.byID[n.ID] = p
	}
	slices.SortFunc(b.nodes, func(x, y *place) int { return cmp.Compare(x.ID, y.ID) })
	b.tenants = slices.SortedFunc(slices.Values(f.Tenants), func(x, y Tenant) int { return cmp.Compare(x.ID, y.ID) })
	for i := range b.tenants {
		t := &b.tenants[i]
		b.total += weight(t)
		if p := b.byID[t.Assigned]; p != nil {
			p.add(t, 1)
		}
		for _, r := range slices.Concat(t.Voters, t.Learners) {
			if p := b.byID[r.Node]; p != nil && p.DiskID == r.DiskID {
				p.copies++
			}
		}
	}
	return b
}

// weight returns a tenant's load plus a small constant, so that idle tenants are spread
// over the nodes as well.
func weight(t *Tenant) float64 {
	const idle = 0.01
	return idle + max(0, t.Load)
}

func (p *place) add(t *Tenant, sign int64) {
	p.taken.MemoryBytes += sign * t.Reserve.MemoryBytes
	p.taken.CPUMilli += sign * t.Reserve.CPUMilli
	p.weight += float64(sign) * weight(t)
	if sign > 0 {
		p.Allocations, _ = p.lodge(t)
	} else {
		p.Allocations = slices.DeleteFunc(slices.Clone(p.Allocations), func(s gpu.Allocation) bool { return s.Tenant == string(t.ID) })
	}
}

// takes returns why the node accepts no tenants now, "" if it does.
func (p *place) takes() string {
	switch {
	case !p.Alive:
		return "is down"
	case p.Silent:
		return "does not answer at the moment"
	case p.Draining:
		return "is draining"
	case p.Outdated:
		return "runs an older version"
	}
	return ""
}

// suits returns why the tenant's pin or labels exclude the node, "" if they do not.
func (p *place) suits(t *Tenant) string {
	if t.Pin != "" && t.Pin != p.ID {
		return "the tenant is pinned to " + t.Pin
	}
	return p.lacks(t.Labels)
}

// lacks returns which of the labels the node does not have, "" if it has all.
func (p *place) lacks(labels map[string]string) string {
	for _, k := range sortedKeys(labels) {
		if p.Labels[k] != labels[k] {
			return fmt.Sprintf("lacks the label %s=%s", k, labels[k])
		}
	}
	return ""
}

// copyOf returns why the node cannot take over the tenant's journal, "" if it can: its
// disk must be one of the voters.
func (p *place) copyOf(t *Tenant) string {
	if len(t.Voters) == 0 || slices.Contains(t.Voters, command.Replica{Node: p.ID, DiskID: p.DiskID}) {
		return ""
	}
	if slices.ContainsFunc(t.Voters, func(r command.Replica) bool { return r.Node == p.ID }) {
		return "has a new disk without the tenant's journal"
	}
	return "keeps no copy of the tenant's journal"
}

// room returns why the node lacks capacity for the tenant, "" if it has enough.
func (p *place) room(t *Tenant) string {
	if m := p.Capacity.MemoryBytes; m > 0 && p.taken.MemoryBytes+t.Reserve.MemoryBytes > m {
		return fmt.Sprintf("has %d MiB of memory left", max(0, m-p.taken.MemoryBytes)>>20)
	}
	if c := p.Capacity.CPUMilli; c > 0 && p.taken.CPUMilli+t.Reserve.CPUMilli > c {
		return fmt.Sprintf("has %d thousandths of a core left", max(0, c-p.taken.CPUMilli))
	}
	return ""
}

// refuses returns the first reason why the node cannot run the tenant, "" if it can.
func (p *place) refuses(t *Tenant) string {
	return cmp.Or(p.suits(t), p.takes(), p.copyOf(t), p.room(t))
}

// candidates returns the nodes that can run the tenant, and why the others cannot.
func (b *board) candidates(t *Tenant) (able []*place, reason string) {
	if len(b.nodes) == 0 {
		return nil, "the cluster has no nodes"
	}
	if t.Pin != "" && b.byID[t.Pin] == nil {
		return nil, "the tenant is pinned to " + t.Pin + ", which is no node of the cluster"
	}
	var reasons []string
	for _, p := range b.nodes {
		if t.Pin != "" && t.Pin != p.ID {
			continue
		}
		if r := p.refuses(t); r != "" {
			reasons = append(reasons, p.ID+" "+r)
			continue
		}
		able = append(able, p)
	}
	if t.Pin != "" && len(able) == 0 {
		return nil, "the tenant is pinned: " + strings.Join(reasons, "; ")
	}
	return able, strings.Join(reasons, "; ")
}

// choose returns the best of the nodes able, which can all run the tenant.
func (b *board) choose(t *Tenant, able []*place) *place {
	able = prefer(able, (*place).hasDisk)
	able = prefer(able, func(p *place) bool { return p.hosts(t) })
	able = near(t, prefer(able, (*place).steady))
	return slices.MaxFunc(able, func(x, y *place) int {
		return cmp.Or(cmp.Compare(b.score(x, t), b.score(y, t)), cmp.Compare(rendezvous(t.ID, x.ID), rendezvous(t.ID, y.ID)))
	})
}

func (p *place) hasDisk() bool { return !p.Full }
func (p *place) steady() bool  { return !p.Flapping } // has not lost its lease lately

// prefer returns the nodes for which good is true, or all of able if there are none.
func prefer(able []*place, good func(*place) bool) []*place {
	list := slices.DeleteFunc(slices.Clone(able), func(p *place) bool { return !good(p) })
	if len(list) == 0 {
		return able
	}
	return list
}

// near returns the nodes whose copy of the journal is at most nearEnough records behind
// the best copy.
func near(t *Tenant, able []*place) []*place {
	var best Position
	for _, p := range able {
		if at := t.Positions[p.ID]; at.Epoch > best.Epoch || at.Epoch == best.Epoch && at.Seq > best.Seq {
			best = at
		}
	}
	return slices.DeleteFunc(slices.Clone(able), func(p *place) bool {
		at := t.Positions[p.ID]
		return at.Epoch != best.Epoch || at.Seq+nearEnough < best.Seq
	})
}

// score rates a node for the tenant, as Nomad's ScoreFitSpread does: higher is better.
// More free capacity raises the score. A node that runs out of one resource loses more
// than it can gain by another. The node's load is compared with the load of the whole
// cluster, so without reservations the least loaded node wins.
func (b *board) score(p *place, t *Tenant) float64 {
	score := math.Pow(10, free(p.weight+weight(t), b.total+weight(t)))
	score += math.Pow(10, free(float64(p.taken.MemoryBytes+t.Reserve.MemoryBytes), float64(p.Capacity.MemoryBytes)))
	score += math.Pow(10, free(float64(p.taken.CPUMilli+t.Reserve.CPUMilli), float64(p.Capacity.CPUMilli)))
	// Rounding: the last digits of a sum of floats depend on the order of its terms,
	// but ties must not.
	return math.Round(score * 1e9)
}

func free(used, of float64) float64 {
	if of <= 0 {
		return 1
	}
	return 1 - used/of
}

// rendezvous returns a hash of tenant and node that breaks ties. It spreads tenants
// evenly and is the same on every node.
func rendezvous(tenant bulkhead.TenantID, node string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(tenant)) // never fails
	h.Write([]byte{0})
	h.Write([]byte(node))
	x := h.Sum64() // FNV's last byte hardly reaches the high bits: mix
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	return x
}

func sortedKeys(m map[string]string) []string {
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}
