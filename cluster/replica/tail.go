package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

const (
	maxTail      = 1 << 16         // records kept from a copy if it is unknown where its history diverged
	tailPatience = 5 * time.Second // time for the worker to book a tail, which may need the copy that waits
)

// keepTail saves the sealed records that t will cut off a copy to a file in dir, and
// returns the file's name, or "" if there are none. These records may be the only trace
// of calls that an earlier owner made; the worker books them and removes the file. ask
// returns the copy's last group end at or before a record, fetch the groups after a
// point. Damaged records are left out. of is the node that keeps the copy.
func keepTail(dir Dir, of string, t truncation, ask func(uint64) (Point, error), fetch func(Point) (run, error)) (name string, err error) {
	from := t.to
	if t.reset {
		if from, err = ask(t.from.Seq - min(t.from.Seq, maxTail)); errors.Is(err, ErrDamaged) {
			return "", nil // from its beginning
		} else if err != nil {
			return "", err
		}
	}
	if from == t.from {
		return "", nil
	}
	r, err := fetch(from)
	if err == nil && r.offset > 0 { // nobody can read it without its segment's header
		from, err = ask(r.segment - 1)
	}
	if errors.Is(err, ErrDamaged) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	draft := fmt.Sprintf("draft-%s-%x", of, t.from.Hash[:8])
	f, err := dir.Create(draft)
	if err != nil {
		return "", fmt.Errorf("keep what is cut off: %w", roomError(err))
	}
	end, err := copyTail(f, from, t.from, fetch)
	if err == nil {
		err = f.Datasync()
	}
	name = fmt.Sprintf("%016x-%x%s", end.Seq, end.Hash[:8], segment.TruncatedExt)
	if err = errors.Join(err, f.Close()); err == nil {
		err = errors.Join(dir.Rename(draft, name), dir.Sync())
	}
	if err != nil {
		return "", errors.Join(fmt.Errorf("keep what is cut off: %w", roomError(err)), dir.Remove(draft))
	}
	return name, nil
}

// copyTail writes the groups between two points to f and returns the point that it
// reached.
func copyTail(f File, from, to Point, fetch func(Point) (run, error)) (Point, error) {
	var h segment.Header
	for off := int64(0); from != to; {
		r, err := fetch(from)
		if errors.Is(err, ErrDamaged) {
			return from, nil
		}
		data := r.data
		if err == nil && r.offset == 0 && len(data) > 0 {
			h, err = segment.ParseHeader(data)
			data = data[segment.SectorSize:]
		}
		if err != nil {
			return from, err
		}
		groups, err := parseGroups(&h, from, data, 0, ^bulkhead.Epoch(0))
		if err != nil || len(groups) == 0 {
			return from, errors.Join(fmt.Errorf("%w: the copy ends at record %d, not %d", ErrPosition, from.Seq, to.Seq), err)
		}
		if _, err := f.WriteAt(r.data, off); err != nil {
			return from, err
		}
		off += int64(len(r.data))
		last := groups[len(groups)-1]
		from = Point{last.Last, last.Chain}
	}
	return from, nil
}

// waitBooked waits until the worker has removed the file tail from dir, at most for
// tailPatience. After that the file remains the only trace of its records.
func waitBooked(ctx context.Context, dir Dir, tail string) error {
	for end := time.Now().Add(tailPatience); time.Now().Before(end); pause(ctx, tailPatience/50) {
		f, err := dir.Open(tail, false)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("look for a tail: %w", err)
		}
		f.Close()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}
