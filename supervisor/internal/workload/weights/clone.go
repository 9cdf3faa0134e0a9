//go:build linux

package weights

import (
	"context"
	"errors"
	"fmt"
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
	unfinishedPrefix = ".new-"  // of clones that have not got all files
	copyChunk        = 64 << 20 // bytes between two syncs of a copy, which the syncs of journals wait for
)

// clone makes the folder dir with clones of the files of w, which lie in from under their
// SHA-256. The folder appears with all of them, durably, or not at all.
func (s *Store) clone(ctx context.Context, from, dir string, w *manifest.Weights, uid int) error {
	if err := complete(from, w); err != nil {
		return err
	}
	tenant := filepath.Dir(dir)
	if err := os.MkdirAll(tenant, 0o700); err != nil {
		return err
	}
	unfinished, err := os.MkdirTemp(tenant, unfinishedPrefix)
	if err != nil {
		return err
	}
	defer os.RemoveAll(unfinished) // has another name after a success
	for _, f := range w.Files {
		if err := s.cloneFile(ctx, filepath.Join(from, f.SHA256), filepath.Join(unfinished, f.Name), uid); err != nil {
			return err
		}
	}
	if err := errors.Join(os.Chmod(unfinished, 0o755), durable.SyncDir(unfinished)); err != nil {
		return err
	}
	if err := os.Rename(unfinished, dir); err != nil && !errors.Is(err, fs.ErrExist) { // another call was faster
		return err
	}
	return durable.SyncDir(tenant)
}

// complete returns an error unless all files of w are in the folder dir.
func complete(dir string, w *manifest.Weights) error {
	for _, f := range w.Files {
		if _, err := os.Stat(filepath.Join(dir, f.SHA256)); errors.Is(err, fs.ErrNotExist) {
			return bulkhead.NewError(bulkhead.CodeWeightsMissing, fmt.Sprintf("%s is not on this node yet.", f.Name))
		} else if err != nil {
			return err
		}
	}
	return nil
}

// cloneFile makes a file that only uid can read. It shares its blocks with from if the file
// system can do that; else the content is copied.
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
	for left := info.Size(); ctx.Err() == nil; left -= copyChunk {
		if err := s.room(left); err != nil { // others copy, too
			return err
		}
		if _, err := io.CopyN(dst, src, copyChunk); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := dst.Sync(); err != nil {
			return err
		}
	}
	return ctx.Err()
}
