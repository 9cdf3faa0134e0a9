package cluster

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

func initCluster(id string) *command.InitCluster {
	return &command.InitCluster{ID: id, CACert: []byte("cert"), CAKey: []byte("key"),
		Node: command.Node{ID: "n1", Addr: "127.0.0.1:8082", DiskID: "r1", Level: 1}}
}

// saveSnapshot returns a saved snapshot of the node's state.
func saveSnapshot(t *testing.T, n *Node) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := n.SaveSnapshot(testContext(t), &b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// wantRejection fails the test unless err is a *bulkhead.Error with the given code.
func wantRejection(t *testing.T, err error, code string) {
	t.Helper()
	var e *bulkhead.Error
	if !errors.As(err, &e) || string(e.Code) != code {
		t.Errorf("error %v, want the code %s", err, code)
	}
}

func TestInspectSnapshotDescribesContents(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir()})
	propose(t, n, createAcmeTenant())
	propose(t, n, initCluster("c-one"))
	propose(t, n, createKey("k1", 1))
	info, err := InspectSnapshot(bytes.NewReader(saveSnapshot(t, n)))
	if err != nil {
		t.Fatal(err)
	}
	if info.ClusterID != "c-one" || info.Tenants != 1 || info.Keys != 1 || info.Index != n.State().Index() || info.Time.IsZero() {
		t.Errorf("info: %+v", info)
	}
}

func TestSnapshotCorruptionIsDetectedAtAnyOffset(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir()})
	propose(t, n, createAcmeTenant())
	propose(t, n, createKey("k1", 1))
	good := saveSnapshot(t, n)
	stride := 1
	if testing.Short() {
		stride = 7
	}
	for i := 0; i < len(good); i += stride {
		bad := bytes.Clone(good)
		bad[i] ^= 0x10
		if _, err := InspectSnapshot(bytes.NewReader(bad)); err == nil {
			t.Fatalf("a change of byte %d of %d was not detected", i, len(good))
		}
		if _, err := InspectSnapshot(bytes.NewReader(good[:i])); err == nil {
			t.Fatalf("truncation to %d of %d bytes was not detected", i, len(good))
		}
	}
	if _, err := InspectSnapshot(io.MultiReader(bytes.NewReader(good), bytes.NewReader([]byte{0}))); err == nil {
		t.Error("a trailing byte was not detected")
	}
	err := n.RestoreSnapshot(testContext(t), bytes.NewReader(good[:len(good)-1]))
	wantRejection(t, err, "snapshot_damaged")
	if _, ok := n.State().View().Key("k1"); !ok {
		t.Error("the state is gone")
	}
}

func TestRestoringSnapshotRollsBackStateAndAcceptsNewCommands(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir()})
	propose(t, n, createAcmeTenant())
	propose(t, n, createKey("k1", 1))
	propose(t, n, &command.RevokeKey{ID: "k1"})
	want, err := n.State().View().Sum()
	if err != nil {
		t.Fatal(err)
	}
	saved := saveSnapshot(t, n)
	propose(t, n, createKey("k2", 2))
	if err := n.RestoreSnapshot(testContext(t), bytes.NewReader(saved)); err != nil {
		t.Fatal(err)
	}
	if got, err := n.State().View().Sum(); err != nil || got != want {
		t.Errorf("restored: sum %x, %v; want %x", got, err, want)
	}
	if err := n.WaitApplied(testContext(t), n.Status().CommitIndex); err != nil {
		t.Errorf("the state's index is behind its place in the log: %v", err)
	}
	propose(t, n, createKey("k3", 3))
	n = reopen(t, n)
	wantRevoked(t, n.State(), "k1")
	_, k2 := n.State().View().Key("k2")
	_, k3 := n.State().View().Key("k3")
	if k2 || !k3 {
		t.Errorf("after a restart: k2 %v, k3 %v; want only k3", k2, k3)
	}
}

// A cluster without tenants accepts another cluster's snapshot, so that a lost cluster can be rebuilt.
func TestSnapshotOfAnotherClusterIsRejectedIfClusterHasTenants(t *testing.T) {
	one, two := openNode(t, Config{Dir: t.TempDir(), Version: "v7"}), openNode(t, Config{Dir: t.TempDir()})
	propose(t, one, initCluster("c-one"))
	propose(t, one, createAcmeTenant())
	saved := saveSnapshot(t, one)
	if info, err := InspectSnapshot(bytes.NewReader(saved)); err != nil || info.Version != "v7" || info.ClusterID != "c-one" {
		t.Errorf("%+v, %v", info, err)
	}
	if err := one.RestoreSnapshot(testContext(t), bytes.NewReader(saved)); err != nil {
		t.Errorf("its own snapshot: %v", err)
	}
	if err := two.RestoreSnapshot(testContext(t), bytes.NewReader(saved)); err != nil {
		t.Errorf("into a node without a cluster: %v", err)
	}
	three := openNode(t, Config{Dir: t.TempDir()})
	propose(t, three, initCluster("c-three"))
	if err := three.RestoreSnapshot(testContext(t), bytes.NewReader(saved)); err != nil {
		t.Errorf("into a new cluster: %v", err)
	}
	if c, ok := three.State().View().Cluster(); !ok || c.ID != "c-three" || len(three.State().View().Tenants()) != 1 {
		t.Errorf("the new cluster has become %+v", c)
	}
	wantRejection(t, three.RestoreSnapshot(testContext(t), bytes.NewReader(saved)), "foreign_snapshot")
}

func FuzzInspectSnapshot(f *testing.F) {
	h := backupHeader{clusterID: "c-one", logIndex: 7, savedAtMillis: 1, stateBytes: 3}
	f.Add(h.encode())
	f.Add(append(h.encode(), "BHST"...))
	f.Fuzz(func(t *testing.T, raw []byte) {
		info, err := InspectSnapshot(bytes.NewReader(raw))
		if err == nil && info.Size > int64(len(raw)) {
			t.Errorf("%d bytes of state in a file of %d", info.Size, len(raw))
		}
	})
}

func TestSnapshotOfEarlierBuildIsRefused(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir()})
	old := saveSnapshot(t, n)
	old[len(backupMagic)+1] = backupVersion - 1
	propose(t, n, createAcmeTenant())

	if err := n.RestoreSnapshot(testContext(t), bytes.NewReader(old)); !errors.Is(err, ErrOldSnapshot) {
		t.Errorf("got %v, want ErrOldSnapshot", err)
	}
	if len(n.State().View().Tenants()) != 1 {
		t.Error("the refused restore changed the state")
	}
}
