package shares

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

func errorCode(err error) string {
	var e *bulkhead.Error
	if errors.As(err, &e) {
		return string(e.Code)
	}
	return ""
}

func TestKeyShareIsReplicatedToEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, 3)
		key, id := w.nodes["n1"].createDataKey("acme")
		time.Sleep(time.Second)
		if got := w.nodesWithShare("acme", id); len(got) != 3 {
			t.Fatalf("held by %v", got)
		}
		for _, n := range w.nodes {
			if got, err := n.unwrapDataKey("acme"); err != nil || !bytes.Equal(got, key) {
				t.Errorf("%s: %v", n.id, err)
			}
		}
	})
}

func TestCreatingDataKeyRequiresMajorityOfNodesAndReusesKeyShareOnRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, 3)
		w.partition("n2", "n3")
		n1 := w.nodes["n1"]
		began := time.Now()
		var first []byte
		for range 5 { // repeated attempts to start the tenant's worker
			_, _, _, err := n1.dataKeyRing.NewDataKey(t.Context(), "acme")
			if errorCode(err) != "share_not_replicated" || bulkhead.AsError(err).Kind != bulkhead.Unavailable {
				t.Fatalf("without a majority: %v", err)
			}
			held := n1.keyShareStore.List()
			if len(held) != 1 || (first != nil && !bytes.Equal(first, held[0].ID)) {
				t.Fatalf("failed attempts left extra shares: %+v", held)
			}
			first = held[0].ID
		}
		if took := time.Since(began); took > 5*6*time.Second {
			t.Fatalf("took %s", took)
		}
		w.partition("n3")
		_, id := n1.createDataKey("acme")
		if got := w.nodesWithShare("acme", id); !slices.Equal(got, []string{"n1", "n2"}) {
			t.Fatalf("held by %v", got)
		}
		time.Sleep(3 * time.Minute) // n3 keeps failing to fetch the key share until the partition heals
		w.partition()
		time.Sleep(2 * time.Minute)
		if got := w.nodesWithShare("acme", id); len(got) != 3 || len(w.nodes["n3"].Missing()) != 0 {
			t.Fatalf("held by %v, n3 is missing %v", got, w.nodes["n3"].Missing())
		}
	})
}

func TestDataKeyCanBeCreatedWithThreeOfFiveNodesReachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, 5)
		w.partition("n3", "n4", "n5")
		if _, _, _, err := w.nodes["n1"].dataKeyRing.NewDataKey(t.Context(), "acme"); errorCode(err) != "share_not_replicated" {
			t.Fatalf("two of five: %v", err)
		}
		w.partition("n4", "n5")
		began := time.Now()
		_, id := w.nodes["n1"].createDataKey("acme")
		if took := time.Since(began); took > time.Second {
			t.Errorf("three of five waited %s for the others", took)
		}
		if got := w.nodesWithShare("acme", id); !slices.Equal(got, []string{"n1", "n2", "n3"}) {
			t.Fatalf("held by %v", got)
		}
	})
}

func TestNewAndWipedNodesFetchMissingKeyShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, 3)
		w.createTenant("globex")
		_, acme := w.nodes["n1"].createDataKey("acme")
		key, globex := w.nodes["n2"].createDataKey("globex")
		n4 := w.join("n4")
		time.Sleep(time.Minute)
		if !n4.keyShareStore.Has("acme", acme) || !n4.keyShareStore.Has("globex", globex) {
			t.Fatal("the late joiner lacks shares")
		}
		n3 := w.nodes["n3"]
		n3.stop()
		if err := os.RemoveAll(n3.dir); err != nil {
			t.Fatal(err)
		}
		n3 = w.start("n3", n3.dir)
		time.Sleep(time.Minute)
		if !n3.keyShareStore.Has("acme", acme) || !n3.keyShareStore.Has("globex", globex) {
			t.Fatal("the wiped disk lacks shares")
		}
		if got, err := n3.unwrapDataKey("globex"); err != nil || !bytes.Equal(got, key) {
			t.Fatalf("unwrap: %v", err)
		}
		before := n3.outgoingCalls.Load()
		time.Sleep(5 * time.Minute)
		if after := n3.outgoingCalls.Load(); after != before {
			t.Errorf("%d calls by a node that has everything", after-before)
		}
	})
}

