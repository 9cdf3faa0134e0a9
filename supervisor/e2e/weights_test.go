package e2e_test

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// writeModelFile writes a safetensors file with one tensor into a new directory. data is the tensor's size in
// bytes. It returns the directory and the file's SHA-256 digest and content.
func writeModelFile(t testing.TB, data int) (dir, digest string, content []byte) {
	t.Helper()
	header := fmt.Sprintf(`{"a":{"dtype":"U8","shape":[%d],"data_offsets":[0,%d]}}`, data, data)
	content = append(binary.LittleEndian.AppendUint64(nil, uint64(len(header))), header...)
	content = append(content, strings.Repeat("w", data)...)
	dir = t.TempDir()
	requireNoError(t, os.WriteFile(filepath.Join(dir, "model.safetensors"), content, 0o600))
	sum := sha256.Sum256(content)
	return dir, hex.EncodeToString(sum[:]), content
}

// A tenant's weights reach every node, including one that was down, and are deleted with the tenant.
func TestModelWeightsReachEveryNodeAndAreDeletedWithTenant(t *testing.T) {
	longParallelTest(t)
	c := startCluster(t, 3, "")
	first, late := c.nodes[0], c.nodes[2]
	first.createTenant("fraud", "{}", nil)
	dir, digest, content := writeModelFile(t, 8<<20)
	late.stop()
	first.mustRun("", "weights", "add", "tiny", dir, "--tenant", "fraud", "--reason", "a test")
	late.start()
	for _, n := range c.nodes {
		eventually(t, n.ID+" has the model", func() error {
			got, err := os.ReadFile(filepath.Join(n.DataDir, "weights", "fraud", digest))
			if err == nil && string(got) != string(content) {
				err = fmt.Errorf("the file of %d bytes differs from the upload", len(got))
			}
			return err
		})
	}
	c.waitUntilHealthy()
	first.mustRun("", "tenant", "delete", "fraud", "--reason", "the team has left", "--yes")
	for _, n := range c.nodes {
		if pathExists(filepath.Join(n.DataDir, "weights", "fraud")) {
			t.Errorf("%s has files of the erased tenant", n.ID)
		}
	}
}

func TestPartialModelWeightsUploadIsDiscardedAfterCrash(t *testing.T) {
	longParallelTest(t)
	n := startDevNode(t)
	dir, digest, content := writeModelFile(t, 1<<20)
	body, rest := io.Pipe()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut,
		fmt.Sprintf("%s/admin/v1/weights/tiny/files/%s?size=%d", n.AdminURL, digest, len(content)), body)
	requireNoError(t, err)
	req.ContentLength = int64(len(content))
	req.Header.Set("Authorization", "Bearer "+n.Token)
	req.Header.Set("Content-Type", "application/octet-stream")
	req.Header.Set(wire.HeaderReason, "a test")
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if resp, err := http.DefaultClient.Do(req); err == nil {
			resp.Body.Close()
			t.Errorf("the partial upload got a response: %s", resp.Status)
		}
	}()
	_, err = rest.Write(content[:len(content)/2])
	requireNoError(t, err)
	files := func() []string {
		found, err := filepath.Glob(filepath.Join(n.DataDir, "weights", "*", "*")) // This also matches hidden files.
		requireNoError(t, err)
		return found
	}
	eventually(t, "half of the file is there", func() error {
		if found := files(); len(found) != 1 || fileSize(found[0]) < int64(len(content)/4) {
			return fmt.Errorf("files: %q", found)
		}
		return nil
	})
	n.kill()
	rest.Close()
	<-ended
	n.start()
	if left := files(); len(left) > 0 {
		t.Errorf("left: %q", left)
	}
	n.mustRun("", "weights", "add", "tiny", dir, "--reason", "a test")
	if found := files(); len(found) != 1 || filepath.Base(found[0]) != digest {
		t.Errorf("stored: %q", found)
	}
}
