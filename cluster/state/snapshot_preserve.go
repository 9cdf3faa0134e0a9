package state

import (
	"bytes"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// PreserveOnRestore copies, from the live state present into the backup s, the data that a restore must not
// roll back: the cluster's members, the audit log, and the locations and encryption keys of the tenants'
// journals. Call it before s has any readers. After an error, s is unchanged.
//
// If present does not continue the history of s, as on new machines, its nodes have none of the
// journals. Only the members are then preserved, and every tenant starts a new journal.
func (s *State) PreserveOnRestore(present *View) error {
	v := *s.view.Load()
	same := present.Continues(&v)
	v.cluster, v.nodeListRevision = present.cluster, v.appliedIndex
	v.nodes, v.removedNodes = present.nodes, present.removedNodes
	v.joinTokens = present.joinTokens
	v.gpuInventoriesByNode, v.gpuSliceAllocations = present.gpuInventoriesByNode, tree[*Binding]{}
	v.createdTenantCount = max(v.createdTenantCount, present.createdTenantCount)
	present.nodes.scan("", func(id string, n *command.Node) bool {
		kept := *n
		kept.RaftIndex = min(n.RaftIndex, v.appliedIndex) // must not exceed the restored index; RecordRaftIndexes raises it again
		v.nodes = v.nodes.put(id, &kept)
		return true
	})
	var err error
	if same {
		v.keepCurrentAuditLog(present)
		err = v.keepCurrentJournalKeysAndPlacement(present)
	} else {
		v.resetAllJournals(present)
	}
	if err == nil {
		v.unassignTenantsOfUnknownNodes()
		err = v.checkConsistency()
	}
	if err != nil {
		return fmt.Errorf("preserve the current state in the snapshot: %w", err)
	}
	s.view.Store(&v)
	return nil
}

// resetAllJournals starts a new journal for every tenant of the restored state v. Each journal gets a
// generation number that is new to the nodes of the live state present, so that they delete any data that they
// hold under the tenant's name.
func (v *View) resetAllJournals(present *View) {
	v.tenants.scan("", func(id string, rec *tenant) bool {
		if rec.Deleted {
			return true
		}
		next := *rec
		if current, ok := present.tenants.get(id); ok {
			next.Log = max(next.Log, current.Log)
		}
		v.startNewJournal(bulkhead.TenantID(id), &next)
		v.tenants = v.tenants.put(id, &next)
		return true
	})
}

// unassignTenantsOfUnknownNodes clears the placement of tenants whose nodes are not cluster members.
func (v *View) unassignTenantsOfUnknownNodes() {
	v.tenants.scan("", func(id string, rec *tenant) bool {
		if v.checkPlacement(rec) != nil {
			next := *rec
			next.clearPlacement()
			v.tenants = v.tenants.put(id, &next)
		}
		return true
	})
}

// keepCurrentAuditLog replaces the audit log of the restored state v with that of the live state present, because a
// restore must not remove audit records.
func (v *View) keepCurrentAuditLog(present *View) {
	if present.auditRecords.lastLineNumber == 0 {
		return
	}
	v.auditRecords = present.auditRecords
	v.auditLogs, v.auditCheckpoints = present.auditLogs, present.auditCheckpoints
	v.clockMillis = max(v.clockMillis, present.clockMillis) // no record may be later than the clock
}

// keepCurrentJournalKeysAndPlacement copies the encryption key and the location of every tenant's journal from
// the live state present into the restored state v, because the journal's files still exist and no other key can
// decrypt them. The workers later resubmit the usage that the restored state lacks. A tenant that v does not
// have, or whose name belongs to another tenant in v, is added without its API keys and other objects.
func (v *View) keepCurrentJournalKeysAndPlacement(present *View) (err error) {
	present.tenants.scan("", func(id string, current *tenant) bool {
		saved, exists := v.tenants.get(id)
		// Slot is a unique tenant number that is never reused, unlike a name
		sameTenant := exists && !saved.Deleted && saved.Slot == current.Slot
		logWasReset := sameTenant && current.Log != saved.Log
		if len(current.DataKey) == 0 && !logWasReset {
			return true
		}

		var next tenant
		if sameTenant {
			next = *saved
		} else {
			next, err = v.addTenantMissingFromBackup(present, id, current)
			if err != nil {
				return false
			}
		}
		if logWasReset {
			v.startNewJournal(bulkhead.TenantID(id), &next)
		}

		next.Rev = v.appliedIndex
		next.Log = current.Log
		next.DataKey, next.ShareID = current.DataKey, current.ShareID
		next.Epoch, next.PublicKey = current.Epoch, current.PublicKey
		next.Node, next.Assigned = current.Node, current.Assigned
		next.Voters, next.Learners = current.Voters, current.Learners
		v.tenants = v.tenants.put(id, &next)
		return true
	})
	return err
}

// addTenantMissingFromBackup adds a tenant from the current state, present, to the restored state v, and returns its
// record with no committed usage. It first deletes the objects, keys and grants of any earlier tenant with
// the same name, because they would give access to the current tenant.
func (v *View) addTenantMissingFromBackup(present *View, id string, current *tenant) (tenant, error) {
	for _, kind := range manifest.Kinds() {
		for _, o := range v.ObjectsOf(kind, bulkhead.TenantID(id)) {
			v.objects = v.objects.del(refKey(o.Ref))
		}
	}
	for _, k := range v.Keys(bulkhead.TenantID(id)) {
		v.keys, v.keyStats = v.keys.del(string(k.ID)), v.keyStats.del(string(k.ID))
	}
	for _, g := range v.Grants(bulkhead.TenantID(id)) {
		v.logAccessGrants = v.logAccessGrants.del(grantKey(g.Tenant, g.ID))
	}
	frontier, err := new(receipt.Frontier).MarshalBinary()
	ref := refKey(tenantRef(bulkhead.TenantID(id)))
	if o, ok := present.objects.get(ref); ok {
		v.objects, v.deletedObjectGenerations = v.objects.put(ref, o), v.deletedObjectGenerations.del(ref)
	}
	return tenant{Slot: current.Slot, Suspended: current.Suspended, Frontier: frontier}, err
}

// Continues reports whether v is a later state of the same history as saved. Both must
// be of the same cluster, and v must have every audit log of saved, none of them
// shorter. Logs of equal length must end with the same record.
func (v *View) Continues(saved *View) bool {
	if saved.cluster != nil && (v.cluster == nil || v.cluster.ID != saved.cluster.ID) {
		return false
	}
	for _, savedLog := range saved.AuditLogs() {
		log, ok := v.AuditLog(savedLog.Name)
		forked := log.Size == savedLog.Size && !bytes.Equal(log.Head, savedLog.Head)
		if !ok || log.Size < savedLog.Size || forked {
			return false
		}
	}
	return true
}
