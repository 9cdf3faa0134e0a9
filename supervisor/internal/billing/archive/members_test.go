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

// member is a node that closes days by its own clock. Until it is calm it may end, or lose the leadership, before
// and after each of its commands.
type member struct {
	*cluster.Node
	clock   time.Duration // how much it is ahead
	files   *blob.Store
	archive *archive.Archive
	calm    *bool
}

func (m *member) Propose(ctx context.Context, cmd command.Command) (any, error) {
	fault := rand.IntN(5)
	if *m.calm || fault == 0 {
		return m.Node.Propose(ctx, cmd)
	}
	if fault == 1 {
		return nil, errors.New("ended before the command")
	}
	if fault == 2 {
		_ = m.TransferLeadership(ctx) // and does not know it
		return m.Node.Propose(ctx, cmd)
	}
	_, err := m.Node.Propose(ctx, cmd)
	if fault == 3 {
		_ = m.TransferLeadership(ctx)
	}
	return nil, errors.Join(errors.New("ended after the command"), err)
}

func (m *member) has(c *command.ArchiveUsage) bool {
	f, err := m.files.Open(string(c.Tenant) + "/" + c.File)
	return err == nil && f.Close() == nil
}

// fetch copies the files that the state names from another node.
func (m *member) fetch(t *testing.T, from *member) {
	for _, c := range m.State().View().UsageArchives("") {
		f, err := from.files.Open(string(c.Tenant) + "/" + c.File)
		if err != nil || m.has(&c) {
			continue
		}
		if name, _, err := m.files.Put(string(c.Tenant), c.Size, f); err != nil || name != c.File {
			t.Errorf("fetch %s: got %s, %v", c.File, name, err)
		}
		f.Close()
	}
}

// TestMembersCloseMonths: three nodes, whose clocks are up to five hours apart, close the days of months while the
// leadership changes at every step. In the end they have one state, the same files and the same statements, with each
// receipt once.
func TestMembersCloseMonths(t *testing.T) {
	if testing.Short() {
		t.Skip("a story of three nodes")
	}
	t.Parallel()
	if os.Getenv("MEMBERS") == "" { // the channels of Parquet's compressors, which all tests of a process share, may not leave a bubble
		alone := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^TestMembersCloseMonths$")
		alone.Env = append(os.Environ(), "MEMBERS=1")
		if out, err := alone.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	dir := t.TempDir()
	box, err := seal.New("test", []byte("0123456789abcdef0123456789abcdef"))
	if err != nil {
		t.Fatal(err)
	}
	signer, err := box.AuditSigner("test")
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(dir)
		if err := c.RunScenario(t.Context(), "form a b c", t.Logf); err != nil {
			t.Fatal(err)
		}
		var calm bool
		members := map[string]*member{}
		for i, id := range c.Running() {
			files := filepath.Join(dir, id+"-files")
			if err := os.Mkdir(files, 0o700); err != nil {
				t.Fatal(err)
			}
			m := &member{Node: c.Node(id), clock: time.Duration(i-1) * 150 * time.Minute, calm: &calm}
			m.files = blob.Open(blob.Config{Dir: files, Mode: 0o500, CheckSpace: func(int64) error { return nil }})
			m.archive = archive.New(archive.Config{
				Cluster: m, Files: m.files, Keys: box, ClusterName: "test", Signer: signer, IsLeader: func() bool { return true },
				ReplicationCheck: func(context.Context) func(*command.ArchiveUsage) bool {
					return func(c *command.ArchiveUsage) bool {
						n := 0
						for _, m := range members {
							if m.has(c) {
								n++
							}
						}
						return n > len(members)/2
					}
				},
			})
			members[id] = m
		}
		payers := []*payer{newPayer(t, members["a"].Node, "team1"), newPayer(t, members["a"].Node, "team2")}
		var booked int64
		first := time.Date(1999, 10, 1, 0, 0, 0, 0, time.UTC) // the bubble's clock begins with the year 2000
		for at := first; at.Before(first.AddDate(0, 3, 5)); at = at.Add(8 * time.Hour) {
			m := members[c.Leader()]
			if m == nil {
				time.Sleep(time.Second)
				continue
			}
			if calm = at.After(first.AddDate(0, 3, 0)); at.Before(first.AddDate(0, 2, 0)) {
				n := 1 + rand.IntN(3)
				payers[rand.IntN(2)].book(t, m.Node, at.AddDate(0, 0, -rand.IntN(3)), n)
				booked += int64(n)
			}
			if err := m.archive.ClosePeriods(t.Context(), at.Add(m.clock)); err != nil && calm {
				t.Error(err)
			}
			for _, m := range members {
				for _, other := range members {
					if calm || rand.IntN(4) == 0 {
						m.fetch(t, other)
					}
				}
			}
		}
		time.Sleep(10 * time.Second) // all have applied everything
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
			l := ledger.NewLedger(m.Node)
			l.Archive = m.archive
			if rows, err := l.Report(ledger.Query{Now: first}); err != nil || len(rows) != 1 || rows[0].Requests != booked || len(closed) < 4 || !bytes.Equal(got.Bytes(), want) {
				t.Errorf("%s has %d files and other bytes than the first: %t; %d of %d requests: %v", id, len(closed), !bytes.Equal(got.Bytes(), want), rows[0].Requests, booked, err)
			}
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}
