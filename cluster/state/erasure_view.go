package state

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// Erasure returns the latest erasure of a tenant with this name, even if it is
// finished. It reports false if there is none.
func (v *View) Erasure(tenant bulkhead.TenantID) (command.Erasure, bool) {
	e, ok := v.lastErasure(tenant)
	if !ok {
		return command.Erasure{}, false
	}
	return e.Erasure, true
}

// Erasures returns all erasures, including finished ones, sorted by tenant and start.
func (v *View) Erasures() []command.Erasure {
	out := make([]command.Erasure, 0, v.erasures.len())
	v.erasures.scan("", func(_ string, e *erasure) bool {
		out = append(out, e.Erasure)
		return true
	})
	return out
}

// LegalHold reports whether a tenant is under legal hold, and why.
func (v *View) LegalHold(tenant bulkhead.TenantID) (reason string, held bool) {
	h, ok := v.legalHolds.get(string(tenant))
	if !ok {
		return "", false
	}
	return h.Reason, true
}

func (v *View) lastErasure(tenant bulkhead.TenantID) (last *erasure, ok bool) {
	v.erasures.scanPrefix(string(tenant)+"\x00", func(_ string, e *erasure) bool {
		last = e
		return true
	})
	return last, last != nil
}

// runningErasure returns the tenant's unfinished erasure and reports whether there is one.
func (v *View) runningErasure(tenant bulkhead.TenantID) (*erasure, bool) {
	e, ok := v.lastErasure(tenant)
	return e, ok && e.Step != command.StepDone
}

func (t *tx) putErasure(e *erasure) {
	t.erasures = t.erasures.put(erasureKey(e.Tenant, e.Index), e)
}

// erasureKey returns the tree key of an erasure; erasures are sorted by tenant and
// start. No name contains NUL.
func erasureKey(tenant bulkhead.TenantID, index uint64) string {
	return string(tenant) + "\x00" + indexKey(index)
}
