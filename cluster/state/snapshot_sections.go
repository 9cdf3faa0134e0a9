package state

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// sectionDef describes one section of a snapshot.
type sectionDef struct {
	id   byte // first byte of the section; never reused, and never 0, so that zeroed bytes are invalid
	name string
	// cluster feature level that introduced the section; above level 1, an empty section is omitted so that
	// older builds can read the snapshot
	minLevel uint32
	sectionCodec
}

// sections returns the sections of a snapshot in order. A section's records may be validated
// against earlier sections.
//
// The functions named ...RecordKey validate a record that was read from a snapshot and return its
// tree key.
func sections() []sectionDef {
	return []sectionDef{
		{1, "objects", 1, jsonCodec(func(v *View) *tree[*object] { return &v.objects }, objectRecordKey)},
		{2, "deleted objects", 1, treeCodec(func(v *View) *tree[uint64] { return &v.deletedObjectGenerations },
			appendDeletedObjectGeneration, parseDeletedObjectGeneration)},
		{3, "tenants", 1, treeCodec(func(v *View) *tree[*tenant] { return &v.tenants }, appendTenant, parseTenant)},
		{4, "keys", 1, jsonCodec(func(v *View) *tree[*command.Key] { return &v.keys }, apiKeyRecordKey)},
		{5, "usage", 1, treeCodec(func(v *View) *tree[packedTotals] { return &v.usage }, appendUsage, parseUsage)},
		{6, "command results", 1, jsonCodec(func(v *View) *tree[*cachedResult] { return &v.commandResults.byID }, resultRecordKey)},
		{7, "cluster", 1, clusterCodec()},
		{8, "nodes", 1, jsonCodec(func(v *View) *tree[*command.Node] { return &v.nodes }, nodeRecordKey)},
		{9, "removed nodes", 1, jsonCodec(func(v *View) *tree[*removedNode] { return &v.removedNodes }, removedNodeRecordKey)},
		{10, "join tokens", 1, jsonCodec(func(v *View) *tree[*joinToken] { return &v.joinTokens }, joinTokenRecordKey)},
		{11, "audit logs", 1, jsonCodec(func(v *View) *tree[*audit.Log] { return &v.auditLogs }, auditLogRecordKey)},
		{12, "audit records", 1, treeCodec(func(v *View) *tree[*AuditLine] { return &v.auditRecords.lines },
			appendAuditRecord, parseAuditRecord)},
		{13, "checkpoints", 1, jsonCodec(func(v *View) *tree[*command.Anchor] { return &v.auditCheckpoints }, auditCheckpointRecordKey)},
		{14, "key statistics", 1, jsonCodec(func(v *View) *tree[*keyStats] { return &v.keyStats }, keyStatsRecordKey)},
		{
			15,
			"wrapped keys",
			1,
			jsonCodec(func(v *View) *tree[*command.CreateWrappedKey] { return &v.oneTimeKeyDeliveries }, wrappedKeyRecordKey),
		},
		{16, "grants", 1, jsonCodec(func(v *View) *tree[*command.AccessGrant] { return &v.logAccessGrants }, grantRecordKey)},
		{17, "erasures", 1, jsonCodec(func(v *View) *tree[*erasure] { return &v.erasures }, erasureRecordKey)},
		{18, "holds", 1, jsonCodec(func(v *View) *tree[*legalHold] { return &v.legalHolds }, legalHoldRecordKey)},
		{19, "offers", 1, jsonCodec(func(v *View) *tree[*Offer] { return &v.gpuInventoriesByNode }, gpuInventoryRecordKey)},
		{20, "bindings", 1, jsonCodec(func(v *View) *tree[*Binding] { return &v.gpuSliceAllocations }, gpuAllocationRecordKey)},
		{21, "usage archives", 1, jsonCodec(func(v *View) *tree[*command.ArchiveUsage] { return &v.usageArchives }, usageArchiveRecordKey)},
		{22, "archived totals", 1, treeCodec(func(v *View) *tree[packedTotals] { return &v.archivedUsageTotals }, appendUsage, parseUsage)},
		{23, "archived receipts", 1, jsonCodec(func(v *View) *tree[*command.ArchiveReceipts] { return &v.receiptArchives },
			receiptArchiveKey)},
		{24, "alerts", 1, jsonCodec(func(v *View) *tree[*command.Alert] { return &v.alerts }, alertRecordKey)},
		{25, "corrections", 1, jsonCodec(func(v *View) *tree[*Correction] { return &v.usageCorrections }, correctionKey)},
		{26, "audit archives", 1, jsonCodec(func(v *View) *tree[*command.ArchiveAudit] { return &v.auditRecords.archives },
			auditArchiveRecordKey)},
		{27, "price books", 1, jsonCodec(func(v *View) *tree[*priceBookDelta] { return &v.priceHistory }, priceBookRecordKey)},
		{28, "shared costs", 1, jsonCodec(func(v *View) *tree[*command.ShareCosts] { return &v.sharedCosts }, sharedCostsKey)},
	}
}

