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
	// maxSavedTruncatedRecords is how many of a replica's last records are saved before it is truncated, if
	// it is unknown where its history diverged.
	maxSavedTruncatedRecords = 1 << 16
	// truncatedRecordsBillingTimeout is how long a truncation waits for the worker to account for the usage in the
	// records that the truncation will remove. The wait is bounded because the worker may need the waiting
	// replica for its quorum.
	truncatedRecordsBillingTimeout = 5 * time.Second
)

// saveTruncatedSuffix copies the encrypted records that t will remove from node's replica to a file in dir. It
// returns the file's name, or "" if there are no such records. The records may be the only evidence of
// provider calls that the tenant's previous worker made, so the worker records their usage and then removes
// the file. Damaged records are omitted. findPoint returns the replica's last group end at or before a record,
// and fetch returns the groups after a point.
func saveTruncatedSuffix(
	dir Dir, node string, t truncation, findPoint func(uint64) (Point, error), fetch func(Point) (chunk, error),
) (name string, err error) {
	from := t.to
	if t.removeAll {
		from, err = findPoint(t.from.Seq - min(t.from.Seq, maxSavedTruncatedRecords))
		if errors.Is(err, ErrDamaged) {
			return "", nil // The replica is damaged from its start.
		}
		if err != nil {
			return "", err
		}
	}
	if from == t.from {
		return "", nil
	}
	fetched, err := fetch(from)
	if err == nil && fetched.offset > 0 { // Start at the segment's beginning, because its header is needed for reading.
		from, err = findPoint(fetched.segmentFirstSeq - 1)
	}
	if errors.Is(err, ErrDamaged) {
		return "", nil
	}
	if err != nil {
		return "", err
	}

	draft := fmt.Sprintf("draft-%s-%x", node, t.from.Hash[:8])
	f, err := dir.Create(draft)
	if err != nil {
		return "", fmt.Errorf("save truncated suffix: %w", wrapLowSpace(err))
	}
	end, err := copyRecordRange(f, from, t.from, fetch)
	if err == nil {
		err = f.Datasync()
	}
	name = fmt.Sprintf("%016x-%x%s", end.Seq, end.Hash[:8], segment.TruncatedExt)
	err = errors.Join(err, f.Close())
	if err == nil {
		err = errors.Join(dir.Rename(draft, name), dir.Sync())
	}
	if err != nil {
		return "", errors.Join(fmt.Errorf("save truncated suffix: %w", wrapLowSpace(err)), dir.Remove(draft))
	}
	return name, nil
}

// copyRecordRange writes the records between two journal positions to f and returns the point that it
// reached.
func copyRecordRange(f File, from, to Point, fetch func(Point) (chunk, error)) (Point, error) {
	var h segment.Header
	for off := int64(0); from != to; {
		fetched, err := fetch(from)
		if errors.Is(err, ErrDamaged) {
			return from, nil
		}
		data := fetched.data
		if err == nil && fetched.offset == 0 && len(data) > 0 {
			h, err = segment.ParseHeader(data)
			data = data[segment.SectorSize:]
		}
		if err != nil {
			return from, err
		}
		groups, err := parseRecordGroups(&h, from, data, 0, ^bulkhead.Epoch(0))
		if err != nil || len(groups) == 0 {
			return from, errors.Join(fmt.Errorf("%w: replica ends at record %d, not %d", ErrPosition, from.Seq, to.Seq), err)
		}
		if _, err := f.WriteAt(fetched.data, off); err != nil {
			return from, err
		}
		off += int64(len(fetched.data))
		last := groups[len(groups)-1]
		from = Point{last.Last, last.Chain}
	}
	return from, nil
}

// waitUntilTruncatedRecordsBilled waits, at most for truncatedRecordsBillingTimeout, until the worker has
// accounted for the truncated records in the file name, which it signals by removing the file from dir.
// After a timeout, the file is the only evidence of its records.
func waitUntilTruncatedRecordsBilled(ctx context.Context, dir Dir, name string) error {
	for end := time.Now().Add(truncatedRecordsBillingTimeout); time.Now().Before(end); sleep(ctx, truncatedRecordsBillingTimeout/50) {
		f, err := dir.Open(name, false)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("check for truncated suffix: %w", err)
		}
		f.Close()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}
