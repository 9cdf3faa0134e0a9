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
	fetchSilence = 30 * time.Second // longest wait for more bytes of a file
	worthAnother = 1 << 20          // least progress, in bytes, after which a failed download is retried from the same node
)

// ErrChecksumMismatch means that a file is complete but does not have the SHA-256 that was
// asked for.
var ErrChecksumMismatch = errors.New("content has another SHA-256")

// IsDigest reports whether s is a SHA-256 in lower-case hex. Such a string is a safe
// file name.
func IsDigest(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == sha256.Size && hex.EncodeToString(b) == s
}

// HandleFiles lets other nodes Fetch the files in dir and in the folders below it. Each file
// must be named by its SHA-256 in hex. class is the name under which Fetch finds dir; that of a
// folder below it is class/FOLDER.
func (t *Transport) HandleFiles(class, dir string) {
	t.api.HandleFunc("GET /files/"+class+"/{path...}", func(w http.ResponseWriter, r *http.Request) {
		name := r.PathValue("path")
		err := errors.New("no SHA-256")
		var f *os.File
		if IsDigest(filepath.Base(name)) {
			f, err = os.OpenInRoot(dir, name)
		}
		if err != nil {
			refuse(w, bulkhead.NewError(bulkhead.CodeFileUnknown, "The node does not have the file.").WithCause(err))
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
	d := download{t: t, path: "/files/" + class + "/" + digest, left: limit, to: io.MultiWriter(w, sum)}
	failures := []error{fmt.Errorf("fetch %s: no node has it", digest)}
	for _, node := range nodes {
		for again := true; again && ctx.Err() == nil; {
			before := d.at
			err := d.from(ctx, node)
			if hex.EncodeToString(sum.Sum(nil)) == digest {
				return nil
			}
			if err == nil {
				return fmt.Errorf("fetch %s: %w, the last part came from node %s", digest, ErrChecksumMismatch, node)
			}
			failures = append(failures, fmt.Errorf("from node %s: %w", node, err))
			again = d.at-before >= worthAnother
		}
	}
	return errors.Join(append(failures, ctx.Err())...)
}

// download is a file that is being fetched.
type download struct {
	t    *Transport
	path string
	at   int64 // bytes received
	left int64 // bytes that may still be received
	to   io.Writer
}

// from downloads the rest of the file from a node.
func (d *download) from(ctx context.Context, node string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(fetchSilence, cancel)
	defer silence.Stop()
	resp, err := d.t.request(ctx, http.MethodGet, node, d.path, fmt.Sprintf("bytes=%d-", d.at), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.ContentLength < 0 || resp.ContentLength > d.left {
		return fmt.Errorf("it offers %d bytes, at most %d are taken", resp.ContentLength, d.left)
	}
	for buf := make([]byte, 64<<10); ; silence.Reset(fetchSilence) {
		n, err := resp.Body.Read(buf)
		d.at, d.left = d.at+int64(n), d.left-int64(n)
		if _, err := d.to.Write(buf[:n]); err != nil {
			return fmt.Errorf("store: %w", err)
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return fmt.Errorf("receive: %w", err)
		}
	}
}
