package replica

import (
	"strings"
	"sync"

	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// faultDisk is a disk that fails on demand.
type faultDisk struct {
	FS
	mu            sync.Mutex
	syncErr       error // returned by Datasync on segments
	allocateErr   error // returned by Allocate
	metadataErr   error // returned by WriteAt on files other than segments, such as the one that stores the epoch
	datasyncCalls int   // number of Datasync calls on segments, including failed calls
}

func (d *faultDisk) setErrors(sync, allocate error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncErr, d.allocateErr = sync, allocate
}

func (d *faultDisk) failMetadataWrites(write error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.metadataErr = write
}

func (d *faultDisk) OpenDir(path string, create bool) (Dir, error) {
	dir, err := d.FS.OpenDir(path, create)
	if err != nil {
		return nil, err
	}
	return faultDir{dir, d}, nil
}

type faultDir struct {
	Dir
	d *faultDisk
}

func (d faultDir) wrap(name string, f File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	_, isSegment := segment.ParseSegmentName(name)
	return faultFile{f, d.d, isSegment || strings.HasPrefix(name, preallocatedFilePrefix)}, nil
}

func (d faultDir) Open(name string, write bool) (File, error) {
	f, err := d.Dir.Open(name, write)
	return d.wrap(name, f, err)
}

func (d faultDir) Create(name string) (File, error) {
	f, err := d.Dir.Create(name)
	return d.wrap(name, f, err)
}

type faultFile struct {
	File
	d         *faultDisk
	isSegment bool
}

func (f faultFile) Allocate(size int64) error {
	f.d.mu.Lock()
	err := f.d.allocateErr
	f.d.mu.Unlock()
	if err != nil {
		return err
	}
	return f.File.Allocate(size)
}

func (f faultFile) WriteAt(b []byte, off int64) (int, error) {
	f.d.mu.Lock()
	err := f.d.metadataErr
	f.d.mu.Unlock()
	if err != nil && !f.isSegment {
		return 0, err
	}
	return f.File.WriteAt(b, off)
}

func (f faultFile) Datasync() error {
	f.d.mu.Lock()
	err := f.d.syncErr
	if f.isSegment {
		f.d.datasyncCalls++
	}
	f.d.mu.Unlock()
	if err != nil && f.isSegment {
		return err
	}
	return f.File.Datasync()
}
