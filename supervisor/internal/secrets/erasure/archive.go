package erasure

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"
)

// maxArchiveFileBytes is the maximum size of a file in an archive, in bytes. It also limits memory
// use, since tar needs the size of a file before its content.
const maxArchiveFileBytes = 4 << 20

// archive is a tar file that is being written.
type archive struct {
	tar     *tar.Writer
	modTime time.Time // modification time of all files
}

// addFile adds one file to the archive.
func (a *archive) addFile(name string, content []byte) error {
	h := &tar.Header{Name: name, Mode: 0o600, Size: int64(len(content)), ModTime: a.modTime, Format: tar.FormatPAX}
	if err := a.tar.WriteHeader(h); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	if _, err := a.tar.Write(content); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

// addSplitFile writes the output of fill to files named STEM-000001EXT, STEM-000002EXT and so on, split at
// line boundaries. It always writes at least one file, so that empty data is not mistaken for missing data.
func (a *archive) addSplitFile(stem, ext string, fill func(io.Writer) error) error {
	p := &multiFileWriter{archive: a, nameStem: stem, ext: ext}
	if err := fill(p); err != nil {
		return fmt.Errorf("%s: %w", stem, err)
	}
	if len(p.bufferedBytes) > 0 || p.fileCount == 0 {
		return p.flush(len(p.bufferedBytes))
	}
	return nil
}

// multiFileWriter buffers lines and adds a numbered file to an archive whenever the buffer is full.
type multiFileWriter struct {
	archive       *archive
	nameStem, ext string
	fileCount     int // number of files written so far
	bufferedBytes []byte
}

// Write implements io.Writer.
func (w *multiFileWriter) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		n := min(len(rest), maxArchiveFileBytes-len(w.bufferedBytes))
		w.bufferedBytes = append(w.bufferedBytes, rest[:n]...)
		rest = rest[n:]
		if len(w.bufferedBytes) < maxArchiveFileBytes {
			break
		}
		end := bytes.LastIndexByte(w.bufferedBytes, '\n') + 1
		if end == 0 {
			return 0, errors.New("a line exceeds the maximum file size")
		}
		if err := w.flush(end); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// flush writes the first n buffered bytes as the next file.
func (w *multiFileWriter) flush(n int) error {
	w.fileCount++
	if err := w.archive.addFile(fmt.Sprintf("%s-%06d%s", w.nameStem, w.fileCount, w.ext), w.bufferedBytes[:n]); err != nil {
		return err
	}
	w.bufferedBytes = append(w.bufferedBytes[:0], w.bufferedBytes[n:]...)
	return nil
}
