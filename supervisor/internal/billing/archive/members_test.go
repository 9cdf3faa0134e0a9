package archive_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/blob"
	"github.com/bulkhead-ai/bulkhead/cluster/clustertest"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

// archiverNode is a cluster node that archives usage by its own, skewed clock. While faults are enabled, it
// may crash or lose leadership before or after each Raft proposal.
type archiverNode struct {
	*cluster.Node
	clockSkew      time.Duration // how far its clock is ahead
	files          *blob.Store
	archive        *archive.Archive
	faultsDisabled *bool // shared by all nodes; true stops the injected crashes and leader changes
}

func (m *archiverNode) Propose(ctx context.Context, cmd command.Command) (any, error) {
	fault := rand.IntN(5)
	if *m.faultsDisabled || fault == 0 {
		return m.Node.Propose(ctx, cmd)
	}
	if fault == 1 {
		return nil, errors.New("ended before the command")
	}
	if fault == 2 {
		_ = m.TransferLeadership(ctx) // The archiving code still believes that this node is the Raft leader.
		return m.Node.Propose(ctx, cmd)
	}
	_, err := m.Node.Propose(ctx, cmd)
	if fault == 3 {
		_ = m.TransferLeadership(ctx)
	}
	return nil, errors.Join(errors.New("ended after the command"), err)
}

func (m *archiverNode) hasFile(c *command.ArchiveUsage) bool {
	f, err := m.files.Open(string(c.Tenant) + "/" + c.File)
	return err == nil && f.Close() == nil
}

// fetchFilesFrom copies the registered archive files from another node.
func (m *archiverNode) fetchFilesFrom(t *testing.T, from *archiverNode) {
	for _, c := range m.State().View().UsageArchives("") {
		f, err := from.files.Open(string(c.Tenant) + "/" + c.File)
		if err != nil || m.hasFile(&c) {
			continue
		}
		if name, _, err := m.files.Put(string(c.Tenant), c.Size, f); err != nil || name != c.File {
			t.Errorf("fetch %s: got %s, %v", c.File, name, err)
		}
		f.Close()
	}
}

// newArchiverNodes returns an archiverNode for each running node of c, with clocks that are 150 minutes apart.
func newArchiverNodes(t *testing.T, c *clustertest.Cluster, dir string, faultsOff *bool) map[string]*archiverNode {
	box, err := seal.New("test", []byte("0123456789abcdef0123456789abcdef"))
	if err != nil {
		t.Fatal(err)
	}
	signer, err := box.AuditSigner("test")
	if err != nil {
		t.Fatal(err)
	}

	members := map[string]*archiverNode{}
	isOnMajority := func(file *command.ArchiveUsage) bool {
		n := 0
		for _, m := range members {
			if m.hasFile(file) {
				n++
			}
		}
		return n > len(members)/2
	}
	for i, id := range c.Running() {
		files := filepath.Join(dir, id+"-files")
		if err := os.Mkdir(files, 0o700); err != nil {
			t.Fatal(err)
		}
		m := &archiverNode{Node: c.Node(id), clockSkew: time.Duration(i-1) * 150 * time.Minute, faultsDisabled: faultsOff}
		m.files = blob.Open(blob.Config{Dir: files, Mode: 0o500, CheckSpace: func(int64) error { return nil }})
		m.archive = archive.New(archive.Config{
			Cluster: m, Files: m.files, Keys: box, ClusterName: "test", Signer: signer, IsLeader: func() bool { return true },
			ReplicationCheck: func(context.Context) func(*command.ArchiveUsage) bool { return isOnMajority },
		})
		members[id] = m
	}
	return members
}

// Three nodes with skewed clocks archive and bill several months while leadership keeps changing. In the end they
// must have the same state, files and statements, with every receipt counted once.
func TestAllNodesHaveSameBillingStatementsDespiteLeaderChanges(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates three nodes over three months")
	}
	t.Parallel()
	// Parquet's compressors have process-wide channels, which must not cross a synctest bubble. The test
	// therefore runs in a process of its own.
	if os.Getenv("ARCHIVE_TEST_CHILD") == "" {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^"+t.Name()+"$")
		child.Env = append(os.Environ(), "ARCHIVE_TEST_CHILD=1")
		if out, err := child.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(dir)
		if err := c.RunScenario(t.Context(), "form a b c", t.Logf); err != nil {
			t.Fatal(err)
		}
		var faultsOff bool
		members := newArchiverNodes(t, c, dir, &faultsOff)
		workers := []*fakeWorker{newFakeWorker(t, members["a"].Node, "team1"), newFakeWorker(t, members["a"].Node, "team2")}
		var requests int64
		first := time.Date(1999, 10, 1, 0, 0, 0, 0, time.UTC) // The synctest clock starts in the year 2000.
		for at := first; at.Before(first.AddDate(0, 3, 5)); at = at.Add(8 * time.Hour) {
			m := members[c.Leader()]
			if m == nil {
				time.Sleep(time.Second)
				continue
			}
			faultsOff = at.After(first.AddDate(0, 3, 0))
			if at.Before(first.AddDate(0, 2, 0)) {
				n := 1 + rand.IntN(3)
				workers[rand.IntN(2)].commitReceipts(t, m.Node, at.AddDate(0, 0, -rand.IntN(3)), n)
				requests += int64(n)
			}
			if err := m.archive.ClosePeriods(t.Context(), at.Add(m.clockSkew)); err != nil && faultsOff {
				t.Error(err)
			}
			for _, m := range members {
				for _, other := range members {
					if faultsOff || rand.IntN(4) == 0 {
						m.fetchFilesFrom(t, other)
					}
				}
			}
		}
		time.Sleep(10 * time.Second) // In virtual time, let every node apply the whole log.
		checkNodesHaveSameStatements(t, members, requests)
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}

// checkNodesHaveSameStatements checks that all members have identical states and statements, and report the given
// number of requests.
func checkNodesHaveSameStatements(t *testing.T, members map[string]*archiverNode, requests int64) {
	var want []byte
	for id, m := range members {
		var got bytes.Buffer
		if _, err := m.State().View().WriteTo(&got); err != nil {
			t.Fatal(err)
		}
		closed := m.State().View().UsageArchives("")
		for i := range closed {
			signed, err := m.archive.Statement(closed[i].Tenant, closed[i].Month)
			if err != nil || !closed[i].Final || !closed[i].Moved {
				t.Errorf("%s: %+v: %v", id, closed[i], err)
			}
			got.Write(signed)
		}
		if want == nil {
			want = got.Bytes()
		}
		if len(closed) < 4 || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("%s has %d files; equal to the first member: %t", id, len(closed), bytes.Equal(got.Bytes(), want))
		}

		l := ledger.NewLedger(m.Node)
		l.Archive = m.archive
		rows, err := l.Report(ledger.Query{Now: time.Now()})
		if err != nil || len(rows) != 1 || rows[0].Requests != requests {
			t.Errorf("%s reports %+v, %v; want %d requests", id, rows, err, requests)
		}
	}
}
