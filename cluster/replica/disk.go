package replica

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"golang.org/x/sys/unix"
)

// osFS is the FS of the operating system. A tenant's worker, which is not trusted, can write to
// the last two directories of a journal's path (data/journal), and the store may run as root. So
// osFS follows no symbolic links in these directories and opens only regular files with a single
// hard link.
type osFS struct{}

// Disk returns the FS of the operating system.
func Disk() FS { return osFS{} }

const (
	resolveBeneath = unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_NO_MAGICLINKS
	openFlags      = unix.O_CLOEXEC | unix.O_NOFOLLOW | unix.O_NONBLOCK
)

// osDir implements Dir. New files are given to uid and gid, the directory's owner.
type osDir struct {
	f        *os.File
	uid, gid int
}

func (osFS) OpenDir(path string, create bool) (Dir, error) {
	inner, leaf := filepath.Split(filepath.Clean(path))
	inner = filepath.Clean(inner)
	base, mid := filepath.Dir(inner), filepath.Base(inner)
	if create {
		if err := os.MkdirAll(base, 0o700); err != nil {
			return nil, err
		}
	}
	d, err := os.OpenFile(base, unix.O_DIRECTORY|unix.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	for _, name := range []string{mid, leaf} {
		next, err := openSubdir(d, name, create)
		d.Close()
		if err != nil {
			return nil, err
		}
		d = next
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(d.Fd()), &st); err != nil {
		d.Close()
		return nil, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	return &osDir{f: d, uid: int(st.Uid), gid: int(st.Gid)}, nil
}

// openSubdir opens the directory name in d. If create is set, it creates a missing directory
// with the same owner as d.
func openSubdir(d *os.File, name string, create bool) (*os.File, error) {
	path := filepath.Join(d.Name(), name)
	if create {
		err := unix.Mkdirat(int(d.Fd()), name, 0o700)
		if err == nil {
			err = chownAndSync(d, name)
		}
		if err != nil && !errors.Is(err, unix.EEXIST) {
			return nil, &fs.PathError{Op: "mkdir", Path: path, Err: err}
		}
	}
	fd, err := openBeneath(d, name, unix.O_DIRECTORY|unix.O_RDONLY, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// chownAndSync gives the new directory name to the owner of d and makes its creation durable.
func chownAndSync(d *os.File, name string) error {
	var st unix.Stat_t
	if err := unix.Fstat(int(d.Fd()), &st); err != nil {
		return err
	}
	if os.Geteuid() == 0 && st.Uid != 0 {
		if err := unix.Fchownat(int(d.Fd()), name, int(st.Uid), int(st.Gid), unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return err
		}
	}
	return unix.Fsync(int(d.Fd()))
}

// openBeneath opens name in d without following symbolic links or leaving d.
func openBeneath(d *os.File, name string, flags int, mode uint64) (int, error) {
	for {
		fd, err := unix.Openat2(int(d.Fd()), name, &unix.OpenHow{
			Flags: uint64(flags | openFlags), Mode: mode, Resolve: resolveBeneath})
		if !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.EAGAIN) {
			return fd, err
		}
	}
}

func (d *osDir) Lock() error {
	err := unix.Flock(int(d.f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrBusy
	}
	return d.wrapError("flock", "", err)
}

func (d *osDir) wrapError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: filepath.Join(d.f.Name(), name), Err: err}
}

func (d *osDir) List() ([]string, error) {
	fd, err := openBeneath(d.f, ".", unix.O_DIRECTORY|unix.O_RDONLY, 0)
	if err != nil {
		return nil, d.wrapError("open", "", err)
	}
	f := os.NewFile(uintptr(fd), d.f.Name())
	defer f.Close()
	return f.Readdirnames(-1)
}

func (d *osDir) Open(name string, write bool) (File, error) {
	mode := unix.O_RDONLY
	if write {
		mode = unix.O_RDWR
	}
	return d.open(name, mode, 0)
}

func (d *osDir) Create(name string) (File, error) {
	f, err := d.open(name, unix.O_RDWR|unix.O_CREAT, 0o600)
	if err != nil {
		return nil, err
	}
	err = errors.Join(f.Chmod(0o600), f.Truncate(0))
	if err == nil && os.Geteuid() == 0 && d.uid != 0 {
		err = f.Chown(d.uid, d.gid)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (d *osDir) open(name string, flags int, mode uint64) (durable.SegmentFile, error) {
	fd, err := openBeneath(d.f, name, flags, mode)
	if err != nil {
		return durable.SegmentFile{}, d.wrapError("open", name, err)
	}
	f := durable.SegmentFile{File: os.NewFile(uintptr(fd), filepath.Join(d.f.Name(), name))}
	var st unix.Stat_t
	err = unix.Fstat(fd, &st)
	if err == nil && (st.Mode&unix.S_IFMT != unix.S_IFREG || st.Nlink != 1) {
		err = errors.New("not a regular file with a single hard link")
	}
	if err != nil {
		return durable.SegmentFile{}, errors.Join(d.wrapError("open", name, err), f.Close())
	}
	return f, nil
}

func (d *osDir) Rename(from, to string) error {
	fd := int(d.f.Fd())
	return d.wrapError("rename", from, unix.Renameat(fd, from, fd, to))
}

func (d *osDir) Remove(name string) error {
	return d.wrapError("remove", name, unix.Unlinkat(int(d.f.Fd()), name, 0))
}

func (d *osDir) Sync() error { return d.f.Sync() }

func (d *osDir) Free() (int64, error) {
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(d.f.Fd()), &st); err != nil {
		return 0, d.wrapError("statfs", "", err)
	}
	return int64(st.Bavail) * st.Bsize, nil
}

func (d *osDir) Close() error { return d.f.Close() }
