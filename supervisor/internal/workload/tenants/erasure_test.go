package tenants

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// advanceErasureTo begins to erase the data of the test tenant acme and advances it to the given step.
func (n *managerFixture) advanceErasureTo(to string) {
	n.Helper()
	n.propose(&command.BeginErasure{ID: "e1", Tenant: "acme", Reason: "the team has left", By: "admin@bank.example"})
	for _, step := range []string{command.StepDrain, command.StepExport, command.StepRetain, command.StepShred, command.StepDeleteState} {
		if step == to {
			break
		}
		if step != command.StepExport && step != command.StepRetain {
			for _, node := range n.cluster.State().View().Nodes() {
				n.propose(&command.AdvanceErasure{Tenant: "acme", ID: "e1", Step: step, Node: node.ID})
			}
		}
		next := map[string]string{
			command.StepDrain: command.StepExport, command.StepExport: command.StepRetain, command.StepRetain: command.StepShred,
			command.StepShred: command.StepDeleteState, command.StepDeleteState: command.StepSnapshots,
		}[step]
		n.propose(&command.AdvanceErasure{Tenant: "acme", ID: "e1", Step: step, Next: next})
	}
	n.Sync()
}

// tenantFiles returns the paths of acme's files and directories.
func (n *managerFixture) tenantFiles() (found []string) {
	n.Helper()
	err := filepath.WalkDir(filepath.Join(n.dir, "tenants"), func(path string, _ fs.DirEntry, err error) error {
		if strings.Contains(filepath.Base(path), "acme") || strings.Contains(path, "acme/") {
			found = append(found, path)
		}
		return err
	})
	if err != nil {
		n.Fatal(err)
	}
	return found
}

func (n *managerFixture) eraseFiles() error {
	ctx, cancel := context.WithTimeout(n.Context(), testTimeout)
	defer cancel()
	return n.EraseFiles(ctx, "acme")
}

