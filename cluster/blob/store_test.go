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
type exchange struct {
	network *testNetwork
	dirs    map[string]string
	of      map[string]*Store
	state   wants
	full    error // result of CheckSpace
}

// fakeState stands in for the cluster state: it lists the referenced blobs.
type wants struct {
	mu   sync.Mutex
	now  map[string]Item
	gone string // owner that OwnerAllowed rejects
}

func (w *wants) set(paths ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.now = map[string]Item{}
	for _, p := range paths {
		w.now[p] = Item{Size: 4 << 20, Object: "of " + p}
	}
}

func (w *wants) get() map[string]Item {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now
}

func (w *wants) owned(owner string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return owner != w.gone
}

func newExchange(t *testing.T) *exchange {
	x := &exchange{network: newTestNetwork(t), dirs: map[string]string{}, of: map[string]*Store{}}
	members := []string{"n1", "n2", "n3"}
	for _, id := range members {
		x.dirs[id] = t.TempDir()
		x.of[id] = Open(Config{
			Class: "plugins", Node: id, Dir: x.dirs[id], Mode: 0o500, ScrubInterval: time.Hour, Referenced: x.state.get, OwnerAllowed: x.state.owned,
			Transport: x.network.start(id), Members: func() []string { return members }, CheckSpace: func(int64) error { return x.full },
		})
		x.of[id].Register()
	}
	return x
}

// addBlob writes a blob of 300 KiB, which repeats text, into a node's directory.
func (x *exchange) binary(t *testing.T, node, text string) (digest string, content []byte) {
	t.Helper()
	content = bytes.Repeat([]byte(text), 300<<10/len(text))
	sum := sha256.Sum256(content)
	digest = hex.EncodeToString(sum[:])
	x.put(t, node, digest, content)
	return digest, content
}

func (x *exchange) put(t *testing.T, node, digest string, content []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(x.dirs[node], digest), content, 0o500); err != nil {
		t.Fatal(err)
	}
}

// checkFiles fails the test unless a node's directory holds exactly the files in want.
func (x *exchange) holds(t *testing.T, node string, want map[string][]byte) {
	t.Helper()
	entries, err := os.ReadDir(x.dirs[node])
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		got, err := os.ReadFile(filepath.Join(x.dirs[node], e.Name()))
		if err != nil || !bytes.Equal(got, want[e.Name()]) {
			t.Errorf("%s holds %s with %d bytes: %v", node, e.Name(), len(got), err)
		}
	}
	if len(entries) != len(want) {
		t.Errorf("%s holds %d files, want %d", node, len(entries), len(want))
	}
}

func TestFetch(t *testing.T) {
	for name, first := range map[string]func(x *exchange, digest string, content []byte){
		"missing": func(*exchange, string, []byte) {},
		"corrupt": func(x *exchange, digest string, content []byte) {
			bad := bytes.Clone(content)
			bad[len(bad)/2] ^= 1
			x.put(t, "n2", digest, bad)
		},
		"short": func(x *exchange, digest string, content []byte) { x.put(t, "n2", digest, content[:len(content)-1]) },
		"empty": func(x *exchange, digest string, content []byte) { x.put(t, "n2", digest, nil) },
		"dead":  func(x *exchange, _ string, _ []byte) { x.network.stop["n2"]() },
	} {
		t.Run(name, func(t *testing.T) {
			x := newExchange(t)
			digest, content := x.binary(t, "n3", "good ")
			first(x, digest, content)
			if err := x.of["n1"].fetch(t.Context(), digest, 4<<20); err != nil {
				t.Fatal(err)
			}
			x.holds(t, "n1", map[string][]byte{digest: content})
			if info, err := os.Stat(filepath.Join(x.dirs["n1"], digest)); err != nil || info.Mode().Perm() != 0o500 {
				t.Errorf("mode %v %v", info.Mode(), err)
			}
		})
	}
}

func TestFetchFails(t *testing.T) {
	x := newExchange(t)
	digest, content := x.binary(t, "n2", "bad ")
	content[0] ^= 1
	if err := os.Chmod(filepath.Join(x.dirs["n2"], digest), 0o700); err != nil {
		t.Fatal(err)
	}
	x.put(t, "n2", digest, content)
	if err := x.of["n1"].fetch(t.Context(), digest, 4<<20); err == nil {
		t.Error("fetched a blob that is corrupt on every node")
	}
	x.holds(t, "n1", nil)
	for _, evil := range []string{"", "../../etc/passwd", strings.Repeat("0", 63), strings.Repeat("A", 64), digest + "/x"} {
		if err := x.of["n1"].fetch(t.Context(), evil, 4<<20); err == nil || !strings.Contains(err.Error(), "not a SHA-256") {
			t.Errorf("%q: %v", evil, err)
		}
	}
	alone := Open(Config{Node: "n1", Dir: x.dirs["n1"], Members: func() []string { return []string{"n1"} }})
	if err := alone.fetch(t.Context(), digest, 4<<20); err == nil {
		t.Error("fetch succeeded without other nodes")
	}
}

