package blob

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// testCluster is three nodes with one Store each, connected by real transports.
type testCluster struct {
	network      *testNetwork
	dirs         map[string]string
	stores       map[string]*Store
	state        fakeClusterState
	diskSpaceErr error // result of CheckSpace
}

// fakeClusterState stands in for the cluster state: it lists the referenced blobs.
type fakeClusterState struct {
	mu              sync.Mutex
	referencedBlobs map[string]Item
	deletedOwner    string // owner that OwnerAllowed rejects
}

func (w *fakeClusterState) setReferenced(paths ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.referencedBlobs = map[string]Item{}
	for _, p := range paths {
		w.referencedBlobs[p] = Item{Size: 4 << 20, Object: "of " + p}
	}
}

func (w *fakeClusterState) listReferenced() map[string]Item {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.referencedBlobs
}

func (w *fakeClusterState) ownerAllowed(owner string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return owner != w.deletedOwner
}

func newTestCluster(t *testing.T) *testCluster {
	tc := &testCluster{network: newTestNetwork(t), dirs: map[string]string{}, stores: map[string]*Store{}}
	members := []string{"n1", "n2", "n3"}
	for _, id := range members {
		tc.dirs[id] = t.TempDir()
		tc.stores[id] = Open(Config{
			Class: "plugins", Node: id, Dir: tc.dirs[id], Mode: 0o500, ScrubInterval: time.Hour, Referenced: tc.state.listReferenced, OwnerAllowed: tc.state.ownerAllowed,
			Transport: tc.network.start(id), Members: func() []string { return members }, CheckSpace: func(int64) error { return tc.diskSpaceErr },
		})
		tc.stores[id].Register()
	}
	return tc
}

// addBlob writes a blob of 300 KiB, which repeats text, into a node's directory.
func (tc *testCluster) addBlob(t *testing.T, node, text string) (digest string, content []byte) {
	t.Helper()
	content = bytes.Repeat([]byte(text), 300<<10/len(text))
	sum := sha256.Sum256(content)
	digest = hex.EncodeToString(sum[:])
	tc.writeFile(t, node, digest, content)
	return digest, content
}

func (tc *testCluster) writeFile(t *testing.T, node, digest string, content []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(tc.dirs[node], digest), content, 0o500); err != nil {
		t.Fatal(err)
	}
}

// checkFiles fails the test unless a node's directory holds exactly the files in want.
func (tc *testCluster) checkFiles(t *testing.T, node string, want map[string][]byte) {
	t.Helper()
	entries, err := os.ReadDir(tc.dirs[node])
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		got, err := os.ReadFile(filepath.Join(tc.dirs[node], e.Name()))
		if err != nil || !bytes.Equal(got, want[e.Name()]) {
			t.Errorf("%s holds %s with %d bytes: %v", node, e.Name(), len(got), err)
		}
	}
	if len(entries) != len(want) {
		t.Errorf("%s holds %d files, want %d", node, len(entries), len(want))
	}
}

func TestFetchSkipsNodesWithoutValidReplica(t *testing.T) {
	for name, first := range map[string]func(tc *testCluster, digest string, content []byte){
		"missing": func(*testCluster, string, []byte) {},
		"corrupt": func(tc *testCluster, digest string, content []byte) {
			bad := bytes.Clone(content)
			bad[len(bad)/2] ^= 1
			tc.writeFile(t, "n2", digest, bad)
		},
		"short": func(tc *testCluster, digest string, content []byte) {
			tc.writeFile(t, "n2", digest, content[:len(content)-1])
		},
		"empty": func(tc *testCluster, digest string, content []byte) { tc.writeFile(t, "n2", digest, nil) },
		"dead":  func(tc *testCluster, _ string, _ []byte) { tc.network.stopByNode["n2"]() },
	} {
		t.Run(name, func(t *testing.T) {
			tc := newTestCluster(t)
			digest, content := tc.addBlob(t, "n3", "good ")
			first(tc, digest, content)
			if err := tc.stores["n1"].fetch(t.Context(), digest, 4<<20); err != nil {
				t.Fatal(err)
			}
			tc.checkFiles(t, "n1", map[string][]byte{digest: content})
			if info, err := os.Stat(filepath.Join(tc.dirs["n1"], digest)); err != nil || info.Mode().Perm() != 0o500 {
				t.Errorf("mode %v %v", info.Mode(), err)
			}
		})
	}
}

