package auditlog

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
)

const acme = "tenant/acme"

// closed is a trail whose first 1500 records are in a file, with more in the state.
func closed(t *testing.T) (*fakeCluster, *place, *Store) {
	t.Helper()
	c := newCluster()
	p := newPlace(t, c)
	s := p.open(t)
	for range 3 {
		c.put(t, acme, 400)
		c.put(t, audit.Platform, 100)
	}
	p.anchor(t)
	steps(t, s, 2)
	s.checked.Store(true)
	steps(t, s, 1)
	c.put(t, acme, 10)
	if n := len(c.View().AuditArchives()); n != 1 {
		t.Fatalf("%d times were files named", n)
	}
	return c, p, s
}

// TestStoreFollowsTheState: records move into files that only their owner reads, and leave the state
// when enough nodes have the file of the next ones.
func TestStoreFollowsTheState(t *testing.T) {
	c, p, s := closed(t)
	mustHold(t, s, acme, 1210)
	if r := mustHold(t, s, audit.Platform, 300); r.Signed != 300 || r.Checkpoints < 2 {
		t.Errorf("the checkpoint is not in the file: %+v", r)
	}
	c.put(t, acme, 2000)
	p.held = false
	steps(t, s, 3)
	if n, _ := c.View().AuditRetained(); n != 3510 {
		t.Fatalf("the state has %d records while a node lacks the file", n)
	}
	p.held = true
	steps(t, s, 3)
	if n, _ := c.View().AuditRetained(); n != 2010 || len(p.files(s)) != 2 {
		t.Fatalf("the state has %d records, and there are %d files", n, len(p.files(s)))
	}
	mustHold(t, s, acme, 3210)
	mustHold(t, p.open(t), acme, 3210)
	filepath.WalkDir(p.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if info, err := d.Info(); path != p.dir && (err != nil || info.Mode().Perm()&0o077 != 0) {
			t.Errorf("%s: %v %v", path, info.Mode(), err)
		}
		return nil
	})
}

// TestTheNextLeaderWritesTheFileAgain: the one that wrote it is gone, and nobody has it.
func TestTheNextLeaderWritesTheFileAgain(t *testing.T) {
	c, p, s := closed(t)
	next := p.beside(t)
	next.leads = true
	n := next.open(t)
	c.put(t, acme, 1100)
	steps(t, n, 1)
	if err := os.Remove(p.files(s)[0]); err == nil {
		t.Fatal("the old leader has the new file")
	}
	mustHold(t, n, acme, 2310)
	if all := c.View().AuditArchives(); len(all) != 1 || all[0].Last != 2610 {
		t.Errorf("closed: %+v", all)
	}
}

func TestDamageIsFoundAndNamed(t *testing.T) {
	line := func(l [][]byte, seq string) int {
		return slices.IndexFunc(l, func(l []byte) bool { return bytes.HasPrefix(l, []byte(`{"log":"tenant/acme","seq":`+seq+`,`)) })
	}
	for name, x := range map[string]struct {
		first uint64
		edit  func(l [][]byte) [][]byte
	}{
		"flipped byte": {7, func(l [][]byte) [][]byte {
			i := line(l, "7")
			l[i] = bytes.Replace(l[i], []byte("ada"), []byte("eve"), 1)
			return l
		}},
		"no record":     {7, func(l [][]byte) [][]byte { l[line(l, "7")][0] = 'x'; return l }},
		"deleted":       {7, func(l [][]byte) [][]byte { i := line(l, "7"); return slices.Delete(l, i, i+1) }},
		"swapped":       {7, func(l [][]byte) [][]byte { i := line(l, "7"); l[i], l[i+1] = l[i+1], l[i]; return l }},
		"cut off":       {7, func(l [][]byte) [][]byte { return l[:line(l, "7")] }},
		"nothing left":  {1, func([][]byte) [][]byte { return nil }},
		"its last line": {1200, func(l [][]byte) [][]byte { i := line(l, "1200"); return slices.Delete(l, i, i+1) }},
	} {
		t.Run(name, func(t *testing.T) {
			c, p, s := closed(t)
			edit(t, p.files(s)[0], func(raw []byte) []byte { return bytes.Join(x.edit(bytes.SplitAfter(raw, []byte("\n"))), nil) })
			r := verify(t, s, acme)
			if r.OK || r.Findings[0].From != x.first || r.Root != "" {
				t.Errorf("want record %d, got %+v", x.first, r)
			}
			told := new(told)
			told.err = errors.New("no quorum")
			if s.check(t.Context(), told) == nil {
				t.Error("an event was lost")
			}
			told.err = nil
			for range 2 {
				if err := s.check(t.Context(), told); err != nil {
					t.Fatal(err)
				}
			}
			of := slices.IndexFunc(told.events, func(e audit.Event) bool { return e.Object == "log "+acme })
			if of < 0 || s.Damaged() == 0 || strings.Count(told.actions(), ActionDamaged) != s.Damaged() {
				t.Errorf("%d damaged, told: %+v", s.Damaged(), told.events)
			}
			c.put(t, acme, 1) // nobody is stopped by it
			if err := s.Ready(); err != nil {
				t.Error(err)
			}
			if found, _ := filepath.Glob(filepath.Join(p.dir, "*.damaged")); len(found) != 1 {
				t.Errorf("what was changed was not kept: %v", found)
			}
		})
	}
}

