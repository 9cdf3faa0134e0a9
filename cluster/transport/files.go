package transport

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	fetchIdleTimeout                = 30 * time.Second // longest wait for more bytes of a file
	minProgressBytesToRetrySameNode = 1 << 20          // bytes that a failed download must have received to be resumed from the same node
)

// ErrChecksumMismatch means that a downloaded file does not have the requested SHA-256.
var ErrChecksumMismatch = errors.New("SHA-256 of the content does not match")

// IsDigest reports whether s is a SHA-256 in lower-case hex. Such a string is a safe
// file name.
func IsDigest(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == sha256.Size && hex.EncodeToString(b) == s
}

// HandleFiles lets other nodes Fetch the files in dir and its subdirectories. Each file must be
// named by its SHA-256 in hex. Fetch refers to dir as class, and to a subdirectory as
// class/SUBDIRECTORY.
func (t *Transport) HandleFiles(class, dir string) {
	t.callHandlers.HandleFunc("GET /files/"+class+"/{path...}", func(w http.ResponseWriter, r *http.Request) {
		name := r.PathValue("path")
		err := errors.New("file name is not a SHA-256")
		var f *os.File
		if IsDigest(filepath.Base(name)) {
			f, err = os.OpenInRoot(dir, name)
		}
		if err != nil {
			writeError(w, bulkhead.NewError(bulkhead.CodeFileUnknown, "The node does not have the file.").WithCause(err))
			return
		}
		defer f.Close()
		http.ServeContent(w, r, "", time.Time{}, f)
	})
}

// Fetch downloads the file with the SHA-256 digest and writes it to w, at most limit
// bytes. It tries the nodes in turn and continues a broken download where it stopped.
// After an error w may hold part of the file. ErrChecksumMismatch means that some node sent
// wrong data; the caller can start again without the first node.
func (t *Transport) Fetch(ctx context.Context, class, digest string, limit int64, w io.Writer, nodes ...string) error {
	sum := sha256.New()
	d := download{t: t, path: "/files/" + class + "/" + digest, remainingBytes: limit, dst: io.MultiWriter(w, sum)}
	failures := []error{fmt.Errorf("fetch %s: no node could provide the file", digest)}
	for _, node := range nodes {
		for retry := true; retry && ctx.Err() == nil; {
			before := d.receivedBytes
			err := d.resumeFrom(ctx, node)
			if hex.EncodeToString(sum.Sum(nil)) == digest {
				return nil
			}
			if err == nil {
				return fmt.Errorf("fetch %s: %w, the last part came from node %s", digest, ErrChecksumMismatch, node)
			}
			failures = append(failures, fmt.Errorf("from node %s: %w", node, err))
			retry = d.receivedBytes-before >= minProgressBytesToRetrySameNode
		}
	}
	return errors.Join(append(failures, ctx.Err())...)
}

// download is a file that is being fetched.
type download struct {
	t              *Transport
	path           string
	receivedBytes  int64 // bytes received
	remainingBytes int64 // bytes that may still be received
	dst            io.Writer
}

// resumeFrom downloads the rest of the file from node.
func (d *download) resumeFrom(ctx context.Context, node string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.AfterFunc(fetchIdleTimeout, cancel)
	defer idle.Stop()
	resp, err := d.t.request(ctx, http.MethodGet, node, d.path, fmt.Sprintf("bytes=%d-", d.receivedBytes), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.ContentLength < 0 || resp.ContentLength > d.remainingBytes {
		return fmt.Errorf("node offers %d bytes, but at most %d are expected", resp.ContentLength, d.remainingBytes)
	}
	for buf := make([]byte, 64<<10); ; idle.Reset(fetchIdleTimeout) {
		n, err := resp.Body.Read(buf)
		d.receivedBytes += int64(n)
		d.remainingBytes -= int64(n)
		if _, err := d.dst.Write(buf[:n]); err != nil {
			return fmt.Errorf("store: %w", err)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("receive: %w", err)
		}
	}
}
