package auditlog

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"path/filepath"
	"slices"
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

const (
	clusterName = "test.example"
	acmeLog     = "tenant/acme"
)

// fakeCluster applies commands to the real state machine, without Raft. Its clock advances by 1 ms per command.
type fakeCluster struct {
	t           *testing.T
	state       *state.State
	signer      note.Signer
	verifierKey string

	mu  sync.Mutex
	now time.Time
}

func newFakeCluster(t *testing.T) *fakeCluster {
	t.Helper()
	signer, verifierKey := generateKey(t)
	return &fakeCluster{t: t, state: state.New(), signer: signer, verifierKey: verifierKey, now: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}
}

func (c *fakeCluster) View() *state.View { return c.state.View() }

func (c *fakeCluster) ProposeID(_ context.Context, id string, cmd command.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	raw, err := state.Encode(cmd, id, c.now)
	if err != nil {
		return nil, err
	}
	envelope, err := state.Decode(raw)
	if err != nil {
		return nil, err
	}
	c.now = c.now.Add(time.Millisecond)
	return c.state.Apply(c.state.Index()+1, envelope)
}

func (c *fakeCluster) appendEvents(log string, events ...audit.Event) {
	c.t.Helper()
	for batch := range slices.Chunk(events, command.MaxAuditEntries) {
		cmd := &command.AppendAudit{}
		for _, event := range batch {
			cmd.Entries = append(cmd.Entries, command.AuditEntry{Log: log, Event: event})
		}
		_, err := c.ProposeID(c.t.Context(), randomID(), cmd)
		requireNoError(c.t, err)
	}
}

// appendIdenticalEvents appends n identical events to an audit log.
func (c *fakeCluster) appendIdenticalEvents(log string, n int) {
	c.t.Helper()
	c.appendEvents(log, slices.Repeat([]audit.Event{newEvent("create-key")}, n)...)
}

func (c *fakeCluster) newCheckpointer(isLeader func() bool) *Checkpointer {
	c.t.Helper()
	cfg := CheckpointerConfig{Cluster: clusterName, Signer: c.signer, Proposer: c, View: c.View, IsLeader: isLeader}
	checkpointer, err := NewCheckpointer(cfg)
	requireNoError(c.t, err)
	return checkpointer
}

// signAllLogs commits a checkpoint of every audit log.
func (c *fakeCluster) signAllLogs() {
	c.t.Helper()
	requireNoError(c.t, c.newCheckpointer(alwaysTrue).commitCheckpoints(c.t.Context(), c.View().AuditLogs()))
}

// recordCountInRaftState returns the number of records in the replicated state.
func (c *fakeCluster) recordCountInRaftState() int {
	n, _ := c.View().AuditRetained()
	return n
}

func newEvent(action string) audit.Event {
	return audit.Event{
		Op:      "op-1",
		Phase:   audit.Single,
		Action:  action,
		Actor:   audit.Actor{Subject: "ada", Method: "oidc", Address: "192.0.2.7"},
		Object:  "Tenant acme",
		Result:  audit.Done,
		Node:    "n1",
		Request: "req_1",
	}
}

// testNode is a Store with its own directory. It considers itself the leader, but archives only when
// a test calls archive.
type testNode struct {
	*Store
	t                      *testing.T
	dir                    string
	blobs                  *blob.Store
	archiveFilesReplicated bool // result of StoreConfig.IsReplicated
}

// newNode returns a node of c with an empty directory. If peer is not nil, the node can fetch its files.
func newNode(c *fakeCluster, peer *testNode) *testNode {
	c.t.Helper()
	n := &testNode{t: c.t, dir: c.t.TempDir(), archiveFilesReplicated: true}
	blobConfig := blob.Config{
		Dir:           n.dir,
		Mode:          0o400,
		ScrubInterval: time.Hour,
		KeepDamaged:   true,
		IsCurrent:     alwaysTrue,
		CheckSpace:    func(int64) error { return nil },
		Members:       func() []string { return []string{"n2"} },
		Referenced:    n.referencedBlobs,
	}
	if peer != nil {
		blobConfig.Transport = peerDirectoryTransport(peer.dir)
	}
	n.blobs = blob.Open(blobConfig)

	store, err := OpenStore(StoreConfig{
		Node:         "n1",
		Cluster:      clusterName,
		Files:        n.blobs,
		Dir:          n.dir,
		Proposer:     c,
		View:         c.View,
		IsLeader:     alwaysTrue,
		IsCurrent:    alwaysTrue,
		IsReplicated: func(context.Context, []command.AuditFile) bool { return n.archiveFilesReplicated },
		Signer:       c.signer,
		Key:          c.verifierKey,
	})
	requireNoError(c.t, err)
	n.Store = store
	return n
}

