package configs

import (
	"fmt"
	"slices"
	"strings"
)

// Slices is what the model servers of all tenants together may have of a node.
type Slices struct {
	CPU    Cores    `yaml:"cpu"`    // 0 = all
	Memory Size     `yaml:"memory"` // 0 = half of it
	MIG    []string `yaml:"mig"`    // UUIDs of the cards to cut into MIG instances, or all; the others are given whole
}

// UsesMIG reports whether the card with this UUID is to be cut into MIG instances.
func (s Slices) UsesMIG(uuid string) bool {
	return slices.Contains(s.MIG, uuid) || slices.Contains(s.MIG, "all")
}

func (v *validation) slices(s Slices) {
	for n, card := range s.MIG {
		if card != "all" && !strings.HasPrefix(card, "GPU-") {
			v.add(fmt.Sprintf("slices.mig[%d]", n), fmt.Sprintf("%.80q is no card: want its UUID, GPU-..., or all", card))
		}
	}
}