// sectionCodec holds the functions that count, write and read the records of a section.
type sectionCodec struct {
	count func(v *View) int
	write func(v *View, put func(rec []byte, err error) bool) // calls put for each record until put returns false
	read  func(v *View) (add func(rec []byte) error, end func())
}

// treeCodec returns the codec for a section whose records are the values of a tree. encode appends
// a record to buf. decode returns a record's key and value; it must not retain rec, whose bytes are
// reused.
func treeCodec[V any](
	at func(*View) *tree[V],
	encode func(buf []byte, key string, val V) ([]byte, error),
	decode func(v *View, rec []byte) (string, V, error),
) sectionCodec {
	return sectionCodec{
		count: func(v *View) int { return at(v).len() },
		write: func(v *View, put func([]byte, error) bool) {
			var buf []byte
			at(v).scan("", func(key string, val V) bool {
				rec, err := encode(buf[:0], key, val)
				buf = rec
				return put(rec, err)
			})
		},
		read: func(v *View) (func([]byte) error, func()) {
			var b treeBuilder[V]
			return func(rec []byte) error {
				key, val, err := decode(v, rec)
				if err != nil {
					return err
				}
				return b.add(key, val)
			}, func() { *at(v) = b.tree() }
		},
	}
}

// jsonCodec returns the codec for a section whose records are JSON. key validates a value and
// returns its tree key.
func jsonCodec[V any](at func(*View) *tree[*V], key func(v *View, x *V) (string, error)) sectionCodec {
	return treeCodec(at,
		func(_ []byte, _ string, x *V) ([]byte, error) { return json.Marshal(x) },
		func(v *View, rec []byte) (string, *V, error) {
			x := new(V)
			if err := json.Unmarshal(rec, x); err != nil {
				return "", nil, err
			}
			k, err := key(v, x)
			return k, x, err
		})
}

func objectRecordKey(_ *View, o *object) (string, error) {
	if o.Object.Spec == nil {
		return "", fmt.Errorf("%s has no spec", o.Object.Ref)
	}
	return refKey(o.Object.Ref), nil
}

type deletedObjectGenerationRecord struct {
	Ref        string `json:"ref"`
	Generation uint64 `json:"generation"`
}

func appendDeletedObjectGeneration(_ []byte, ref string, gen uint64) ([]byte, error) {
	return json.Marshal(deletedObjectGenerationRecord{ref, gen})
}

func parseDeletedObjectGeneration(_ *View, rec []byte) (string, uint64, error) {
	var x deletedObjectGenerationRecord
	err := json.Unmarshal(rec, &x)
	return x.Ref, x.Generation, err
}

type tenantRecord struct {
	ID     string  `json:"id"`
	Tenant *tenant `json:"tenant"`
}

func appendTenant(_ []byte, id string, t *tenant) ([]byte, error) {
	return json.Marshal(tenantRecord{id, t})
}

func parseTenant(v *View, rec []byte) (string, *tenant, error) {
	var x tenantRecord
	if err := json.Unmarshal(rec, &x); err != nil {
		return "", nil, err
	}
	if x.Tenant == nil || x.Tenant.Slot >= v.createdTenantCount || x.Tenant.Rev > v.appliedIndex {
		return "", nil, fmt.Errorf("tenant %q out of range", x.ID)
	}
	var f receipt.Frontier
	if err := f.UnmarshalBinary(x.Tenant.Frontier); err != nil || f.Size() != x.Tenant.TreeSize {
		return "", nil, fmt.Errorf("receipt tree of tenant %q", x.ID)
	}
	return x.ID, x.Tenant, nil
}

func apiKeyRecordKey(_ *View, k *command.Key) (string, error) { return string(k.ID), checkKey(k) }

func appendUsage(buf []byte, key string, p packedTotals) ([]byte, error) {
	return appendRow(buf, new(UsageRow).unpack(key, p)), nil
}

func parseUsage(_ *View, rec []byte) (string, packedTotals, error) {
	var r UsageRow
	if err := r.parse(rec); err != nil {
		return "", nil, err
	}
	return r.key(), r.pack(), nil
}

func resultRecordKey(v *View, d *cachedResult) (string, error) {
	if d.Index > v.appliedIndex {
		return "", fmt.Errorf("result of command %s has an index beyond the snapshot", d.ID)
	}
	_, err := d.decode()
	return d.ID, err
}

type clusterRecord struct {
	Cluster
	Rev uint64 `json:"rev"`
}

// clusterCodec returns the codec for the section with the Cluster, which has at most one record.
func clusterCodec() sectionCodec {
	return sectionCodec{
		count: func(v *View) int {
			if v.cluster == nil {
				return 0
			}
			return 1
		},
		write: func(v *View, put func([]byte, error) bool) {
			if v.cluster != nil {
				put(json.Marshal(clusterRecord{*v.cluster, v.nodeListRevision}))
			}
		},
		read: func(v *View) (func([]byte) error, func()) {
			return func(rec []byte) error {
				var c clusterRecord
				if err := json.Unmarshal(rec, &c); err != nil {
					return err
				}
				if v.cluster != nil || c.Rev > v.appliedIndex {
					return errors.New("more than one cluster record, or one with an index beyond the snapshot")
				}
				v.cluster, v.nodeListRevision = &c.Cluster, c.Rev
				return checkCluster(v.cluster)
			}, func() {}
		},
	}
}