func TestErasingTenantFilesKillsItsWorkerAndLeavesNoFiles(t *testing.T) {
	n := newManagerFixture(t, Config{})
	handle := n.acquire()
	journal := filepath.Join(n.dir, "tenants", "acme", dataSubdir, "journal")
	if err := errors.Join(os.MkdirAll(journal, 0o700), os.WriteFile(filepath.Join(journal, "0001"), []byte("ciphertext"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := n.eraseFiles(); !errors.Is(err, ErrInUse) {
		t.Fatalf("for an active tenant: %v", err)
	}
	n.advanceErasureTo(command.StepRetain)
	if err := n.eraseFiles(); !errors.Is(err, ErrInUse) || len(n.tenantFiles()) == 0 {
		t.Fatalf("before its step: %v", err)
	}
	n.propose(&command.AdvanceErasure{Tenant: "acme", ID: "e1", Step: command.StepRetain, Next: command.StepShred})
	for range 2 {
		if err := n.eraseFiles(); err != nil {
			t.Fatal(err)
		}
		n.waitForExit(handle)
		if left := n.tenantFiles(); len(left) != 0 {
			t.Fatalf("left: %v", left)
		}
	}
	_, err := n.Acquire(t.Context(), "acme")
	if err == nil {
		t.Fatal("a worker of an erased tenant")
	}
	if left := n.tenantFiles(); len(left) != 0 {
		t.Fatalf("the request created: %v", left)
	}
}

func TestEraseFilesResumesAfterACrash(t *testing.T) {
	n := newManagerFixture(t, Config{})
	n.advanceErasureTo(command.StepShred)
	half := filepath.Join(n.dir, "tenants", deletingDirPrefix+"acme", dataSubdir)
	whole := filepath.Join(n.dir, "tenants", "acme", dataSubdir)
	for _, left := range [][]string{{half}, {half, whole}, {whole}} {
		for _, dir := range left {
			if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, "segment"), []byte("x"), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		if err := n.eraseFiles(); err != nil {
			t.Fatal(err)
		}
		if found := n.tenantFiles(); len(found) != 0 {
			t.Fatalf("left: %v", found)
		}
	}
	if uncommitted, err := n.env.dirs.tenantsWithUncommittedUsage(); err != nil || len(uncommitted) != 0 {
		t.Fatalf("uncommitted %v, %v", uncommitted, err)
	}
}

func TestEraseFilesSparesNewTenantWithSameName(t *testing.T) {
	n := newManagerFixture(t, Config{})
	n.acquire().Release()
	first, _ := n.cluster.State().View().Tenant("acme")
	n.advanceErasureTo(command.StepShred)
	if err := errors.Join(n.eraseFiles(), n.shares.Destroy("acme", first.ShareID)); err != nil {
		t.Fatal(err)
	}
	n.propose(&command.AdvanceErasure{Tenant: "acme", ID: "e1", Step: command.StepShred, Node: "n1"})
	n.propose(&command.AdvanceErasure{Tenant: "acme", ID: "e1", Step: command.StepShred, Next: command.StepDeleteState})
	n.propose(&command.AdvanceErasure{Tenant: "acme", ID: "e1", Step: command.StepDeleteState, Next: command.StepSnapshots})
	n.propose(&command.AdvanceErasure{Tenant: "acme", ID: "e1", Step: command.StepSnapshots, Node: "n1"})
	n.propose(&command.AdvanceErasure{Tenant: "acme", ID: "e1", Step: command.StepSnapshots, Next: command.StepCertify})
	n.propose(&command.AdvanceErasure{Tenant: "acme", ID: "e1", Step: command.StepCertify, Certificate: []byte("note"), Next: command.StepDone})
	if err := n.eraseFiles(); err != nil { // a late call, after the tenant is gone
		t.Fatal(err)
	}
	n.apply(tenantObject("acme"))
	n.assignTenantToLocalNode()
	n.Sync()
	handle := n.acquire()
	second, _ := n.cluster.State().View().Tenant("acme")
	if string(second.ShareID) == string(first.ShareID) || len(second.ShareID) == 0 {
		t.Fatal("the same key share again")
	}
	if err := n.eraseFiles(); !errors.Is(err, ErrInUse) || len(n.tenantFiles()) == 0 {
		t.Fatalf("its files were removed: %v", err)
	}
	n.mustGet(handle, "/start")
}

func TestWorkerDoesNotStartIfSecretForItsDataKeyIsMissing(t *testing.T) {
	n := newManagerFixture(t, Config{})
	n.acquire().Release()
	before, _ := n.cluster.State().View().Tenant("acme")
	if err := n.shares.Destroy("acme", before.ShareID); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	n.Close(ctx)
	n.openManager(Config{})
	if _, err := n.Acquire(ctx, "acme"); err == nil || !strings.Contains(err.Error(), "share_destroyed") {
		t.Fatalf("without its share: %v", err)
	}
	after, _ := n.cluster.State().View().Tenant("acme")
	if string(after.DataKey) != string(before.DataKey) || after.Epoch != before.Epoch {
		t.Fatal("it got a new key or began an epoch")
	}
}

func TestErasingTenantFilesDeletesItsJournalReplica(t *testing.T) {
	c := newFakeReplication()
	n := newTwoNodeFixture(t, c)
	n.acquire().Release()
	now, _ := n.cluster.State().View().Tenant("acme")
	n.advanceErasureTo(command.StepShred)
	if err := n.eraseFiles(); err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(c.recordedCalls(), "forget acme 1") || now.Epoch != 1 {
		t.Fatalf("seen %v in epoch %d", c.recordedCalls(), now.Epoch)
	}
}

func TestDrainCommitsReceiptsLeftByEarlierWorkerProcess(t *testing.T) {
	n := newManagerFixture(t, Config{})
	n.acquire().Release()
	n.waitForState(Serving)
	if err := n.Drain(t.Context(), "acme"); err != nil {
		t.Fatal(err)
	}
	n.waitForState(Hibernating)
	if n.hasUncommittedUsageMarker() {
		t.Fatal("drained with uncommitted receipts")
	}
	// A killed worker leaves this marker file behind.
	marker := filepath.Join(n.dir, "tenants", "acme", uncommittedUsageMarkerFile)
	if err := os.WriteFile(marker, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	n.propose(&command.SetSuspended{Tenant: "acme", Suspended: true})
	n.Sync()
	n.waitForState(Suspended)
	if err := n.Drain(t.Context(), "acme"); err == nil {
		t.Fatal("drained though no worker may start")
	}
	n.propose(&command.BeginErasure{ID: "era_1", Tenant: "acme", Reason: "x", By: "y", NotBefore: time.Now().Add(time.Hour).UnixMilli()})
	n.Sync()
	if err := n.Drain(t.Context(), "acme"); err != nil {
		t.Fatal(err)
	}
	if st := n.waitForState(Hibernating); n.hasUncommittedUsageMarker() || st.Counts.Starts != 2 {
		t.Fatalf("after the drain: %+v, uncommitted %v", st, n.hasUncommittedUsageMarker())
	}
	if err := n.Drain(t.Context(), "nobody"); err != nil {
		t.Errorf("a tenant that is gone: %v", err)
	}
}
