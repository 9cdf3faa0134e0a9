package state

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// buildIndexes builds the indexes and counters that are not stored in snapshots.
func (v *View) buildIndexes() error {
	v.commandResults.byID.scan("", func(id string, d *cachedResult) bool {
		v.commandResults.idsByIndex = v.commandResults.idsByIndex.put(indexKey(d.Index), id)
		v.commandResults.sizeBytes += d.size()
		return true
	})
	if v.commandResults.idsByIndex.len() != v.commandResults.byID.len() {
		return errors.New("two cached results have the same index")
	}
	v.tenants.scan("", func(id string, rec *tenant) bool {
		if rec.Assigned != "" {
			v.tenantsByNode = v.tenantsByNode.put(nodeTenantKey(rec.Assigned, bulkhead.TenantID(id)), true)
		}
		return true
	})
	return v.indexKeys()
}

func (v *View) indexKeys() error {
	all := make([]*command.Key, 0, v.keys.len())
	v.RangeKeys(func(k *command.Key) bool { all = append(all, k); return true })
	var tenants treeBuilder[*command.Key]
	slices.SortStableFunc(all, func(a, b *command.Key) int { return strings.Compare(string(a.Tenant), string(b.Tenant)) })
	for _, k := range all {
		if err := tenants.add(tenantAPIKeyTreeKey(k.Tenant, k.ID), k); err != nil {
			return fmt.Errorf("key %s: %w", k.ID, err)
		}
	}
	v.keysByTenant = tenants.tree()
	var hashes treeBuilder[bulkhead.KeyID]
	slices.SortFunc(all, func(a, b *command.Key) int { return bytes.Compare(a.Hash, b.Hash) })
	for _, k := range all {
		if len(k.Hash) == 0 {
			continue
		}
		if err := hashes.add(string(k.Hash), k.ID); err != nil {
			return fmt.Errorf("hash of key %s: %w", k.ID, err)
		}
	}
	v.keyIDsByHash = hashes.tree()
	return nil
}

// checkConsistency returns an error if the sections of the state contradict each other. Commands
// rely on their consistency.
func (v *View) checkConsistency() error {
	err := errors.Join(v.checkNodes(), v.checkAuditRecordCount(), v.checkGPUAllocations())
	objects := v.Objects(manifest.KindTenant)
	for _, o := range objects {
		if rec, ok := v.tenants.get(o.Name); !ok || rec.Deleted {
			err = fmt.Errorf("tenant %q has no record", o.Name)
		}
	}
	if living := len(v.Tenants()); living != len(objects) {
		err = fmt.Errorf("%d tenants, but %d records of tenants", len(objects), living)
	}
	slots := make([]uint32, 0, v.tenants.len())
	v.tenants.scan("", func(_ string, rec *tenant) bool {
		slots = append(slots, rec.Slot)
		return true
	})
	slices.Sort(slots)
	if len(slices.Compact(slots)) < v.tenants.len() {
		err = errors.New("two tenants have the same slot")
	}
	v.tenants.scan("", func(id string, rec *tenant) bool {
		if wrong := errors.Join(v.checkPlacement(rec), v.checkErasureConsistency(bulkhead.TenantID(id), rec)); wrong != nil {
			err = fmt.Errorf("tenant %q: %w", id, wrong)
		}
		return err == nil
	})
	v.erasures.scan("", func(_ string, e *erasure) bool {
		if _, ok := v.tenants.get(string(e.Tenant)); !ok {
			err = fmt.Errorf("erasure of tenant %q, which never existed", e.Tenant)
		}
		return err == nil
	})
	v.legalHolds.scan("", func(id string, _ *legalHold) bool {
		if rec, ok := v.tenants.get(id); !ok || rec.Deleted {
			err = fmt.Errorf("legal hold on tenant %q, which does not exist", id)
		}
		return err == nil
	})
	return err
}

// checkAuditRecordCount returns an error if the position (AuditLine.N) of the last audit record differs from the
// total number of records in all audit logs.
func (v *View) checkAuditRecordCount() error {
	var records uint64
	v.auditLogs.scan("", func(_ string, l *audit.Log) bool { records += l.Size; return true })
	if records != v.auditRecords.lastLineNumber {
		return fmt.Errorf("the audit logs have %d records, but the last line has the number %d", records, v.auditRecords.lastLineNumber)
	}
	return nil
}

func (v *View) checkNodes() error {
	n := v.nodes.len()
	if v.cluster == nil {
		if n+v.removedNodes.len()+v.joinTokens.len() > 0 {
			return errors.New("nodes without a cluster")
		}
		return nil
	}
	if n < 1 || n > maxNodes || v.joinTokens.len() > maxJoinTokens {
		return fmt.Errorf("cluster of %d nodes with %d join tokens", n, v.joinTokens.len())
	}
	var err error
	v.nodes.scan("", func(id string, n *command.Node) bool {
		if v.Removed(id) {
			err = fmt.Errorf("node %q is a member and a former member", id)
		} else if n.Level < v.cluster.Level {
			err = fmt.Errorf("node %q does not support feature level %d", id, v.cluster.Level)
		}
		return err == nil
	})
	return err
}

// checkPlacement returns an error if a tenant's node assignment or journal replicas are invalid.
func (v *View) checkPlacement(rec *tenant) error {
	replicas := slices.Concat(rec.Voters, rec.Learners)
	if (v.cluster == nil || rec.Deleted) && (rec.Assigned != "" || len(replicas) > 0) {
		return errors.New("it has a placement although it cannot have one")
	}
	if _, ok := v.nodes.get(rec.Assigned); rec.Assigned != "" && !ok {
		return fmt.Errorf("assigned to %q, which is not a member", rec.Assigned)
	}
	for _, set := range [...][]command.Replica{rec.Voters, rec.Learners} {
		if err := checkReplicas(set); err != nil {
			return err
		}
	}
	for i, r := range replicas {
		if _, ok := v.nodes.get(r.Node); !ok && !v.Removed(r.Node) {
			return fmt.Errorf("replica on node %q, which was never a member", r.Node)
		}
		if slices.Contains(replicas[:i], r) {
			return fmt.Errorf("the replica on node %q is both a voter and a learner", r.Node)
		}
	}
	return nil
}

// checkErasureConsistency returns an error if a tenant's record contradicts the state of its erasure.
func (v *View) checkErasureConsistency(id bulkhead.TenantID, rec *tenant) error {
	record, ok := v.runningErasure(id)
	gone := ok && !erasureStepPrecedes(record.Step, command.StepSnapshots)
	switch {
	case rec.Erasing != (ok && !gone), gone && !rec.Deleted:
		return errors.New("its record does not match its erasure")
	case rec.Deleted && len(rec.DataKey)+len(rec.ShareID) > 0:
		return errors.New("it is deleted but still has a data key")
	}
	return nil
}
