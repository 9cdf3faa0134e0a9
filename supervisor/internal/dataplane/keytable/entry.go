package keytable

import (
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// Entry holds the data that the gateway needs about one API key. It is immutable: a change to
// the key creates a new Entry. The tenant's state is in Route and can change at any time.
type Entry struct {
	KeyID        bulkhead.KeyID
	Tenant       bulkhead.TenantID
	Project      string
	Env          string
	Account      string
	ExpiresAt    int64 // Unix milliseconds, 0 = never
	Revoked      bool
	KeySuspended bool           // the key is suspended, independently of its tenant
	Sources      []netip.Prefix // client addresses that may use the key; empty allows all
	Route        *TenantRoute   // never nil; shared by all keys of the tenant

	hash [32]byte
}

// TenantSuspended reports whether the tenant is suspended, being erased or deleted.
func (e *Entry) TenantSuspended() bool { return e.Route.Suspended() }

// Rev returns the configuration revision that the tenant's worker must have applied before it
// serves a request with this key.
func (e *Entry) Rev() uint64 { return e.Route.Rev() }

// Expired reports whether the key has expired at now.
func (e *Entry) Expired(now time.Time) bool {
	return e.ExpiresAt != 0 && now.UnixMilli() >= e.ExpiresAt
}

func newEntry(k *command.Key, route *TenantRoute) *Entry {
	return &Entry{
		KeyID: k.ID, Tenant: k.Tenant, Project: k.Project, Env: k.Env, Account: k.Account,
		ExpiresAt: k.ExpiresAt, Revoked: k.RevokedAt != 0, KeySuspended: k.Suspended,
		Sources: parsePrefixes(k.Sources), Route: route, hash: [32]byte(k.Hash),
	}
}

// parsePrefixes parses CIDR ranges that were validated when the key was created. An invalid range
// becomes the zero Prefix, which matches no address. Omitting it could leave the list empty,
// which would allow every address.
func parsePrefixes(cidrs []string) []netip.Prefix {
	if len(cidrs) == 0 {
		return nil
	}
	out := make([]netip.Prefix, len(cidrs))
	for i, s := range cidrs {
		if p, err := netip.ParsePrefix(s); err == nil {
			out[i] = p
		}
	}
	return out
}

// TenantRoute holds whether a tenant is suspended and which node serves it. The Table keeps the same
// TenantRoute for a tenant for as long as the Table exists.
type TenantRoute struct {
	ID bulkhead.TenantID

	status atomic.Pointer[tenantStatus]
	// Closed when the tenant's node, worker or suspension changes; protected by Table.mu.
	placementChanged chan struct{}
}

// tenantStatus is an immutable snapshot of a tenant's record in the cluster state.
type tenantStatus struct {
	configRevision uint64
	suspended      bool // client requests are rejected; admin queries still work while the tenant's data is being erased
	placement      Placement
}

// Placement describes on which node a tenant is served.
type Placement struct {
	// Suspended is true if the tenant is suspended or deleted, so no worker may run. It is false while the
	// tenant's data is being erased, because the worker must export that data first.
	Suspended bool

	Assigned string         // node that may serve the tenant; empty if there is none
	Node     string         // node on which the tenant's most recent worker was started
	Epoch    bulkhead.Epoch // generation number of the most recent worker; 0 if none was ever started

	// Changed is closed when any of the other fields changes.
	Changed <-chan struct{}
}

func (p *Placement) equal(o *Placement) bool {
	return p.Suspended == o.Suspended && p.Assigned == o.Assigned && p.Node == o.Node && p.Epoch == o.Epoch
}

// Suspended reports whether client requests must be rejected because the tenant is suspended,
// being erased or deleted.
func (r *TenantRoute) Suspended() bool { return r.status.Load().suspended }

// Rev returns the Raft index of the last change to the tenant's configuration.
func (r *TenantRoute) Rev() uint64 { return r.status.Load().configRevision }

// Placement returns a consistent snapshot of where the tenant's worker runs.
func (r *TenantRoute) Placement() Placement { return r.status.Load().placement }

// setStatus replaces the tenant's status and wakes the goroutines that wait on Placement.Changed if the tenant's
// node, worker or suspension has changed. The caller holds Table.mu.
func (r *TenantRoute) setStatus(next *tenantStatus) {
	old := r.status.Load()
	if old != nil && old.placement.equal(&next.placement) {
		next.placement.Changed = old.placement.Changed
		r.status.Store(next)
		return
	}
	ended := r.placementChanged
	r.placementChanged = make(chan struct{})
	next.placement.Changed = r.placementChanged
	r.status.Store(next)
	if ended != nil {
		close(ended)
	}
}
