package accountingtest

import (
	"sync"
	"syscall"

	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
)

// Disk is a journal.FS on the real file system into which tests can inject faults. It is safe for concurrent
// use.
type Disk struct {
	journal.FS

	mu             sync.Mutex
	failSyncs      bool
	full           bool
	syncsUnblocked chan struct{} // if not nil, syncs block until it is closed
	syncStalled    chan struct{} // closed when the first sync blocks
}

// NewDisk returns a disk without faults.
func NewDisk() *Disk { return &Disk{FS: journal.Disk()} }

// FailSyncs makes all later syncs fail.
func (d *Disk) FailSyncs() { d.update(func() { d.failSyncs = true }) }

// SetFull sets whether the disk reports that it has no free space.
func (d *Disk) SetFull(full bool) { d.update(func() { d.full = full }) }

// StallSyncs blocks all syncs until release is called. stalled is closed when the first sync blocks.
func (d *Disk) StallSyncs() (stalled <-chan struct{}, release func()) {
	gate, first := make(chan struct{}), make(chan struct{})
	d.update(func() { d.syncsUnblocked, d.syncStalled = gate, first })
	return first, sync.OnceFunc(func() {
		d.update(func() { d.syncsUnblocked = nil })
		close(gate)
	})
}

// update calls change with d.mu held.
func (d *Disk) update(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change()
}

// Free implements journal.FS.
func (d *Disk) Free(dir string) (int64, error) {
	d.mu.Lock()
	full := d.full
	d.mu.Unlock()
	if full {
		return 0, nil
	}
	return d.FS.Free(dir)
}

// Open implements journal.FS.
func (d *Disk) Open(name string, write bool) (journal.File, error) {
	f, err := d.FS.Open(name, write)
	return d.wrapFile(f, err)
}

// Create implements journal.FS.
func (d *Disk) Create(name string) (journal.File, error) {
	f, err := d.FS.Create(name)
	return d.wrapFile(f, err)
}

func (d *Disk) wrapFile(f journal.File, err error) (journal.File, error) {
	if err != nil {
		return nil, err
	}
	return &faultyFile{f, d}, nil
}

// faultyFile is a journal.File whose syncs fail or block as configured in disk.
type faultyFile struct {
	journal.File
	disk *Disk
}

func (f *faultyFile) Datasync() error {
	f.disk.mu.Lock()
	failed, gate := f.disk.failSyncs, f.disk.syncsUnblocked
	if gate != nil && f.disk.syncStalled != nil {
		close(f.disk.syncStalled)
		f.disk.syncStalled = nil
	}
	f.disk.mu.Unlock()
	if gate != nil {
		<-gate
	}
	if failed {
		return syscall.EIO
	}
	return f.File.Datasync()
}
