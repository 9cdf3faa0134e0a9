package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// dirImage holds the files of a journal's directory by name.
type dirImage map[string][]byte

func readImage(t testing.TB, dir string) dirImage {
	t.Helper()
	im := dirImage{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			im[d.Name()], err = os.ReadFile(path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return im
}

func (im dirImage) write(t testing.TB, dir string) {
	t.Helper()
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	for name, b := range im {
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// verifyRecords opens a journal, checks the data of its records and returns their number.
func verifyRecords(t testing.TB, cfg Config) (n uint64, err error) {
	t.Helper()
	j, err := Open(cfg)
	if err != nil {
		return 0, err
	}
	defer j.Close()
	err = j.Replay(0, func(r Record) error {
		if r.Kind == KindSettle && string(r.Data) != recordData(r.Seq) {
			return fmt.Errorf("record %d changed to %.20q", r.Seq, r.Data)
		}
		n++
		return nil
	})
	return n, err
}

// smallJournal creates a journal with an epoch record and three short synced writes (groups of records). It
// returns a copy of the directory's files, the name of the segment file, and the end offset of each group.
func smallJournal(t testing.TB) (cfg Config, im dirImage, name string, ends []int64) {
	t.Helper()
	cfg = testConfig(t)
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	ends = append(ends, j.lastSyncedPosition.off)
	for _, n := range []int{1, 3, 2} {
		var last Pending
		j.mu.Lock() // so that the records are written to disk together
		for range n {
			p, err := j.addLocked(nil, KindSettle, Synced, func(dst []byte, seq uint64) []byte { return append(dst, recordData(seq*7)...) })
			if err != nil {
				t.Fatal(err)
			}
			last = p
		}
		j.mu.Unlock()
		if err := last.Wait(testContext(t)); err != nil {
			t.Fatal(err)
		}
		ends = append(ends, j.lastSyncedPosition.off)
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.FS = &faultyFS{noSync: true}
	return cfg, readImage(t, cfg.Dir), segment.SegmentName(1), ends
}

// TestPartlyWrittenLastRecordsAreDiscardedOnOpen simulates power failures in which any subset of the last write's
// sectors does not reach the disk. Earlier records must survive, and the journal must accept new ones.
func TestPartlyWrittenLastRecordsAreDiscardedOnOpen(t *testing.T) {
	cfg, im, name, ends := smallJournal(t)
	first, last := ends[len(ends)-2], ends[len(ends)-1]
	sectors := int((last - first) / segment.SectorSize)
	total, err := countRecords(t, cfg)
	if err != nil {
		t.Fatal(err)
	}
	if sectors < 2 {
		t.Fatalf("the last group has %d sectors: nothing to tear", sectors)
	}
	for lost := 1; lost < 1<<sectors; lost++ { // bit mask of the sectors that did not reach the disk
		torn := maps.Clone(im)
		torn[name] = slices.Clone(im[name])
		for s := range sectors {
			if lost&(1<<s) != 0 {
				at := first + int64(s)*segment.SectorSize
				clear(torn[name][at : at+segment.SectorSize])
			}
		}
		torn.write(t, cfg.Dir)
		n, err := countRecords(t, cfg)
		if err != nil || n >= total || n == 0 {
			t.Fatalf("sectors %b of %d lost: %d of %d records, %v", lost, sectors, n, total, err)
		}
		j := mustOpen(t, cfg)
		mustBegin(t, j)
		j.Close()
		if again, err := countRecords(t, cfg); err != nil || again != n+1 {
			t.Fatalf("sectors %b lost, then appended: %d records, %v", lost, again, err)
		}
	}
}

// countRecords opens a journal and returns the number of its records.
func countRecords(t testing.TB, cfg Config) (n uint64, err error) {
	t.Helper()
	j, err := Open(cfg)
	if err != nil {
		return 0, err
	}
	defer j.Close()
	err = j.Replay(0, func(r Record) error { n++; return nil })
	return n, err
}

// TestZeroedFileTailIsReportedAsDamageOrDiscardedAsTornWrite zeroes the file from each byte offset on. Within a
// sector, a power failure cannot cause that, so Open must fail. At a sector boundary, it looks either like a
// rollback, which only a sequence number stored elsewhere (Config.AnchorSeq) reveals, or like an interrupted last
// write, which is discarded.
func TestZeroedFileTailIsReportedAsDamageOrDiscardedAsTornWrite(t *testing.T) {
	cfg, im, name, ends := smallJournal(t)
	total, err := countRecords(t, cfg)
	if err != nil {
		t.Fatal(err)
	}
	last := ends[len(ends)-1]
	lastGroup := ends[len(ends)-2]
	im.write(t, cfg.Dir)
	f, err := os.OpenFile(filepath.Join(cfg.Dir, name), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for cut := ends[0]; cut < last; cut += int64(countForTestMode(1, 32)) {
		if segment.AllZero(im[name][cut:last]) {
			continue // only padding would be cut
		}
		if _, err := f.WriteAt(make([]byte, last-cut), cut); err != nil {
			t.Fatal(err)
		}
		n, err := countRecords(t, cfg)
		if _, err := f.WriteAt(im[name][ends[0]:last], ends[0]); err != nil {
			t.Fatal(err)
		}
		border := (cut + segment.SectorSize - 1) / segment.SectorSize * segment.SectorSize
		inside := !segment.AllZero(im[name][cut:border]) && !segment.AllZero(im[name][border-segment.SectorSize:cut])
		switch {
		case err == nil && inside:
			t.Fatalf("cut inside a sector at %d: %d of %d records without an error", cut, n, total)
		case err == nil && n >= total:
			t.Fatalf("cut at %d: nothing is missing", cut)
		case err != nil && !errors.Is(err, ErrDamaged):
			t.Fatalf("cut at %d: %v", cut, err)
		case err != nil && !inside && cut >= lastGroup:
			t.Fatalf("a torn last group at %d: %v", cut, err)
		}
	}
}

// TestLossOfSyncedRecordsIsReportedAsDamage zeroes sectors of records that, according to the header of a later
// write, had already been synced. A power failure cannot explain that.
func TestLossOfSyncedRecordsIsReportedAsDamage(t *testing.T) {
	cfg, im, name, ends := smallJournal(t)
	for i := range len(ends) - 2 {
		for at := ends[i]; at < ends[i+1]; at += segment.SectorSize {
			corrupted := maps.Clone(im)
			corrupted[name] = slices.Clone(im[name])
			clear(corrupted[name][at : at+segment.SectorSize])
			corrupted.write(t, cfg.Dir)
			if n, err := countRecords(t, cfg); !errors.Is(err, ErrDamaged) {
				t.Fatalf("sector at %d lost: %d records, %v", at, n, err)
			}
			if after := readImage(t, cfg.Dir); !slices.Equal(after[name], corrupted[name]) {
				t.Fatalf("sector at %d lost: the damaged file was changed", at)
			}
		}
	}
}

func TestEveryBitFlipIsDetected(t *testing.T) {
	cfg, im, name, ends := smallJournal(t)
	total, err := countRecords(t, cfg)
	if err != nil {
		t.Fatal(err)
	}
	im.write(t, cfg.Dir)
	path := filepath.Join(cfg.Dir, name)
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	end := ends[len(ends)-1] + segment.SectorSize
	for at := int64(0); at < end; at += int64(countForTestMode(1, 37)) {
		bit := byte(1) << (at % 8)
		b := []byte{im[name][at] ^ bit}
		if _, err := f.WriteAt(b, at); err != nil {
			t.Fatal(err)
		}
		n, err := countRecords(t, cfg)
		if !errors.Is(err, ErrDamaged) {
			t.Fatalf("bit flipped at %d: %d of %d records, %v", at, n, total, err)
		}
		if _, err := f.WriteAt(im[name][at:at+1], at); err != nil {
			t.Fatal(err)
		}
	}
	if n, err := countRecords(t, cfg); err != nil || n != total {
		t.Fatalf("restored: %d records, %v", n, err)
	}
}

// multiSegmentJournal writes a journal of several segments and returns its image and the segments' names.
func multiSegmentJournal(t testing.TB) (Config, dirImage, []string) {
	t.Helper()
	cfg := testConfig(t)
	cfg.SegmentBytes = minSegmentSize
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	for range 1500 {
		mustAppend(t, j, KindSettle, Written)
	}
	if err := j.Sync(testContext(t)); err != nil {
		t.Fatal(err)
	}
	cfg.AnchorSeq, cfg.AnchorHash = j.Head()
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	im := readImage(t, cfg.Dir)
	var names []string
	for name := range im {
		if isSegment(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if len(names) < 4 {
		t.Fatalf("only %d segments", len(names))
	}
	return cfg, im, names
}

func TestMissingOrCorruptSegmentFileIsReportedAsDamagedJournal(t *testing.T) {
	cfg, im, names := multiSegmentJournal(t)
	if n, err := verifyRecords(t, cfg); err != nil || n != 1501 {
		t.Fatalf("undamaged: %d records, %v", n, err)
	}
	damage := map[string]func(im dirImage, name string){
		"missing":   func(im dirImage, name string) { delete(im, name) },
		"short":     func(im dirImage, name string) { im[name] = im[name][:len(im[name])/2] },
		"empty":     func(im dirImage, name string) { im[name] = nil },
		"flip":      func(im dirImage, name string) { im[name][100_000] ^= 1 },
		"header":    func(im dirImage, name string) { im[name][20] ^= 1 },
		"zero tail": func(im dirImage, name string) { clear(im[name][segment.SectorSize*20:]) },
		"swapped":   func(im dirImage, name string) { im[name], im[names[1]] = im[names[1]], im[name] },
	}
	for what, corrupted := range damage {
		for i, name := range names {
			if (what == "swapped" && i == 1) || (what == "flip" && i == len(names)-1) {
				continue // this would change nothing, or only unused space
			}
			bad := dirImage{}
			for n, b := range im {
				bad[n] = slices.Clone(b)
			}
			corrupted(bad, name)
			bad.write(t, cfg.Dir)
			if n, err := verifyRecords(t, cfg); !errors.Is(err, ErrDamaged) {
				t.Errorf("%s %s: %d records, %v", what, name, n, err)
			}
		}
	}
}

func TestRollbackIsDetectedWithExternallyStoredHash(t *testing.T) {
	cfg := testConfig(t)
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	mustAppend(t, j, KindSettle, Synced)
	j.Close()
	old := readImage(t, cfg.Dir)
	j = mustOpen(t, cfg)
	mustBegin(t, j)
	mustAppend(t, j, KindSettle, Synced)
	j.Close()
	cfg.AnchorSeq, cfg.AnchorHash = j.Head()
	mustOpen(t, cfg).Close()
	wrong := cfg
	wrong.AnchorHash[0] ^= 1
	if _, err := Open(wrong); !errors.Is(err, ErrDamaged) {
		t.Errorf("another hash: %v", err)
	}
	early := cfg
	early.AnchorSeq = 1 // a write does end at this record, but the stored hash is not its hash
	if _, err := Open(early); !errors.Is(err, ErrDamaged) {
		t.Errorf("another record: %v", err)
	}
	old.write(t, cfg.Dir)
	if _, err := Open(cfg); !errors.Is(err, ErrDamaged) {
		t.Errorf("rolled back: %v", err)
	}
	dirImage{}.write(t, cfg.Dir)
	if _, err := Open(cfg); !errors.Is(err, ErrDamaged) {
		t.Errorf("empty: %v", err)
	}
}

func TestRollbackCheckWorksWhenExternallyStoredHashRefersToOlderSegment(t *testing.T) {
	cfg := testConfig(t)
	cfg.SegmentBytes = minSegmentSize
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	type anchor struct {
		seq  uint64
		hash [32]byte
	}
	var anchors []anchor
	for range 900 {
		mustAppend(t, j, KindSettle, Synced)
		var a anchor
		a.seq, a.hash = j.Head()
		anchors = append(anchors, a)
	}
	j.Close()
	for i := 0; i < len(anchors); i += countForTestMode(31, 211) {
		cfg.AnchorSeq, cfg.AnchorHash = anchors[i].seq, anchors[i].hash
		mustOpen(t, cfg).Close()
		cfg.AnchorHash[31] ^= 1
		if _, err := Open(cfg); !errors.Is(err, ErrDamaged) {
			t.Fatalf("wrong hash at record %d: %v", cfg.AnchorSeq, err)
		}
	}
}

// A record that reuses the number of a discarded record must get a different nonce. Otherwise the XOR
// of the two ciphertexts would leak both records.
func TestNonceIsNotReusedAfterRecovery(t *testing.T) {
	cfg, im, name, ends := smallJournal(t)
	at := ends[len(ends)-2]
	torn := dirImage{name: slices.Clone(im[name])}
	clear(torn[name][at+segment.SectorSize : ends[len(ends)-1]])
	torn.write(t, cfg.Dir)
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	j.Close()
	now := readImage(t, cfg.Dir)[name]
	incarnation := func(b []byte) string { return string(b[at+24+8 : at+24+16]) }
	if incarnation(now) == incarnation(im[name]) {
		t.Fatal("the incarnation was reused after recovery")
	}
}

// FuzzSegment gives the reader arbitrary changes of a valid segment.
func FuzzSegment(f *testing.F) {
	cfg, im, name, ends := smallJournal(f)
	valid := im[name]
	total, err := countRecords(f, cfg)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(uint32(ends[0]), []byte{0})
	f.Add(uint32(ends[1]), make([]byte, 600))
	f.Add(uint32(0), valid[:segment.SectorSize])
	f.Fuzz(func(t *testing.T, at uint32, b []byte) {
		cfg := testConfig(t)
		cfg.FS = &faultyFS{noSync: true}
		bad := slices.Clone(valid)
		copy(bad[int(at)%len(bad):], b)
		dirImage{name: bad}.write(t, cfg.Dir)
		n, err := countRecords(t, cfg)
		if err != nil && !errors.Is(err, ErrDamaged) {
			t.Fatalf("%v", err)
		}
		if n > total {
			t.Fatalf("%d records out of %d", n, total)
		}
	})
}
