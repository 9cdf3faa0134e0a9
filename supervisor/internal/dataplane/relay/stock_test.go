package relay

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

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// exchange is three nodes' folders of files.
type exchange struct {
	wires *realFabric
	dirs  map[string]string
	of    map[string]*Stock
	state wants
	full  error // what the disks say
}

// wants is what the state names.
type wants struct {
	mu   sync.Mutex
	now  map[string]Item
	gone string // an owner who may have no files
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
	x := &exchange{wires: newRealFabric(t), dirs: map[string]string{}, of: map[string]*Stock{}}
	members := []string{"n1", "n2", "n3"}
	for _, id := range members {
		x.dirs[id] = t.TempDir()
		x.of[id] = OpenStock(StockConfig{
			Class: "plugins", Node: id, Dir: x.dirs[id], Mode: 0o500, ScrubInterval: time.Hour, Referenced: x.state.get, OwnerAllowed: x.state.owned,
			Transport: x.wires.place(id).Transport, Members: func() []string { return members }, CheckSpace: func(int64) error { return x.full },
		})
		x.of[id].Register()
	}
	return x
}

// binary makes a file of some MiB and puts it on a node.
func (x *exchange) binary(t *testing.T, node, text string) (digest string, content []byte) {
	t.Helper()
	content = bytes.Repeat([]byte(text), 3<<20/len(text))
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

// holds checks what is in a node's folder.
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

// TestFetch passes over peers that lack the binary, lie about it, or are gone.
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
		"dead":  func(x *exchange, _ string, _ []byte) { x.wires.cut("n2") },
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
		t.Error("fetched what is corrupt everywhere")
	}
	x.holds(t, "n1", nil)
	for _, evil := range []string{"", "../../etc/passwd", strings.Repeat("0", 63), strings.Repeat("A", 64), digest + "/x"} {
		if err := x.of["n1"].fetch(t.Context(), evil, 4<<20); err == nil || !strings.Contains(err.Error(), "not a SHA-256") {
			t.Errorf("%q: %v", evil, err)
		}
	}
	alone := OpenStock(StockConfig{Node: "n1", Dir: x.dirs["n1"], Members: func() []string { return []string{"n1"} }})
	if err := alone.fetch(t.Context(), digest, 4<<20); err == nil {
		t.Error("a node that is alone has fetched something")
	}
}

// run starts a node's Run, which ends with the test. The returned function tells it of a change.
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

// TestOpenIsSilent: whole files are no reason for a warning.
func TestOpenIsSilent(t *testing.T) {
	x := newExchange(t)
	x.binary(t, "n2", "one ")
	cfg, logged := x.of["n2"].cfg, new(bytes.Buffer)
	cfg.Log = zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()), zapcore.AddSync(logged), zap.WarnLevel))
	if OpenStock(cfg); logged.Len() > 0 {
		t.Error(logged)
	}
}

// TestRunFollowsTheState: files come with their objects and go with them.
func TestRunFollowsTheState(t *testing.T) {
	x := newExchange(t)
	one, first := x.binary(t, "n2", "one ")
	two, second := x.binary(t, "n3", "two ")
	if err := os.WriteFile(filepath.Join(x.dirs["n1"], ".new-fetch.1"), []byte("cut off"), 0o600); err != nil {
		t.Fatal(err)
	}
	x.of["n1"] = OpenStock(x.of["n1"].cfg)
	x.state.set(one)
	if got := x.of["n1"].Missing(); !slices.Equal(got, []string{"of " + one}) {
		t.Errorf("before the first look it lacks %q", got)
	}
	changed := x.run(t, "n1")
	eventually(t, "the first file is there", func() bool { return x.has("n1", one) && len(x.of["n1"].Missing()) == 0 })
	x.holds(t, "n1", map[string][]byte{one: first})
	x.state.set(two)
	changed()
	eventually(t, "the second file is there", func() bool { return x.has("n1", two) })
	eventually(t, "the first file is gone", func() bool { return !x.has("n1", one) })
	x.holds(t, "n1", map[string][]byte{two: second})
}

// TestRunMends: a file that was not verified for long is read, and fetched again if it is
// damaged.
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
	eventually(t, "the file is whole again", func() bool {
		got, err := os.ReadFile(filepath.Join(x.dirs["n1"], digest))
		return err == nil && bytes.Equal(got, content)
	})
	x.holds(t, "n1", map[string][]byte{digest: content})
}

// TestRunDeletesTheForgotten: a file that nothing names goes after a day, but not while the node
// may have an old state.
func TestRunDeletesTheForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		var current atomic.Bool
		s := OpenStock(StockConfig{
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
		now := time.Now() // in the test's own time
		if err := os.Chtimes(file, now, now); err != nil {
			t.Fatal(err)
		}
		go s.Run(ctx, nil)
		for _, c := range []struct {
			after   time.Duration
			current bool
			there   bool
		}{{unnamedFor - time.Minute, true, true}, {2 * time.Hour, false, true}, {lookEvery, true, false}} {
			current.Store(c.current)
			time.Sleep(c.after)
			synctest.Wait()
			if _, err := os.Stat(file); (err == nil) != c.there {
				t.Errorf("after %v: %v, want it there: %v", time.Since(now), err, c.there)
			}
		}
	})
}

// TestOwners: each owner has files of its own, and one that is forgotten gets none again.
func TestOwners(t *testing.T) {
	x := newExchange(t)
	content := strings.Repeat("secret ", 1000)
	digest, size, err := x.of["n2"].Put("acme", 7000, strings.NewReader(content))
	if err != nil || size != 7000 {
		t.Fatalf("%d bytes, %v", size, err)
	}
	x.state.set("acme/"+digest, "bank/"+digest)
	changed := x.run(t, "n1")
	eventually(t, "the file is there", func() bool { return x.has("n1", "acme/"+digest) })
	eventually(t, "the other owner's is missed", func() bool { return slices.Equal(x.of["n1"].Missing(), []string{"of bank/" + digest}) })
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
		t.Error("the forgotten owner has a file again")
	}
	if err := x.of["n1"].fetch(t.Context(), "acme/"+digest, 7000); err == nil || x.has("n1", "acme/"+digest) {
		t.Errorf("the forgotten owner's file is back: %v", err)
	}
}

// TestPutFails: what is cut off or too long leaves nothing.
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
