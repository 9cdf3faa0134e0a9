package placement

import (
	"math/rand/v2"
	"testing"
)

// BenchmarkPlan measures replanning after the loss of one of three nodes with 10,000 tenants in total.
func BenchmarkPlan(b *testing.B) {
	f := randomInput(rand.New(rand.NewPCG(1, 1)), 3, 10_000)
	moves, _ := Plan(f)
	for _, m := range moves {
		for j := range f.Tenants {
			if f.Tenants[j].ID == m.Tenant {
				f.Tenants[j].Assigned, f.Tenants[j].Voters = m.To, m.Voters
				break
			}
		}
	}
	f.Nodes[2].Alive = false
	for b.Loop() {
		Plan(f)
	}
}
