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

// content is some MiB with their digest.
func content() ([]byte, string) {
	data := bytes.Repeat([]byte("0123456789abcde\n"), 3<<16)
	sum := sha256.Sum256(data)
	return data, hex.EncodeToString(sum[:])
}

// offer has a node serve a file under a name, true or not.
func offer(t *testing.T, node *Transport, name string, data []byte) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
		t.Fatal(err)
	}
	node.HandleFiles("plugins", dir)
}

// answers has a node answer requests for files by itself; parts are their ranges.
func answers(node *Transport, parts chan<- string, f http.HandlerFunc) {
	node.api.HandleFunc("GET /files/plugins/{sha256}", func(w http.ResponseWriter, r *http.Request) {
		parts <- r.Header.Get("Range")
		f(w, r)
	})
}

// A download that breaks off goes on where it was, with the same node as long as
// it brings something, then with the next one.
func TestFetchGoesOnAfterABreak(t *testing.T) {
	w := newWorld(t, nil)
	a, b, c := w.node("a"), w.node("b"), w.node("c")
	data, digest := content()
	parts := make(chan string, 10)
	left := []int{2 << 20, 1000} // bytes of its answers
	answers(b, parts, func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(cutShort{w, &left[0]}, r, "", time.Time{}, bytes.NewReader(data))
		left = left[1:]
	})
	offer(t, c, digest, data)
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

// cutShort breaks an answer off after some bytes.
type cutShort struct {
	http.ResponseWriter
	left *int
}

func (c cutShort) Write(p []byte) (int, error) {
	n, err := c.ResponseWriter.Write(p[:min(len(p), *c.left)])
	*c.left -= n
	if err == nil && n < len(p) {
		_ = http.NewResponseController(c.ResponseWriter).Flush()
		panic(http.ErrAbortHandler)
	}
	return n, err
}

// Files of a folder below are of a class of their own, and no path leads out of it.
func TestFetchFromFolders(t *testing.T) {
	w := newWorld(t, nil)
	a, b := w.node("a"), w.node("b")
	data, digest := content()
	dir := t.TempDir()
	for _, folder := range []string{"class/acme", "other"} {
		if err := os.MkdirAll(filepath.Join(dir, folder), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, folder, digest), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("../other", filepath.Join(dir, "class", "link")); err != nil {
		t.Fatal(err)
	}
	b.HandleFiles("weights", filepath.Join(dir, "class"))
	for class, want := range map[string]bool{
		"weights/acme": true, "weights": false, "weights/bank": false, "weights/link": false, "weights/../other": false, "weights/%2e%2e/other": false,
	} {
		if err := a.Fetch(t.Context(), class, digest, int64(len(data)), io.Discard, "b"); (err == nil) != want {
			t.Errorf("%s: %v", class, err)
		}
	}
}

func TestFetchFails(t *testing.T) {
	w := newWorld(t, nil)
	a, b := w.node("a"), w.node("b")
	w.node("c")
	data, digest := content()
	fetch := func(digest string, limit int) error {
		return a.Fetch(t.Context(), "plugins", digest, int64(limit), new(bytes.Buffer), "b", "c")
	}
	if err := fetch(digest, len(data)); bulkhead.AsError(err).Kind == bulkhead.Internal || !strings.Contains(err.Error(), "no node has it") {
		t.Errorf("from nodes without files: %v", err)
	}
	offer(t, b, digest, append([]byte("x"), data[1:]...))
	if err := fetch(digest, len(data)); !errors.Is(err, ErrChecksumMismatch) {
		t.Errorf("another content: %v", err)
	}
	if err := fetch(digest, len(data)-1); err == nil || !strings.Contains(err.Error(), "at most") {
		t.Errorf("too large: %v", err)
	}
	for _, evil := range []string{"", "..", "../../x", strings.ToUpper(digest), digest[1:], digest + "0"} {
		if IsDigest(evil) {
			t.Errorf("%q passes for a digest", evil)
		}
		if err := fetch(evil, len(data)); err == nil || errors.Is(err, ErrChecksumMismatch) {
			t.Errorf("%q: %v", evil, err)
		}
	}
}

// A node that stops sending in the middle does not hold the download for ever.
func TestFetchLeavesASilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memnet.New())
		a, b, c := w.node("a"), w.node("b"), w.node("c")
		data, digest := content()
		answers(b, make(chan string, 1), func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", "5000")
			_, _ = w.Write(data[:1000])
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		})
		offer(t, c, digest, data)
		var got bytes.Buffer
		ctx, cancel := context.WithTimeout(t.Context(), 2*fetchIdleTimeout)
		defer cancel()
		if err := a.Fetch(ctx, "plugins", digest, int64(len(data)), &got, "b", "c"); err != nil || !bytes.Equal(got.Bytes(), data) {
			t.Fatalf("%d bytes of %d, %v", got.Len(), len(data), err)
		}
	})
}
