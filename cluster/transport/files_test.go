package transport

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/memnet"
)

// sampleFile returns 3 MiB of data and its SHA-256 digest.
func sampleFile() ([]byte, string) {
	data := bytes.Repeat([]byte("0123456789abcde\n"), 3<<16)
	sum := sha256.Sum256(data)
	return data, hex.EncodeToString(sum[:])
}

// serveFile makes a node serve data under the given name, which need not be its real digest.
func serveFile(t *testing.T, node *Transport, name string, data []byte) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
		t.Fatal(err)
	}
	node.HandleFiles("plugins", dir)
}

// handleFileRequests installs f as the node's file handler and sends each Range header to ranges.
func handleFileRequests(node *Transport, ranges chan<- string, f http.HandlerFunc) {
	node.callHandlers.HandleFunc("GET /files/plugins/{sha256}", func(w http.ResponseWriter, r *http.Request) {
		ranges <- r.Header.Get("Range")
		f(w, r)
	})
}

// An interrupted download resumes at the same offset. It stays with the same node as long as that
// node makes progress, and then moves to the next node.
func TestFetchResumesInterruptedDownload(t *testing.T) {
	tc := newTestCluster(t, nil)
	a, b := tc.startNode("a"), tc.startNode("b")
	c := tc.startNode("c")
	data, digest := sampleFile()
	parts := make(chan string, 10)
	left := []int{2 << 20, 1000} // number of bytes after which each response is aborted
	handleFileRequests(b, parts, func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(abortingWriter{w, &left[0]}, r, "", time.Time{}, bytes.NewReader(data))
		left = left[1:]
	})
	serveFile(t, c, digest, data)
	var got bytes.Buffer
	if err := a.Fetch(t.Context(), "plugins", digest, int64(len(data)), &got, "b", "c"); err != nil || !bytes.Equal(got.Bytes(), data) {
		t.Fatalf("%d bytes of %d, %v", got.Len(), len(data), err)
	}
	close(parts)
	var asked []string
	for p := range parts {
		asked = append(asked, p)
	}
	if len(asked) != 2 || asked[0] != "bytes=0-" || asked[1] == "bytes=0-" {
		t.Errorf("asked for %q", asked)
	}
}

// abortingWriter aborts the response after a given number of bytes.
type abortingWriter struct {
	http.ResponseWriter
	remainingBytes *int
}

func (c abortingWriter) Write(p []byte) (int, error) {
	n, err := c.ResponseWriter.Write(p[:min(len(p), *c.remainingBytes)])
	*c.remainingBytes -= n
	if err == nil && n < len(p) {
		_ = http.NewResponseController(c.ResponseWriter).Flush()
		panic(http.ErrAbortHandler)
	}
	return n, err
}

// The files in a subdirectory are fetched under the name class/SUBDIRECTORY. Neither ".." nor a symlink
// escapes the root.
func TestFetchStaysInsideServedDirectory(t *testing.T) {
	tc := newTestCluster(t, nil)
	a, b := tc.startNode("a"), tc.startNode("b")
	data, digest := sampleFile()
	dir := t.TempDir()
	for _, subdir := range []string{"class/acme", "other"} {
		if err := os.MkdirAll(filepath.Join(dir, subdir), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, subdir, digest), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("../other", filepath.Join(dir, "class", "link")); err != nil {
		t.Fatal(err)
	}
	b.HandleFiles("weights", filepath.Join(dir, "class"))
	for class, want := range map[string]bool{
		"weights/acme":         true,
		"weights":              false,
		"weights/bank":         false,
		"weights/link":         false,
		"weights/../other":     false,
		"weights/%2e%2e/other": false,
	} {
		err := a.Fetch(t.Context(), class, digest, int64(len(data)), io.Discard, "b")
		if (err == nil) != want {
			t.Errorf("%s: %v", class, err)
		}
	}
}

func TestFetchRejectsMissingCorruptAndOversizedFiles(t *testing.T) {
	tc := newTestCluster(t, nil)
	a, b := tc.startNode("a"), tc.startNode("b")
	tc.startNode("c")
	data, digest := sampleFile()
	fetch := func(digest string, limit int) error {
		return a.Fetch(t.Context(), "plugins", digest, int64(limit), new(bytes.Buffer), "b", "c")
	}
	err := fetch(digest, len(data))
	if bulkhead.AsError(err).Kind == bulkhead.Internal || !strings.Contains(err.Error(), "no node could provide the file") {
		t.Errorf("from nodes without files: %v", err)
	}
	serveFile(t, b, digest, append([]byte("x"), data[1:]...))
	if err := fetch(digest, len(data)); !errors.Is(err, ErrChecksumMismatch) {
		t.Errorf("wrong content: %v", err)
	}
	if err := fetch(digest, len(data)-1); err == nil || !strings.Contains(err.Error(), "at most") {
		t.Errorf("too large: %v", err)
	}
	for _, evil := range []string{"", "..", "../../x", strings.ToUpper(digest), digest[1:], digest + "0"} {
		if IsDigest(evil) {
			t.Errorf("IsDigest accepts %q", evil)
		}
		if err := fetch(evil, len(data)); err == nil || errors.Is(err, ErrChecksumMismatch) {
			t.Errorf("%q: %v", evil, err)
		}
	}
}

func TestDownloadContinuesFromAnotherNodeWhenOneStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := newTestCluster(t, memnet.New())
		a, b := tc.startNode("a"), tc.startNode("b")
		c := tc.startNode("c")
		data, digest := sampleFile()
		handleFileRequests(b, make(chan string, 1), func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", "5000")
			_, _ = w.Write(data[:1000])
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		})
		serveFile(t, c, digest, data)
		var got bytes.Buffer
		ctx, cancel := context.WithTimeout(t.Context(), 2*fetchIdleTimeout)
		defer cancel()
		if err := a.Fetch(ctx, "plugins", digest, int64(len(data)), &got, "b", "c"); err != nil || !bytes.Equal(got.Bytes(), data) {
			t.Fatalf("%d bytes of %d, %v", got.Len(), len(data), err)
		}
	})
}