func nodeRecordKey(v *View, n *command.Node) (string, error) {
	if n.RaftIndex > v.appliedIndex || n.Incarnation == 0 || n.JoinedAt < 0 {
		return "", fmt.Errorf("invalid record of node %q", n.ID)
	}
	return n.ID, checkNode(n)
}

func removedNodeRecordKey(_ *View, n *removedNode) (string, error) {
	if !bulkhead.ValidName(n.ID) || !validRandomID(n.DiskID) || n.Incarnation == 0 || n.RemovedAt < 0 {
		return "", fmt.Errorf("invalid record of removed node %q", n.ID)
	}
	return n.ID, nil
}

func joinTokenRecordKey(_ *View, token *joinToken) (string, error) {
	return token.ID, checkJoinToken(token)
}

func auditLogRecordKey(v *View, l *audit.Log) (string, error) {
	if !validAuditLogName(l.Name) || l.Size == 0 || l.At < 0 || l.At > v.clockMillis || len(l.Head) != 32 {
		return "", fmt.Errorf("invalid record of audit log %q", l.Name)
	}
	var f receipt.Frontier
	if err := f.UnmarshalBinary(l.Frontier); err != nil || f.Size() != l.Size {
		return "", fmt.Errorf("tree of log %q", l.Name)
	}
	return l.Name, nil
}

func appendAuditRecord(buf []byte, _ string, l *AuditLine) ([]byte, error) {
	return appendAuditLine(buf, l), nil
}

// parseAuditRecord decodes an audit line and adds it to the counters of v. It returns an error if
// the preceding line is missing.
func parseAuditRecord(v *View, rec []byte) (string, *AuditLine, error) {
	l, err := parseAuditLine(rec)
	if err != nil {
		return "", nil, err
	}
	if v.auditRecords.lastLineNumber != 0 && l.N != v.auditRecords.lastLineNumber+1 {
		return "", nil, fmt.Errorf("audit line %d follows line %d", l.N, v.auditRecords.lastLineNumber)
	}
	if log, ok := v.auditLogs.get(l.Log); !ok || l.Seq > log.Size || l.Seq > l.N {
		return "", nil, fmt.Errorf("audit line %d belongs to no log", l.N)
	}
	v.auditRecords.lastLineNumber = l.N
	v.auditRecords.sizeBytes += len(l.Line)
	return indexKey(l.N), l, nil
}

func auditArchiveRecordKey(v *View, c *command.ArchiveAudit) (string, error) {
	if c.Last > v.auditRecords.lastLineNumber {
		return "", fmt.Errorf("audit archive ends at line %d, beyond the last line", c.Last)
	}
	return indexKey(c.First), checkAuditArchive(c)
}

func auditCheckpointRecordKey(v *View, a *command.Anchor) (string, error) {
	if log, ok := v.auditLogs.get(a.Log); !ok || a.Size > log.Size {
		return "", fmt.Errorf("checkpoint of size %d exceeds the log %q", a.Size, a.Log)
	}
	return a.Log, checkAuditCheckpoint(a)
}

func keyStatsRecordKey(v *View, u *keyStats) (string, error) {
	if _, ok := v.keys.get(string(u.Key)); !ok || u.Last < 0 || u.Requests < 0 {
		return "", fmt.Errorf("invalid statistics of key %q", u.Key)
	}
	return string(u.Key), nil
}

func wrappedKeyRecordKey(_ *View, w *command.CreateWrappedKey) (string, error) {
	return w.ID, checkWrappedKey(w)
}

func grantRecordKey(_ *View, g *command.AccessGrant) (string, error) {
	return grantKey(g.Tenant, g.ID), checkGrant(g)
}

func erasureRecordKey(v *View, e *erasure) (string, error) {
	if !bulkhead.ValidName(string(e.Tenant)) || e.Index > v.appliedIndex || !isErasureStep(e.Step) {
		return "", fmt.Errorf("invalid erasure of tenant %q", e.Tenant)
	}
	return erasureKey(e.Tenant, e.Index), checkErasure(&e.Erasure)
}

func legalHoldRecordKey(_ *View, h *legalHold) (string, error) {
	return string(h.Tenant), checkLegalHold(h)
}

func gpuInventoryRecordKey(_ *View, o *Offer) (string, error) { return o.Node, checkGPUOffer(o) }

func gpuAllocationRecordKey(v *View, b *Binding) (string, error) {
	if b.Generation > v.appliedIndex {
		return "", fmt.Errorf("binding of claim %q has an index beyond the snapshot", b.Claim)
	}
	return gpuAllocationKey(b.Tenant, b.Claim), checkSliceBinding(&b.BindSlice)
}
