package auditlog

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/blob"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"golang.org/x/mod/sumdb/note"
)

// fakeCluster is the real state machine without Raft.
type fakeCluster struct {
	mu    sync.Mutex
	state *state.State
	index uint64
	now   time.Time
}

func newCluster() *fakeCluster {
	return &fakeCluster{state: state.New(), now: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}
}

func (c *fakeCluster) View() *state.View {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.View()
}

func (c *fakeCluster) ProposeID(_ context.Context, id string, cmd command.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	raw, err := state.Encode(cmd, id, c.now)
	if err != nil {
		return nil, err
	}
	env, err := state.Decode(raw)
	if err != nil {
		return nil, err
	}
	c.index++
	c.now = c.now.Add(time.Millisecond)
	result, err := c.state.Apply(c.index, env)
	return result, err
}

// proposed counts the commands so far.
func (c *fakeCluster) proposed() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.index
}

func (c *fakeCluster) must(t testing.TB, cmd command.Command) {
	t.Helper()
	if _, err := c.ProposeID(t.Context(), rand.Text(), cmd); err != nil {
		t.Fatal(err)
	}
}

// put writes n events to a log, 256 a command.
func (c *fakeCluster) put(t testing.TB, log string, n int) {
	t.Helper()
	for n > 0 {
		k := min(n, command.MaxAuditEntries)
		cmd := &command.AppendAudit{}
		for range k {
			cmd.Entries = append(cmd.Entries, command.AuditEntry{Log: log, Event: event("create-key")})
		}
		c.must(t, cmd)
		n -= k
	}
}

func event(action string) audit.Event {
	return audit.Event{
		Op: "op-1", Phase: audit.Single, Action: action, Actor: audit.Actor{Subject: "ada", Method: "oidc", Address: "192.0.2.7"},
		Object: "Tenant acme", Result: audit.Done, Node: "n1", Request: "req_1",
	}
}

// signing is a signer with its verifier key.
func signing(t testing.TB) (note.Signer, string) {
	t.Helper()
	private, public, err := note.GenerateKey(rand.Reader, "test.example/audit")
	if err != nil {
		t.Fatal(err)
	}
	s, err := note.NewSigner(private)
	if err != nil {
		t.Fatal(err)
	}
	return s, public
}

// place is a node's store in a folder, over a cluster.
type place struct {
	cluster *fakeCluster
	dir     string
	signer  note.Signer
	key     string
	peer    *place // from which files are fetched
	stock   *blob.Store
	leads   bool
	held    bool
}

func newPlace(t testing.TB, c *fakeCluster) *place {
	t.Helper()
	s, key := signing(t)
	return &place{cluster: c, dir: t.TempDir(), signer: s, key: key, leads: true, held: true}
}

// beside is another node of the same cluster, which fetches files from the first.
func (p *place) beside(t testing.TB) *place {
	t.Helper()
	other := *p
	other.dir, other.peer, other.leads = t.TempDir(), p, false
	return &other
}

func (p *place) HandleFiles(string, string) {}

// Fetch implements blob.Transport.
func (p *place) Fetch(_ context.Context, _, digest string, _ int64, w io.Writer, _ ...string) error {
	raw, err := os.ReadFile(filepath.Join(p.peer.dir, digest))
	if err != nil {
		return err
	}
	if sum := sha256.Sum256(raw); hex.EncodeToString(sum[:]) != digest {
		return transport.ErrChecksumMismatch
	}
	_, err = w.Write(raw)
	return err
}

func (p *place) open(t testing.TB) *Store {
	t.Helper()
	var s *Store
	yes := func() bool { return true }
	cfg := blob.Config{
		Dir: p.dir, Mode: 0o400, ScrubInterval: time.Hour, KeepDamaged: true, IsCurrent: yes, CheckSpace: func(int64) error { return nil },
		Members: func() []string { return []string{"n2"} },
		Referenced: func() map[string]blob.Item {
			out := map[string]blob.Item{}
			for _, f := range s.ArchivedFiles() {
				out[f.SHA256] = blob.Item{Size: f.Size, Object: f.SHA256}
			}
			return out
		},
	}
	if p.peer != nil {
		cfg.Transport = p
	}
	p.stock = blob.Open(cfg)
	s, err := OpenStore(StoreConfig{
		Dir: p.dir, Files: p.stock, View: p.cluster.View, Proposer: p.cluster, Node: "n1", Cluster: "test.example", Signer: p.signer, Key: p.key,
		IsCurrent: yes, IsLeader: func() bool { return p.leads }, IsReplicated: func(context.Context, []command.AuditFile) bool { return p.held },
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// steps has the store look n times for records to close, as after some time each.
func steps(t testing.TB, s *Store, n int) {
	t.Helper()
	for range n {
		s.named = time.Time{}
		if err := s.close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// files are the paths of the closed files.
func (p *place) files(s *Store) (out []string) {
	for _, f := range s.ArchivedFiles() {
		out = append(out, filepath.Join(p.dir, f.SHA256))
	}
	return out
}

// anchor has every log signed.
func (p *place) anchor(t testing.TB) {
	t.Helper()
	a, err := NewCheckpointer(CheckpointerConfig{Cluster: "test.example", Signer: p.signer, Proposer: p.cluster, View: p.cluster.View})
	if err != nil {
		t.Fatal(err)
	}
	if err := a.anchor(t.Context(), p.cluster.View().AuditLogs()); err != nil {
		t.Fatal(err)
	}
}

func verify(t testing.TB, s *Store, log string) LogReport {
	t.Helper()
	var out []LogReport
	if err := s.Verify(t.Context(), log, func(r LogReport) error { out = append(out, r); return nil }); err != nil {
		t.Fatal(err)
	}
	if len(out) != 1 {
		t.Fatalf("%d reports of %s: %+v", len(out), log, out)
	}
	return out[0]
}

// mustHold fails the test unless all of the log holds.
func mustHold(t testing.TB, s *Store, log string, records uint64) LogReport {
	t.Helper()
	r := verify(t, s, log)
	if !r.OK || r.Records != records || len(r.Findings) > 0 || r.Root == "" {
		t.Fatalf("want %d records that hold, got %+v", records, r)
	}
	return r
}

// told collects events.
type told struct {
	mu     sync.Mutex
	events []audit.Event
	err    error
}

func (d *told) Record(_ context.Context, _ string, e audit.Event) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err != nil {
		return d.err
	}
	d.events = append(d.events, e)
	return nil
}

func (d *told) all() []audit.Event {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.events)
}

func (d *told) count() int { return len(d.all()) }

func (d *told) actions() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var out []string
	for _, e := range d.events {
		out = append(out, e.Action)
	}
	return strings.Join(out, " ")
}

func edit(t testing.TB, path string, change func([]byte) []byte) {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(path); err != nil { // it cannot be written
		t.Fatal(err)
	}
	if err := os.WriteFile(path, change(raw), 0o400); err != nil {
		t.Fatal(err)
	}
}

// otherVerifier is the verifier of a key that signed nothing here.
func otherVerifier(t testing.TB) note.Verifier {
	t.Helper()
	public, _, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	key, err := note.NewEd25519VerifierKey("test.example/audit", public)
	if err != nil {
		t.Fatal(err)
	}
	v, err := note.NewVerifier(key)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func verifier(t testing.TB, key string) note.Verifier {
	t.Helper()
	v, err := note.NewVerifier(key)
	if err != nil {
		t.Fatal(err)
	}
	return v
}
