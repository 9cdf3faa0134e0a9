package auditlog

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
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
	c.put(t, audit.Platform, mostOwn)
	if err := s.Ready(); err != nil {
		t.Fatal(err)
	}
	c.put(t, audit.Platform, 1)
	if err := s.Ready(); err == nil {
		t.Fatal("the state may forget what no file has")
	}
	s.checked.Store(true)
	steps(t, s, 2)
	if err := s.Ready(); err != nil {
		t.Fatal(err)
	}
	c.put(t, audit.Platform, mostKept)
	if err := s.Ready(); err == nil {
		t.Fatal("the state may grow without end")
	}
}

// older writes a log as older builds did: in segments, with the checkpoints beside them.
func older(t *testing.T, p *place, log string) {
	t.Helper()
	dir := filepath.Join(p.dir, strings.Replace(log, "/", "-", 1))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	var all []byte
	p.cluster.View().AuditSince(0, func(l state.AuditLine) bool {
		if l.Log == log {
			all = append(append(all, l.Line...), '\n')
		}
		return true
	})
	half := bytes.LastIndexByte(all[:len(all)/2], '\n') + 1
	first, err := audit.ReadRecord(all[half : half+bytes.IndexByte(all[half:], '\n')])
	if err != nil {
		t.Fatal(err)
	}
	a, _ := p.cluster.View().Anchor(log)
	note, err := json.Marshal(map[string]any{"size": a.Size, "note": string(a.Note)})
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{
		"00000000000000000001.ndjson": all[:half], fmt.Sprintf("%020d.ndjson", first.Seq): all[half:],
		"checkpoints.ndjson": append(note, '\n'),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// TestRecordsOfOlderBuildsStay: what the state has forgotten comes from the segments of the build
// before; each node keeps files of its own until the state can name them.
func TestRecordsOfOlderBuildsStay(t *testing.T) {
	c := newCluster()
	p := newPlace(t, c)
	n := command.Node{ID: "n1", Addr: "n1.example:8082", Version: "v1", Level: 2, DiskID: "disk-1", Boot: "boot-1"}
	c.must(t, &command.InitCluster{ID: "c1", CACert: []byte("cert"), CAKey: []byte("sealed"), Node: n})
	c.put(t, acme, 1500)
	c.put(t, audit.Platform, 1500)
	p.anchor(t)
	older(t, p, acme)
	older(t, p, audit.Platform)
	c.put(t, acme, 2000)
	s := p.open(t)
	if s.Ready() == nil {
		t.Error("ready before the old records were read")
	}
	steps(t, s, 1)
	c.put(t, acme, 1) // and the state forgets one
	for range 5 {
		c.put(t, acme, 1000)
		steps(t, s, 1)
	}
	if n := len(c.View().AuditArchives()); n != 0 {
		t.Fatal("files were named that an older node does not know")
	}
	mustHold(t, s, audit.Platform, 1500)
	s = p.open(t) // and after a restart
	if r := mustHold(t, s, acme, 8501); r.Checkpoints < 2 {
		t.Errorf("the old checkpoints are gone: %+v", r)
	}
	c.must(t, &command.StartNode{ID: n.ID, Addr: n.Addr, Version: "v2", Level: 3, DiskID: n.DiskID, Boot: "boot-2", RaftIndex: 1})
	c.must(t, &command.SetLevel{Level: 3})
	if err := s.check(t.Context(), new(told)); err != nil {
		t.Fatal(err)
	}
	steps(t, s, 1)
	c.put(t, acme, 2000)
	steps(t, s, 2)
	if n := len(c.View().AuditArchives()); n != 2 {
		t.Fatalf("files were named %d times", n)
	}
	mustHold(t, s, acme, 10501)
	if old := s.segments("*"); len(old) != 0 {
		t.Errorf("twice on the disk: %v", old)
	}
	mustHold(t, p.open(t), audit.Platform, 1500)
}

// TestNobodyReplacesWhatItCannotWrite: a node that came later leads, and lacks the files that have
// what the state has forgotten. It must not name others in their place.
func TestNobodyReplacesWhatItCannotWrite(t *testing.T) {
	c := newCluster()
	p := newPlace(t, c)
	s := p.open(t)
	for range 6 {
		c.put(t, acme, 1000)
		s.keepUp(t)
	}
	s.checked.Store(true)
	steps(t, s, 1)
	next := p.beside(t)
	next.leads, next.held = true, false
	n := next.open(t)
	n.checked.Store(true)
	c.put(t, acme, 2000)
	steps(t, n, 2)
	if all := c.View().AuditArchives(); len(all) != 1 || all[0].Last != 6000 {
		t.Fatalf("closed: %+v", all)
	}
	next.held = true
	steps(t, n, 1)
	if all := c.View().AuditArchives(); len(all) != 2 || all[1].First != 6001 {
		t.Fatalf("closed: %+v", all)
	}
}

// keepUp adds the state's records to the node's own files.
func (s *Store) keepUp(t *testing.T) {
	t.Helper()
	own, err := s.extend(s.cfg.View(), s.keptOwn())
	if err == nil {
		err = s.keepOwn(own)
	}
	if err != nil {
		t.Fatal(err)
	}
}
