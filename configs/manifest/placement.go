package manifest

import (
	"fmt"
	"maps"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
)

// Placement restricts the nodes on which a tenant's worker may run.
type Placement struct {
	Node   string            `json:"node,omitempty" doc:"Pins a dedicated tenant to this node. The tenant is unavailable while the node is down."`
	Labels map[string]string `json:"labels,omitempty" doc:"Labels that the node must have."`
}

const (
	maxNodeLabels = 32
	maxLabelBytes = 63
)

// CheckLabels validates the labels of a node or the labels that a tenant requires. The error is
// deterministic: it describes the first invalid label in sorted order.
func CheckLabels(labels map[string]string) error {
	if len(labels) > maxNodeLabels {
		return fmt.Errorf("at most %d labels are allowed", maxNodeLabels)
	}
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		if name == "" || !validLabelText(name) {
			return fmt.Errorf("%.80q is not a valid label: use 1 to %d letters, digits and . _ - /", name, maxLabelBytes)
		}
		if !validLabelText(labels[name]) {
			return fmt.Errorf("label %s: %.80q is not a valid value: use at most %d letters, digits and . _ - /",
				name, labels[name], maxLabelBytes)
		}
	}
	return nil
}

func validLabelText(s string) bool {
	return len(s) <= maxLabelBytes && containsOnly(s, alphanumerics+"._-/")
}

// checkPlacement validates a tenant's placement. Only dedicated tenants can be pinned to a node. Tenants
// that share a node's capacity must be movable, or one tenant could crowd out the others.
func (c *objectChecker) checkPlacement(t *Tenant) {
	p := t.Placement
	if p == nil {
		return
	}
	if p.Node != "" {
		c.checkName("spec.placement.node", p.Node, bulkhead.ValidName, "use the node_id of a node")
		if t.Tier != "dedicated" {
			c.addProblem("spec.placement.node",
				"only a dedicated tenant can be pinned to a node; set tier: dedicated, or use labels instead")
		}
	}
	if err := CheckLabels(p.Labels); err != nil {
		c.addProblem("spec.placement.labels", err.Error())
	}
}
