package state

import (
	"bytes"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// PreserveOnRestore copies from present what the restore of s must not undo: the members of the
// cluster, the audit trail, and where the tenants' logs are and what opens them. Call it
// before anybody reads s. On an error s is unchanged.
//
// If present does not continue the history of s, as on new machines, it has none of the
// logs: the tenants begin new ones, and only the members are kept.
func (s *State) PreserveOnRestore(present *View) error {
	v := *s.view.Load()
	same := present.Continues(&v)
	v.cluster, v.nodes, v.removed, v.tokens = present.cluster, present.nodes, present.removed, present.tokens
	v.offers, v.bindings, v.nodesRev = present.offers, tree[*Binding]{}, v.index
	v.slots = max(v.slots, present.slots)
	present.nodes.scan("", func(id string, n *command.Node) bool {
		kept := *n
		kept.RaftIndex = min(n.RaftIndex, v.index) // the log goes on behind the present one, and MarkNodes with it
		v.nodes = v.nodes.put(id, &kept)
		return true
	})
	var err error
	if same {
		v.keepTrail(present)
		err = v.keepLogs(present)
	} else {
		v.newLogs(present)
	}
	if err == nil {
		v.leaveGone()
		err = v.check()
	}
	if err != nil {
		return fmt.Errorf("keep what is younger than the snapshot: %w", err)
	}
	s.view.Store(&v)
	return nil
}

// newLogs begins a new log for every tenant of v. Its number is new for the disks of
// present, too, so that they delete what they have under the tenant's name.
func (v *View) newLogs(present *View) {
	v.tenants.scan("", func(id string, rec *tenant) bool {
		if next := *rec; !rec.Deleted {
			if is, ok := present.tenants.get(id); ok {
				next.Log = max(next.Log, is.Log)
			}
			v.beginLog(bulkhead.TenantID(id), &next)
			v.tenants = v.tenants.put(id, &next)
		}
		return true
	})
}

// leaveGone takes the tenants away from nodes that are no members of v.
func (v *View) leaveGone() {
	v.tenants.scan("", func(id string, rec *tenant) bool {
		if next := *rec; v.checkPlace(rec) != nil {
			next.Assigned, next.Voters, next.Learners = "", nil, nil
			v.tenants = v.tenants.put(id, &next)
		}
		return true
	})
}

// keepTrail replaces the audit trail of v by that of present. A restore must not remove
// records of what was done.
func (v *View) keepTrail(present *View) {
	if present.trail.count == 0 {
		return
	}
	v.trail, v.logs, v.anchors = present.trail, present.logs, present.anchors
	v.clock = max(v.clock, present.clock) // no record may be later than the clock
}

// keepLogs copies the data key and the placement of every tenant log: its files still
// exist, and no other key opens them. What the ledger of v lacks is booked again. A tenant
// that v lacks, or whose name belongs to another tenant in v, is added without its keys
// and its other objects.
func (v *View) keepLogs(present *View) (failed error) {
	present.tenants.scan("", func(id string, is *tenant) bool {
		was, known := v.tenants.get(id)
		same := known && !was.Deleted && was.Slot == is.Slot // not another tenant with the same name
		if len(is.DataKey) == 0 && !(same && is.Log != was.Log) {
			return true
		}
		var next tenant
		if !same {
			if next, failed = v.revive(present, id, is); failed != nil {
				return false
			}
		} else if next = *was; is.Log != was.Log {
			v.beginLog(bulkhead.TenantID(id), &next)
		}
		next.Rev = v.index
		next.Log, next.DataKey, next.ShareID, next.Epoch, next.Node, next.PublicKey = is.Log, is.DataKey, is.ShareID, is.Epoch, is.Node, is.PublicKey
		next.Assigned, next.Voters, next.Learners = is.Assigned, is.Voters, is.Learners
		v.tenants = v.tenants.put(id, &next)
		return true
	})
	return failed
}

// revive adds a tenant of present to v, with an empty ledger. It first deletes the
// objects, keys and grants of an earlier tenant of the same name, because those keys
// would give access to the present one.
func (v *View) revive(present *View, id string, is *tenant) (tenant, error) {
	for _, kind := range manifest.Kinds() {
		for _, o := range v.ObjectsOf(kind, bulkhead.TenantID(id)) {
			v.objects = v.objects.del(refKey(o.Ref))
		}
	}
	for _, k := range v.Keys(bulkhead.TenantID(id)) {
		v.keys, v.uses = v.keys.del(string(k.ID)), v.uses.del(string(k.ID))
	}
	for _, g := range v.Grants(bulkhead.TenantID(id)) {
		v.grants = v.grants.del(grantKey(g.Tenant, g.ID))
	}
	frontier, err := new(receipt.Frontier).MarshalBinary()
	ref := refKey(tenantRef(bulkhead.TenantID(id)))
	if o, ok := present.objects.get(ref); ok {
		v.objects, v.retired = v.objects.put(ref, o), v.retired.del(ref)
	}
	return tenant{Slot: is.Slot, Suspended: is.Suspended, Frontier: frontier}, err
}

// Continues reports whether v is a later state of the same history as saved. Both must
// be of the same cluster, and v must have every audit log of saved, none of them
// shorter. Logs of equal length must end with the same record.
func (v *View) Continues(saved *View) bool {
	if saved.cluster != nil && (v.cluster == nil || v.cluster.ID != saved.cluster.ID) {
		return false
	}
	for _, was := range saved.AuditLogs() {
		is, ok := v.AuditLog(was.Name)
		if !ok || is.Size < was.Size || is.Size == was.Size && !bytes.Equal(is.Head, was.Head) {
			return false
		}
	}
	return true
}