// run runs a node's Store until the test ends. The returned function signals a state change.
func (x *exchange) run(t *testing.T, node string) (changed func()) {
	signal := make(chan struct{}, 1)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); x.of[node].Run(ctx, signal) }()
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

func (x *exchange) has(node, file string) bool {
	_, err := os.Stat(filepath.Join(x.dirs[node], file))
	return err == nil
}

func TestOpenIsSilent(t *testing.T) {
	x := newExchange(t)
	x.binary(t, "n2", "one ")
	cfg, logged := x.of["n2"].cfg, new(bytes.Buffer)
	cfg.Log = zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()), zapcore.AddSync(logged), zap.WarnLevel))
	if Open(cfg); logged.Len() > 0 {
		t.Error(logged)
	}
}

func TestRunFollowsTheState(t *testing.T) {
	x := newExchange(t)
	one, first := x.binary(t, "n2", "one ")
	two, second := x.binary(t, "n3", "two ")
	if err := os.WriteFile(filepath.Join(x.dirs["n1"], ".new-fetch.1"), []byte("cut off"), 0o600); err != nil {
		t.Fatal(err)
	}
	x.of["n1"] = Open(x.of["n1"].cfg)
	x.state.set(one)
	if got := x.of["n1"].Missing(); !slices.Equal(got, []string{"of " + one}) {
		t.Errorf("Missing before the first scan = %q", got)
	}
	changed := x.run(t, "n1")
	testbed.Eventually(t, "the first file is there", func() bool { return x.has("n1", one) && len(x.of["n1"].Missing()) == 0 })
	x.holds(t, "n1", map[string][]byte{one: first})
	x.state.set(two)
	changed()
	testbed.Eventually(t, "the second file is there", func() bool { return x.has("n1", two) })
	testbed.Eventually(t, "the first file is gone", func() bool { return !x.has("n1", one) })
	x.holds(t, "n1", map[string][]byte{two: second})
}

func TestRunMends(t *testing.T) {
	x := newExchange(t)
	digest, content := x.binary(t, "n2", "good ")
	x.state.set(digest)
	x.put(t, "n1", digest, []byte("damaged"))
	long := time.Now().Add(-2 * time.Hour)
	if err := os.Chtimes(filepath.Join(x.dirs["n1"], digest), long, long); err != nil {
		t.Fatal(err)
	}
	x.run(t, "n1")
	testbed.Eventually(t, "the file is repaired", func() bool {
		got, err := os.ReadFile(filepath.Join(x.dirs["n1"], digest))
		return err == nil && bytes.Equal(got, content)
	})
	x.holds(t, "n1", map[string][]byte{digest: content})
}

// An orphaned blob is deleted after a day, but not while the node's state may be out of date.
func TestRunDeletesTheForgotten(t *testing.T) {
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
		}{{orphanGracePeriod - time.Minute, true, true}, {2 * time.Hour, false, true}, {scanInterval, true, false}} {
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
func TestOwners(t *testing.T) {
	x := newExchange(t)
	content := strings.Repeat("secret ", 1000)
	digest, size, err := x.of["n2"].Put("acme", 7000, strings.NewReader(content))
	if err != nil || size != 7000 {
		t.Fatalf("%d bytes, %v", size, err)
	}
	x.state.set("acme/"+digest, "bank/"+digest)
	changed := x.run(t, "n1")
	testbed.Eventually(t, "the file is there", func() bool { return x.has("n1", "acme/"+digest) })
	testbed.Eventually(t, "the other owner's is missed", func() bool { return slices.Equal(x.of["n1"].Missing(), []string{"of bank/" + digest}) })
	x.state.mu.Lock()
	x.state.gone = "acme"
	x.state.mu.Unlock()
	for range 2 {
		if err := x.of["n1"].DeleteOwner("acme"); err != nil {
			t.Fatal(err)
		}
	}
	changed()
	if _, _, err := x.of["n1"].Put("acme", 7000, strings.NewReader(content)); err == nil {
		t.Error("the deleted owner has a file again")
	}
	if err := x.of["n1"].fetch(t.Context(), "acme/"+digest, 7000); err == nil || x.has("n1", "acme/"+digest) {
		t.Errorf("the deleted owner's file is back: %v", err)
	}
}

func TestPutFails(t *testing.T) {
	x := newExchange(t)
	cut := io.MultiReader(strings.NewReader("half"), iotest.ErrReader(io.ErrUnexpectedEOF))
	if _, _, err := x.of["n1"].Put("", 100, cut); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("cut off: %v", err)
	}
	if _, _, err := x.of["n1"].Put("", 3, strings.NewReader("long")); !errors.Is(err, ErrTooLarge) {
		t.Errorf("too long: %v", err)
	}
	x.holds(t, "n1", nil)
}

func TestFetchNeedsRoom(t *testing.T) {
	x := newExchange(t)
	digest, _ := x.binary(t, "n2", "good ")
	x.full = errors.New("the disk is full")
	if err := x.of["n1"].fetch(t.Context(), digest, 4<<20); !errors.Is(err, x.full) {
		t.Errorf("%v", err)
	}
	x.holds(t, "n1", nil)
}
