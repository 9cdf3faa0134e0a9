package daemon

import (
	"errors"
	"testing"

	"go.uber.org/zap"
)

// The disk counts as full before workers refuse requests, and stays full until it has clearly more
// space, so that tenants do not move back and forth.
func TestDiskStaysMarkedFullUntilWellAboveTheFreeSpaceThreshold(t *testing.T) {
	monitor := &diskMonitor{minFreeBytes: 100, log: zap.NewNop()}
	for _, step := range []struct {
		free     int64
		err      error
		wantFull bool
	}{
		{free: 1000},
		{free: 150},
		{free: 149, wantFull: true},
		{free: 199, wantFull: true},
		{free: 1000, err: errors.New("I/O error"), wantFull: true},
		{free: 200},
		{free: 151},
		{free: 0, wantFull: true},
	} {
		monitor.freeBytes = func() (int64, error) { return step.free, step.err }
		monitor.check()
		if monitor.isFull() != step.wantFull {
			t.Fatalf("with %d bytes free: full is %t, want %t", step.free, monitor.isFull(), step.wantFull)
		}
	}
}

func TestMeasuringFreeDiskSpaceFailsForMissingDirectory(t *testing.T) {
	if free, err := freeBytes(t.TempDir()); err != nil || free <= 0 {
		t.Errorf("got %d bytes, %v", free, err)
	}
	if _, err := freeBytes(t.TempDir() + "/missing"); err == nil {
		t.Error("no error for a directory that does not exist")
	}
}