func TestLocallyLostKeyShareIsUnavailableUntilPeerIsReachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, 3)
		key, id := w.nodes["n1"].createDataKey("acme")
		time.Sleep(time.Second)
		n1 := w.nodes["n1"]
		if err := n1.keyShareStore.Forget("acme", id); err != nil {
			t.Fatal(err)
		}
		w.partition("n1")
		began := time.Now()
		if _, err := n1.unwrapDataKey("acme"); errorCode(err) != "share_unreachable" || bulkhead.AsError(err).Kind != bulkhead.Unavailable {
			t.Fatalf("cut off: %v", err)
		}
		if took := time.Since(began); took > 10*time.Second {
			t.Fatalf("took %s", took)
		}
		w.partition("n2") // one reachable node that has the key share is enough
		if got, err := n1.unwrapDataKey("acme"); err != nil || !bytes.Equal(got, key) {
			t.Fatalf("reachable again: %v", err)
		}
		if !n1.keyShareStore.Has("acme", id) {
			t.Fatal("it was not kept")
		}
	})
}

func TestDamagedKeyShareFileIsReplacedFromAPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, 3)
		key, id := w.nodes["n1"].createDataKey("acme")
		time.Sleep(time.Second)
		n2 := w.nodes["n2"]
		n2.stop()
		k, _ := newTenantShareID("acme", id)
		path := n2.dir + "/" + k.shareFile()
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		b[secretOffset] ^= 1
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		n2 = w.start("n2", n2.dir)
		if got, err := n2.unwrapDataKey("acme"); err != nil || !bytes.Equal(got, key) {
			t.Fatalf("unwrap: %v", err)
		}
		b[secretOffset] ^= 1
		if now, err := os.ReadFile(path); err != nil || !bytes.Equal(now, b) {
			t.Fatal("not repaired")
		}
	})
}

// The test runs after an erasure has marked the key share for destruction, but before the erasure agent has
// removed it from the nodes' disks.
func TestKeyShareMarkedForDestructionIsNeitherSentToNorAcceptedFromPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, 3)
		_, id := w.nodes["n1"].createDataKey("acme")
		time.Sleep(time.Second)
		before, _ := w.state.View().Tenant("acme")
		share, err := w.nodes["n1"].keyShareStore.Get("acme", id)
		if err != nil {
			t.Fatal(err)
		}
		w.markForDestruction("acme")
		for _, n := range w.nodes {
			if _, err := n.dataKeyRing.UnwrapDataKey(t.Context(), "acme", before.DataKey, id); errorCode(err) != "share_destroyed" {
				t.Errorf("%s opens: %v", n.id, err)
			}
			if err := w.nodes["n1"].Call(t.Context(), n.id, MethodGet, shareRequest{"acme", id}, nil); errorCode(err) != "share_destroyed" {
				t.Errorf("%s serves the share: %v", n.id, err)
			}
			if err := w.nodes["n1"].Call(t.Context(), n.id, MethodPut, shareMessage{"acme", id, share}, nil); errorCode(err) != "share_destroyed" {
				t.Errorf("%s accepts the share: %v", n.id, err)
			}
		}
		time.Sleep(time.Minute)
		for _, n := range w.nodes {
			if !n.keyShareStore.Has("acme", id) {
				t.Errorf("%s destroyed the share before the erasure agent did", n.id)
			}
		}
		w.destroyKeyShareOnAllNodes("acme")
		for _, n := range w.nodes {
			if _, destroyed := n.keyShareStore.Destroyed("acme", id); !destroyed || len(n.Missing()) != 0 {
				t.Errorf("%s has not destroyed it", n.id)
			}
			if anyFileContains(t, n.dir, share) {
				t.Errorf("%s has it on its disk", n.id)
			}
		}
	})
}

func TestErasedTenantsKeyShareOnRestoredDiskIsNotServedAndIsDestroyedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, 3)
		_, id := w.nodes["n1"].createDataKey("acme")
		time.Sleep(time.Second)
		n3 := w.nodes["n3"]
		k, _ := newTenantShareID("acme", id)
		file, err := os.ReadFile(n3.dir + "/" + k.shareFile())
		if err != nil {
			t.Fatal(err)
		}
		w.markForDestruction("acme")
		w.destroyKeyShareOnAllNodes("acme")
		n3.stop()
		if err := errors.Join(os.RemoveAll(n3.dir), os.MkdirAll(n3.dir, 0o700), os.WriteFile(n3.dir+"/"+k.shareFile(), file, 0o600)); err != nil {
			t.Fatal(err)
		}
		n3 = w.start("n3", n3.dir)
		if err := w.nodes["n1"].Call(t.Context(), "n3", MethodGet, shareRequest{"acme", id}, nil); errorCode(err) != "share_destroyed" {
			t.Fatalf("the restored node serves the share: %v", err)
		}
		time.Sleep(time.Minute)
		if _, destroyed := n3.keyShareStore.Destroyed("acme", id); !destroyed || n3.keyShareStore.Has("acme", id) {
			t.Fatal("it is still there")
		}
	})
}