func TestFailedFetchLeavesNoFile(t *testing.T) {
	tc := newTestCluster(t)
	digest, content := tc.addBlob(t, "n2", "bad ")
	content[0] ^= 1
	if err := os.Chmod(filepath.Join(tc.dirs["n2"], digest), 0o700); err != nil {
		t.Fatal(err)
	}
	tc.writeFile(t, "n2", digest, content)
	if err := tc.stores["n1"].fetch(t.Context(), digest, 4<<20); err == nil {
		t.Error("fetched a blob that is corrupt on every node")
	}
	tc.checkFiles(t, "n1", nil)
	for _, evil := range []string{"", "../../etc/passwd", strings.Repeat("0", 63), strings.Repeat("A", 64), digest + "/x"} {
		if err := tc.stores["n1"].fetch(t.Context(), evil, 4<<20); err == nil || !strings.Contains(err.Error(), "not a SHA-256") {
			t.Errorf("%q: %v", evil, err)
		}
	}
	alone := Open(Config{Node: "n1", Dir: tc.dirs["n1"], Members: func() []string { return []string{"n1"} }})
	if err := alone.fetch(t.Context(), digest, 4<<20); err == nil {
		t.Error("fetch succeeded without other nodes")
	}
}

// runStore runs a node's Store until the test ends. The returned function signals a state change.
func (tc *testCluster) runStore(t *testing.T, node string) (changed func()) {
	signal := make(chan struct{}, 1)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); tc.stores[node].Run(ctx, signal) }()
	t.Cleanup(func() {
		cancel()
		select {
		case <-done:
		case <-time.After(20 * time.Second):
			t.Error("Run does not end")
		}
	})
	return func() { signal <- struct{}{} }
}

func (tc *testCluster) hasFile(node, file string) bool {
	_, err := os.Stat(filepath.Join(tc.dirs[node], file))
	return err == nil
}

func TestOpenLogsNoWarningForCompleteBlobs(t *testing.T) {
	tc := newTestCluster(t)
	tc.addBlob(t, "n2", "one ")
	cfg, logged := tc.stores["n2"].cfg, new(bytes.Buffer)
	cfg.Log = zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()), zapcore.AddSync(logged), zap.WarnLevel))
	Open(cfg)
	if logged.Len() > 0 {
		t.Error(logged)
	}
}

func TestRunFetchesReferencedAndDeletesUnreferencedBlobs(t *testing.T) {
	tc := newTestCluster(t)
	one, first := tc.addBlob(t, "n2", "one ")
	two, second := tc.addBlob(t, "n3", "two ")
	if err := os.WriteFile(filepath.Join(tc.dirs["n1"], ".new-fetch.1"), []byte("cut off"), 0o600); err != nil {
		t.Fatal(err)
	}
	tc.stores["n1"] = Open(tc.stores["n1"].cfg)
	tc.state.setReferenced(one)
	if got := tc.stores["n1"].Missing(); !slices.Equal(got, []string{"of " + one}) {
		t.Errorf("Missing before the first scan = %q", got)
	}
	changed := tc.runStore(t, "n1")
	testbed.Eventually(t, "the first file is there", func() bool { return tc.hasFile("n1", one) && len(tc.stores["n1"].Missing()) == 0 })
	tc.checkFiles(t, "n1", map[string][]byte{one: first})
	tc.state.setReferenced(two)
	changed()
	testbed.Eventually(t, "the second file is there", func() bool { return tc.hasFile("n1", two) })
	testbed.Eventually(t, "the first file is gone", func() bool { return !tc.hasFile("n1", one) })
	tc.checkFiles(t, "n1", map[string][]byte{two: second})
}

