//go:build linux

package weights

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"golang.org/x/sys/unix"
)

const (
	unfinishedCopyDirPrefix = ".new-"  // name prefix of a clone that is still being created
	copyChunkBytes          = 64 << 20 // bytes copied between syncs, so that journal syncs do not wait behind a huge one
)

// clone creates the directory dir with clones of w's files, which are stored in the directory from
// under their SHA-256. The directory appears atomically and durably, with all files.
func (s *Store) clone(ctx context.Context, from, dir string, w *manifest.Weights, uid int) error {
	if err := checkAllFilesPresent(from, w); err != nil {
		return err
	}
	tenant := filepath.Dir(dir)
	if err := os.MkdirAll(tenant, 0o700); err != nil {
		return err
	}
	unfinished, err := os.MkdirTemp(tenant, unfinishedCopyDirPrefix)
	if err != nil {
		return err
	}
	defer os.RemoveAll(unfinished) // After a successful rename, this removes nothing.
	for _, f := range w.Files {
		if err := s.cloneFile(ctx, filepath.Join(from, f.SHA256), filepath.Join(unfinished, f.Name), uid); err != nil {
			return err
		}
	}
	if err := errors.Join(os.Chmod(unfinished, 0o755), durable.SyncDir(unfinished)); err != nil {
		return err
	}
	// ErrExist means that a concurrent call has created the clone.
	if err := os.Rename(unfinished, dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return durable.SyncDir(tenant)
}

// checkAllFilesPresent returns an error unless all of w's files are in the directory dir.
func checkAllFilesPresent(dir string, w *manifest.Weights) error {
	for _, f := range w.Files {
		if _, err := os.Stat(filepath.Join(dir, f.SHA256)); errors.Is(err, fs.ErrNotExist) {
			return bulkhead.CodeWeightsMissing.Errorf("File %q of the model is not on this node yet.", f.Name)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// cloneFile creates the file to, which only uid can read. It is a reflink of from if the file
// system supports that, and a copy otherwise.
func (s *Store) cloneFile(ctx context.Context, from, to string, uid int) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o400)
	if err != nil {
		return err
	}
	defer dst.Close()
	if unix.IoctlFileClone(int(dst.Fd()), int(src.Fd())) != nil {
		if err := s.copyFile(ctx, dst, src); err != nil {
			return err
		}
	}
	if uid != os.Getuid() {
		if err := dst.Chown(uid, uid); err != nil {
			return err
		}
	}
	return dst.Sync()
}

func (s *Store) copyFile(ctx context.Context, dst, src *os.File) error {
	info, err := src.Stat()
	if err != nil {
		return err
	}
	for left := info.Size(); ctx.Err() == nil; left -= copyChunkBytes {
		if err := s.checkSpace(left); err != nil { // Check on every step, because other copies may use up the space.
			return err
		}
		_, err := io.CopyN(dst, src, copyChunkBytes)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := dst.Sync(); err != nil {
			return err
		}
	}
	return ctx.Err()
}