func (n *testNode) referencedBlobs() map[string]blob.Item {
	items := map[string]blob.Item{}
	for _, file := range n.ArchivedFiles() {
		items[file.SHA256] = blob.Item{Size: file.Size, Object: file.SHA256}
	}
	return items
}

// archiveDueRecords writes the audit records that are due to an archive file, without waiting for the minimum interval
// between two files. It tries twice to show that a repetition has no further effect.
func (n *testNode) archiveDueRecords() {
	n.t.Helper()
	for range 2 {
		n.lastArchivedAt = time.Time{}
		requireNoError(n.t, n.archiveIfDue(n.t.Context()))
	}
}

// oldestArchiveFilePath returns the local path of the oldest archive file.
func (n *testNode) oldestArchiveFilePath() string {
	return filepath.Join(n.dir, n.ArchivedFiles()[0].SHA256)
}

// editOldestArchiveFile replaces the content of the oldest archive file, which is read-only.
func (n *testNode) editOldestArchiveFile(edit func([]byte) []byte) {
	n.t.Helper()
	path := n.oldestArchiveFilePath()
	content, err := os.ReadFile(path)
	requireNoError(n.t, err)
	requireNoError(n.t, os.Remove(path))
	requireNoError(n.t, os.WriteFile(path, edit(content), 0o400))
}

func (n *testNode) verifyLog(log string) LogReport {
	n.t.Helper()
	var reports []LogReport
	requireNoError(n.t, n.Verify(n.t.Context(), log, func(report LogReport) error {
		reports = append(reports, report)
		return nil
	}))
	if len(reports) != 1 {
		n.t.Fatalf("reports for %s = %+v, want one", log, reports)
	}
	return reports[0]
}

// requireIntact ends the test unless an audit log passes verification and has the given number of records.
func (n *testNode) requireIntact(log string, records uint64) LogReport {
	n.t.Helper()
	report := n.verifyLog(log)
	if !report.OK || report.Records != records || len(report.Findings) > 0 || report.Root == "" {
		n.t.Fatalf("report = %+v, want %d intact records", report, records)
	}
	return report
}

// search returns the audit records that q selects.
func (n *testNode) search(q Query) []audit.Record {
	n.t.Helper()
	var records []audit.Record
	requireNoError(n.t, n.Search(n.t.Context(), q, func(line []byte) error {
		record, err := audit.ReadRecord(line)
		records = append(records, record)
		return err
	}))
	return records
}

// peerDirectoryTransport is a blob.Transport that fetches files from another node's directory.
type peerDirectoryTransport string

func (peerDirectoryTransport) HandleFiles(string, string) {}

func (dir peerDirectoryTransport) Fetch(_ context.Context, _, digest string, _ int64, w io.Writer, _ ...string) error {
	content, err := os.ReadFile(filepath.Join(string(dir), digest))
	if err != nil {
		return err
	}
	if sum := sha256.Sum256(content); hex.EncodeToString(sum[:]) != digest {
		return transport.ErrChecksumMismatch
	}
	_, err = w.Write(content)
	return err
}

// fakeRecorder is an EventRecorder that collects events in memory, or fails with err if that is set.
type fakeRecorder struct {
	mu     sync.Mutex
	events []audit.Event
	err    error
}

func (r *fakeRecorder) Record(_ context.Context, _ string, event audit.Event) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err == nil {
		r.events = append(r.events, event)
	}
	return r.err
}

func (r *fakeRecorder) recorded() []audit.Event {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.events)
}

func (r *fakeRecorder) actions() []string {
	var actions []string
	for _, event := range r.recorded() {
		actions = append(actions, event.Action)
	}
	return actions
}

// runInBackground calls run in a goroutine. The returned function cancels its context and waits for it.
func runInBackground(t *testing.T, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { run(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}

func generateKey(t testing.TB) (signer note.Signer, verifierKey string) {
	t.Helper()
	signerKey, verifierKey, err := note.GenerateKey(rand.Reader, clusterName+"/audit")
	requireNoError(t, err)
	signer, err = note.NewSigner(signerKey)
	requireNoError(t, err)
	return signer, verifierKey
}

func newVerifier(t testing.TB, key string) note.Verifier {
	t.Helper()
	verifier, err := note.NewVerifier(key)
	requireNoError(t, err)
	return verifier
}

func alwaysTrue() bool { return true }

func requireNoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