func TestRunReplacesDamagedBlob(t *testing.T) {
	tc := newTestCluster(t)
	digest, content := tc.addBlob(t, "n2", "good ")
	tc.state.setReferenced(digest)
	tc.writeFile(t, "n1", digest, []byte("damaged"))
	long := time.Now().Add(-2 * time.Hour)
	if err := os.Chtimes(filepath.Join(tc.dirs["n1"], digest), long, long); err != nil {
		t.Fatal(err)
	}
	tc.runStore(t, "n1")
	testbed.Eventually(t, "the file is repaired", func() bool {
		got, err := os.ReadFile(filepath.Join(tc.dirs["n1"], digest))
		return err == nil && bytes.Equal(got, content)
	})
	tc.checkFiles(t, "n1", map[string][]byte{digest: content})
}

// An orphaned blob is deleted after a day, but not while the node's state may be out of date.
func TestUnreferencedBlobIsDeletedAfterGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		var current atomic.Bool
		s := Open(Config{
			Dir: dir, Mode: 0o400, ScrubInterval: time.Hour, Referenced: func() map[string]Item { return nil },
			IsCurrent: current.Load, CheckSpace: func(int64) error { return nil },
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		digest, _, err := s.Put("acme", 10, strings.NewReader("abandoned"))
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(dir, "acme", digest)
		now := time.Now() // virtual time
		if err := os.Chtimes(file, now, now); err != nil {
			t.Fatal(err)
		}
		go s.Run(ctx, nil)
		for _, c := range []struct {
			after   time.Duration
			current bool
			there   bool
		}{{unreferencedBlobGracePeriod - time.Minute, true, true}, {2 * time.Hour, false, true}, {scanInterval, true, false}} {
			current.Store(c.current)
			time.Sleep(c.after)
			synctest.Wait()
			if _, err := os.Stat(file); (err == nil) != c.there {
				t.Errorf("after %v: %v, want it there: %v", time.Since(now), err, c.there)
			}
		}
	})
}

// Owners do not share blobs, and a deleted owner's blobs are neither stored nor fetched again.
func TestBlobsOfDifferentOwnersAreStoredAndDeletedSeparately(t *testing.T) {
	tc := newTestCluster(t)
	content := strings.Repeat("secret ", 1000)
	digest, size, err := tc.stores["n2"].Put("acme", 7000, strings.NewReader(content))
	if err != nil || size != 7000 {
		t.Fatalf("%d bytes, %v", size, err)
	}
	tc.state.setReferenced("acme/"+digest, "bank/"+digest)
	changed := tc.runStore(t, "n1")
	testbed.Eventually(t, "the file is there", func() bool { return tc.hasFile("n1", "acme/"+digest) })
	testbed.Eventually(t, "the other owner's is missed", func() bool { return slices.Equal(tc.stores["n1"].Missing(), []string{"of bank/" + digest}) })
	tc.state.mu.Lock()
	tc.state.deletedOwner = "acme"
	tc.state.mu.Unlock()
	for range 2 {
		if err := tc.stores["n1"].DeleteOwner("acme"); err != nil {
			t.Fatal(err)
		}
	}
	changed()
	if _, _, err := tc.stores["n1"].Put("acme", 7000, strings.NewReader(content)); err == nil {
		t.Error("the deleted owner has a file again")
	}
	if err := tc.stores["n1"].fetch(t.Context(), "acme/"+digest, 7000); err == nil || tc.hasFile("n1", "acme/"+digest) {
		t.Errorf("the deleted owner's file is back: %v", err)
	}
}

func TestFailedPutLeavesNoFile(t *testing.T) {
	tc := newTestCluster(t)
	cut := io.MultiReader(strings.NewReader("half"), iotest.ErrReader(io.ErrUnexpectedEOF))
	if _, _, err := tc.stores["n1"].Put("", 100, cut); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("cut off: %v", err)
	}
	if _, _, err := tc.stores["n1"].Put("", 3, strings.NewReader("long")); !errors.Is(err, ErrTooLarge) {
		t.Errorf("too long: %v", err)
	}
	tc.checkFiles(t, "n1", nil)
}

func TestFetchFailsWhenDiskIsFull(t *testing.T) {
	tc := newTestCluster(t)
	digest, _ := tc.addBlob(t, "n2", "good ")
	tc.diskSpaceErr = errors.New("the disk is full")
	if err := tc.stores["n1"].fetch(t.Context(), digest, 4<<20); !errors.Is(err, tc.diskSpaceErr) {
		t.Errorf("%v", err)
	}
	tc.checkFiles(t, "n1", nil)
}
