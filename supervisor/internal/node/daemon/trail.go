package daemon

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/auditlog"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
)

// auditing contains the node's parts of the audit trail: its copy, the recorder, the
// counter of refused credentials and the signer of checkpoints.
type auditing struct {
	store    *auditlog.Store
	recorder *auditlog.Recorder
	refusals *auditlog.AuthFailures
	anchors  *auditlog.Checkpointer
	told     sync.Map // digests of plugins that forged has recorded
}

// openTrail opens the node's copy of the audit trail. It is called before everything
// that must be recorded.
func (n *Node) openTrail() error {
	log := n.log.Named("trail")
	name := n.cfg.Cluster.Name
	signer, err := n.box.AuditSigner(name)
	if err != nil {
		return err
	}
	key, err := n.box.AuditVerifier(name)
	if err != nil {
		return err
	}
	a := &auditing{refusals: auditlog.NewAuthFailures(log)}
	n.stocks.audit = n.stock(auditClass, 0o400, rereadWeights, n.auditFiles, nil)
	a.store, err = auditlog.OpenStore(auditlog.StoreConfig{
		Dir: filepath.Join(n.cfg.DataDir, auditClass), Files: n.stocks.audit, Proposer: n.cluster, View: n.view,
		IsCurrent: func() bool { return n.ready() == nil }, IsLeader: n.leading,
		IsReplicated: func(ctx context.Context, files []command.AuditFile) bool {
			var names []string
			for _, f := range files {
				names = append(names, wire.AuditFileItem(f.SHA256))
			}
			return n.held(ctx)(0, names...) // it waits by itself until all have told
		},
		Node: n.cfg.NodeID, Cluster: name, Signer: signer, Key: key, Log: log,
	})
	if err != nil {
		return fmt.Errorf("open the audit trail: %w", err)
	}
	a.recorder = auditlog.NewRecorder(auditlog.RecorderConfig{Node: n.cfg.NodeID, Proposer: n.cluster, Store: a.store, Log: log})
	n.onClose(func() { a.recorder.Close() })
	a.anchors, err = auditlog.NewCheckpointer(auditlog.CheckpointerConfig{
		Cluster: name, Signer: signer, Proposer: n.cluster, View: n.view, IsLeader: n.leading, Log: log,
	})
	n.trail = a
	return err
}

// view returns the current state.
func (n *Node) view() *state.View { return n.cluster.State().View() }

// leading reports whether this node leads the cluster. It is true on a standalone node.
func (n *Node) leading() bool {
	if n.member == nil {
		return true
	}
	_, self := n.cluster.Leader()
	return self
}

// refused returns a function that counts invalid credentials by client address, for the
// given port ("admin" or "data").
func (n *Node) refused(port string) func(netip.Addr) {
	return func(addr netip.Addr) { n.trail.refusals.Add(port, addr) }
}

// run starts the trail's background tasks in g. They end with ctx.
func (a *auditing) run(ctx context.Context, g *errgroup.Group, log *zap.Logger) {
	g.Go(func() error { a.store.Run(ctx, a.recorder); return nil })
	g.Go(func() error { a.anchors.Run(ctx); return nil })
	g.Go(func() error { a.refusals.Run(ctx, a.recorder); return nil })
	g.Go(func() error {
		for {
			err := a.note(ctx, auditlog.ActionStart)
			if err == nil || ctx.Err() != nil {
				return nil
			}
			log.Warn("the start of recording is not on record yet", zap.Error(err))
			select {
			case <-time.After(noteAgain):
			case <-ctx.Done():
			}
		}
	})
}

// Times for the events by which a node records its own start and end.
const (
	noteAgain  = 5 * time.Second // pause before the start is recorded again
	lastRecord = time.Second     // timeout for recording the end, which may be impossible without a quorum
)

// stopping records that the node stops. It gives up after lastRecord.
func (a *auditing) stopping(log *zap.Logger) {
	ctx, cancel := context.WithTimeout(context.Background(), lastRecord)
	defer cancel()
	if err := a.note(ctx, auditlog.ActionStop); err != nil {
		log.Warn("the end of recording is not on record", zap.Error(err))
	}
}

func (a *auditing) note(ctx context.Context, action string) error {
	return a.recorder.Record(ctx, audit.Platform, audit.Event{
		Phase: audit.Single, Action: action, Actor: audit.Actor{Method: "node"}, Result: audit.Done,
	})
}

// forged records, once, that a plugin's binary was changed.
func (a *auditing) forged(adapter, digest string) {
	if _, told := a.told.LoadOrStore(digest, true); told {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), noteAgain)
	defer cancel()
	err := a.recorder.Record(ctx, audit.Platform, audit.Event{
		Phase: audit.Single, Action: auditlog.ActionForged, Actor: audit.Actor{Method: "node"}, Object: adapter + " " + digest, Result: audit.Denied,
	})
	if err != nil {
		a.told.Delete(digest)
	}
}

// metrics returns the collectors behind the trail's alarms.
func (a *auditing) metrics() []prometheus.Collector {
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "bulkhead", Subsystem: "audit", Name: name, Help: help}, value)
	}
	return []prometheus.Collector{
		gauge("damaged_logs", "Logs of the audit trail whose copy on this node does not hold.", func() float64 { return float64(a.store.Damaged()) }),
		gauge("unwritable", "1 when this node can record nothing, and so does nothing that must be recorded.", func() float64 {
			if a.store.Ready() != nil {
				return 1
			}
			return 0
		}),
	}
}