// The replicated state can lose the record of an erasure when an older snapshot is restored.
func TestDestroyedKeyShareStaysUnusableEvenIfClusterStateHasNoRecordOfErasure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, 3)
		_, id := w.nodes["n1"].createDataKey("acme")
		time.Sleep(time.Second)
		for _, n := range w.nodes { // destroy the key share without recording an erasure
			if err := n.keyShareStore.Destroy("acme", id); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range w.nodes {
			if _, err := n.unwrapDataKey("acme"); errorCode(err) != "share_destroyed" || bulkhead.AsError(err).Kind != bulkhead.Conflict {
				t.Errorf("%s: %v", n.id, err)
			}
		}
		n4 := w.join("n4")
		time.Sleep(time.Minute)
		if _, err := n4.unwrapDataKey("acme"); errorCode(err) != "share_destroyed" {
			t.Errorf("a new member: %v", err)
		}
	})
}

func TestUnusedKeyShareCanBeDeletedAfterAnotherDataKeyWasCommittedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, 3)
		n1, n2 := w.nodes["n1"], w.nodes["n2"]
		_, wrapped, lost, err := n2.dataKeyRing.NewDataKey(t.Context(), "acme")
		if err != nil {
			t.Fatal(err)
		}
		key, id := n1.createDataKey("acme")
		got := w.propose(&command.SetDataKey{Tenant: "acme", Wrapped: wrapped, ShareID: lost}).(command.DataKey)
		if !bytes.Equal(got.ShareID, id) {
			t.Fatal("the second data key replaced the first")
		}
		if err := n2.dataKeyRing.ForgetShare("acme", lost); err != nil || n2.keyShareStore.Has("acme", lost) {
			t.Fatalf("not forgotten: %v", err)
		}
		if err := n2.dataKeyRing.ForgetShare("acme", id); err == nil {
			t.Fatal("ForgetShare deleted the share that is in use")
		}
		if opened, err := n2.dataKeyRing.UnwrapDataKey(t.Context(), "acme", got.Wrapped, got.ShareID); err != nil || !bytes.Equal(opened, key) {
			t.Fatal(err)
		}
	})
}

func TestSingleNodeClusterStoresKeyShareAndCannotRecoverALostOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSimCluster(t, 1).nodes["n1"]
		key, id := n.createDataKey("acme")
		if got, err := n.unwrapDataKey("acme"); err != nil || !bytes.Equal(got, key) {
			t.Fatal(err)
		}
		if err := n.keyShareStore.Forget("acme", id); err != nil {
			t.Fatal(err)
		}
		if _, err := n.unwrapDataKey("acme"); errorCode(err) != "share_unreachable" {
			t.Fatalf("lost: %v", err)
		}
	})
}

func TestRaftSnapshotAndClusterKeyAreNotEnoughToDecryptTenantDataKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, 1)
		n := w.nodes["n1"]
		_, id := n.createDataKey("acme")
		share, err := n.keyShareStore.Get("acme", id)
		if err != nil {
			t.Fatal(err)
		}
		var snapshot bytes.Buffer
		if _, err := w.state.View().WriteTo(&snapshot); err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(snapshot.Bytes(), share) {
			t.Fatal("the share is in the snapshot")
		}
		record, _ := w.state.View().Tenant("acme")
		for _, guess := range [][]byte{make([]byte, seal.ShareSize), id, seal.NewShare(), record.DataKey[:seal.ShareSize]} {
			if _, err := w.clusterKeyBox.UnwrapDataKey(t.Context(), "acme", record.DataKey, guess); !errors.Is(err, seal.ErrOpen) {
				t.Fatalf("opens without its share: %v", err)
			}
		}
		if _, err := w.clusterKeyBox.UnwrapDataKey(t.Context(), "acme", record.DataKey, share); err != nil {
			t.Fatalf("the correct share must unwrap the key: %v", err)
		}
	})
}
