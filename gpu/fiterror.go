package gpu

import (
	"fmt"
	"slices"
	"strings"
)

// FitError explains why a node has no room for a request for CPU, memory and GPU.
type FitError struct {
	Reason    string // such as "no GPU has room for 1g.18gb"
	Remedy    string // what would make room, such as moving another tenant's slice; may be empty
	Permanent bool   // the request would not fit even if nothing were allocated on the node
}

// Error implements error.
func (m *FitError) Error() string {
	if m.Remedy == "" {
		return m.Reason
	}
	return m.Reason + ": " + m.Remedy
}

// explainWhyRequestDoesNotFit returns the reason why bestPlacement found no placement for w.
func (n *node) explainWhyRequestDoesNotFit(w Request) *FitError {
	empty := n.inventory
	empty.GPUs = slices.Clone(empty.GPUs)
	for i := range empty.GPUs {
		empty.GPUs[i].Instances = nil
	}
	emptyNode := newNode(empty, nil)
	_, fitsEmptyNode := emptyNode.bestPlacement(w)
	switch {
	case !emptyNode.hasHostResources(w):
		return &FitError{Permanent: true, Reason: "the node gives model servers " + n.inventory.Host.describe()}
	case !fitsEmptyNode:
		return n.explainWhyNoGPUSupportsRequest(w)
	case !n.hasHostResources(w):
		return &FitError{
			Reason: "the node has " + n.freeCPUAndMemory.describe() + " left for model servers",
			Remedy: "would fit after slices of other claims ended",
		}
	}
	m := &FitError{Reason: "no GPU has room for " + w.describeGPU(), Remedy: "would fit without the MIG instances that belong to no claim"}
	if a, ok := n.arrangeWithFewestMoves([]Request{w}); ok {
		var moved []Allocation
		for _, m := range a.Moves {
			moved = append(moved, m.Allocation)
		}
		m.Remedy = "would fit after " + describeAllocations(moved) + " moved"
	} else if ended := n.fewestAllocationsBlocking(w); ended != nil {
		m.Remedy = "would fit after " + describeAllocations(ended) + " ended"
	}
	return m
}

// fewestAllocationsBlocking returns the smallest set of allocations whose removal would make room for w. It
// returns nil if every position is also blocked by a MIG instance that no tenant owns.
func (n *node) fewestAllocationsBlocking(w Request) (fewest []Allocation) {
	for _, c := range n.gpus {
		for _, p := range c.placementsFor(w) {
			rest, ended := gpuState{Device: c.Device}, []Allocation{}
			for _, t := range c.allocations {
				if with := rest.withAllocation(t); with.fits(&w, &p) {
					rest = with
				} else {
					ended = append(ended, t)
				}
			}
			claimed := !slices.ContainsFunc(ended, func(t Allocation) bool { return t.Claim == "" })
			if c.Fault == "" && claimed && (fewest == nil || len(ended) < len(fewest)) {
				fewest = ended
			}
		}
	}
	return fewest
}

// explainWhyNoGPUSupportsRequest returns the reason why w would not fit on any GPU of the node even if it were empty.
func (n *node) explainWhyNoGPUSupportsRequest(w Request) *FitError {
	if len(n.gpus) == 0 {
		return &FitError{Permanent: true, Reason: "the node has no GPU"}
	}
	m := &FitError{Permanent: true, Reason: "no GPU of the node offers " + w.describeGPU()}
	var offers []string
	for _, c := range n.gpus {
		switch {
		case c.Fault != "":
			m.Permanent = false
			offers = append(offers, fmt.Sprintf("%s, which takes no slices (%s)", c.UUID, c.Fault))
		case !c.MIG:
			offers = append(offers, "whole GPUs")
		}
		for _, p := range c.Profiles {
			offers = append(offers, p.Name)
		}
	}
	slices.Sort(offers)
	m.Remedy = "there are " + strings.Join(slices.Compact(offers), ", ")
	return m
}

// describeGPU returns the GPU part of the request as text for an error message.
func (w *Request) describeGPU() string {
	share := w.Profile
	switch {
	case w.Whole:
		share = "a whole GPU"
	case w.VRAM != 0:
		share = fmt.Sprintf("a slice with %.4g GiB", float64(w.VRAM)/(1<<30))
	}
	if w.Exclusive {
		share += " without other tenants"
	}
	return share
}

// describeAllocations lists the claims and tenants of allocations for an error message.
func describeAllocations(all []Allocation) string {
	var names []string
	for i, t := range all {
		if i == maxSliceMovesPerPlan {
			names = append(names, fmt.Sprintf("%d others", len(all)-i))
			break
		}
		names = append(names, t.Claim+" of tenant "+t.Tenant)
	}
	return strings.Join(names, " and ")
}

// describe returns the resources as text for an error message.
func (s Resources) describe() string {
	return fmt.Sprintf("%.4g cores and %.4g GiB of memory", float64(s.CPUMilli)/1000, float64(s.MemoryBytes)/(1<<30))
}