// TestDamageIsRepairedFromANode: a node fetches what it lacks, and damaged files again. Both are told.
func TestDamageIsRepairedFromANode(t *testing.T) {
	c, p, _ := closed(t)
	q := p.beside(t)
	s := q.open(t)
	changed := make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); q.stock.Run(ctx, changed) }()
	defer func() { cancel(); <-done }()
	fetched := func() {
		t.Helper()
		for end := time.Now().Add(20 * time.Second); !s.has(&c.View().AuditArchives()[0]) || s.bad(); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal("the file does not come")
			}
		}
	}
	fetched()
	mustHold(t, s, acme, 1210)
	edit(t, q.files(s)[0], func(raw []byte) []byte { return bytes.Replace(raw, []byte("ada"), []byte("eve"), 1) })
	told := new(told)
	if err := s.check(t.Context(), told); err != nil {
		t.Fatal(err)
	}
	fetched()
	if err := s.check(t.Context(), told); err != nil {
		t.Fatal(err)
	}
	if told.actions() != ActionDamaged+" "+ActionRepaired {
		t.Errorf("told: %s", told.actions())
	}
	mustHold(t, s, acme, 1210)
}

// bad reports whether a damaged file is all that there is.
func (s *Store) bad() bool {
	for _, f := range s.ArchivedFiles() {
		if _, err := os.Stat(filepath.Join(s.cfg.Dir, f.SHA256)); err != nil {
			return true
		}
	}
	return false
}

func TestAStoreThatCannotWriteRefuses(t *testing.T) {
	c, p, s := closed(t)
	r := NewRecorder(RecorderConfig{Node: "n1", Proposer: c, Store: s})
	defer r.Close()
	if err := os.Rename(p.dir, p.dir+".away"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(p.dir, nil, 0o600); err != nil { // a file where the folder should be
		t.Fatal(err)
	}
	wantUnavailable(t, r.Record(t.Context(), audit.Platform, event("apply")))
	if err := errors.Join(os.Remove(p.dir), os.Rename(p.dir+".away", p.dir)); err != nil {
		t.Fatal(err)
	}
	if err := r.Record(t.Context(), audit.Platform, event("apply")); err != nil {
		t.Fatal(err)
	}
	mustHold(t, s, audit.Platform, 301)
}

func TestAStoreThatIsBehindRefuses(t *testing.T) {
	c := newCluster()
	s := newPlace(t, c).open(t)
	c.put(t, audit.Platform, mostKept)
	if err := s.Ready(); err != nil {
		t.Fatal(err)
	}
	c.put(t, audit.Platform, 1)
	if err := s.Ready(); err == nil {
		t.Fatal("the state may grow without end")
	}
	s.checked.Store(true)
	steps(t, s, 2)
	if err := s.Ready(); err != nil {
		t.Fatal(err)
	}
	c.put(t, audit.Platform, 1)
	steps(t, s, 2)
	if n, _ := c.View().AuditRetained(); n != 1 {
		t.Fatalf("the state has %d records after the second archive, want 1", n)
	}
	c.put(t, audit.Platform, mostKept)
	if err := s.Ready(); err == nil {
		t.Fatal("the state may grow without end")
	}
}
