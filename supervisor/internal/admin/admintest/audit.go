package admintest

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/auditlog"
	"golang.org/x/mod/sumdb/note"
)

// NewAudited starts the API of a node that is alone, over a real recorder and a
// real copy of the audit trail. key verifies its checkpoints. changes are applied to the
// configuration.
func NewAudited(t testing.TB, changes ...func(*admin.Config)) (f *Fixture, key string) {
	t.Helper()
	box := vault(t)
	signer, err := box.AuditSigner("test")
	if err != nil {
		t.Fatal(err)
	}
	key, err = box.AuditVerifier("test")
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "audit")
	return Start(t, nil, nil, func(cfg *admin.Config) {
		keepTrail(t, cfg, dir, signer, key)
		for _, change := range changes {
			change(cfg)
		}
	}), key
}

// keepTrail keeps the trail of a node that is alone, as the daemon does.
func keepTrail(t testing.TB, cfg *admin.Config, dir string, signer note.Signer, key string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	yes := func() bool { return true }
	store, err := auditlog.OpenStore(auditlog.StoreConfig{
		Dir: dir, Files: stock(dir), Node: cfg.Node, Cluster: "test.example", Signer: signer, Key: key,
		View: cfg.Cluster.State().View, Proposer: cfg.Cluster, IsCurrent: yes, IsLeader: yes,
		IsReplicated: func(context.Context, []command.AuditFile) bool { return true },
	})
	if err != nil {
		t.Fatal(err)
	}
	recorder := auditlog.NewRecorder(auditlog.RecorderConfig{Node: cfg.Node, Proposer: cfg.Cluster, Store: store})
	done := make(chan struct{})
	go func() { defer close(done); store.Run(t.Context(), recorder) }()
	t.Cleanup(func() { <-done; recorder.Close() })
	cfg.Trail, cfg.Audit = recorder, store
}
