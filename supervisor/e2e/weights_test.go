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

// model writes a language model of one tensor into a folder. It returns the folder, and the
// SHA-256 and content of the file.
func model(t testing.TB, data int) (dir, digest string, content []byte) {
	t.Helper()
	header := fmt.Sprintf(`{"a":{"dtype":"U8","shape":[%d],"data_offsets":[0,%d]}}`, data, data)
	content = append(binary.LittleEndian.AppendUint64(nil, uint64(len(header))), header...)
	content = append(content, strings.Repeat("w", data)...)
	dir = t.TempDir()
	requireNoError(t, os.WriteFile(filepath.Join(dir, "model.safetensors"), content, 0o600))
	sum := sha256.Sum256(content)
	return dir, hex.EncodeToString(sum[:]), content
}

// TestWeightsOnEveryNode: each node gets a tenant's model, also one that was down. None has it
// after the tenant's end.
func TestWeightsOnEveryNode(t *testing.T) {
	longParallelTest(t)
	f := startCluster(t, 3, "")
	first, late := f.nodes[0], f.nodes[2]
	first.createTenant("fraud", "{}", nil)
	dir, digest, content := model(t, 8<<20)
	late.stop()
	first.mustRun("", "weights", "add", "tiny", dir, "--tenant", "fraud", "--reason", "a test")
	late.start()
	for _, n := range f.nodes {
		eventually(t, n.memberID()+" has the model", func() error {
			got, err := os.ReadFile(filepath.Join(n.DataDir, "weights", "fraud", digest))
			if err == nil && string(got) != string(content) {
				err = fmt.Errorf("%d bytes are not those that were sent", len(got))
			}
			return err
		})
	}
	f.waitUntilHealthy()
	first.mustRun("", "tenant", "delete", "fraud", "--reason", "the team has left", "--yes")
	for _, n := range f.nodes {
		if exists(filepath.Join(n.DataDir, "weights", "fraud")) {
			t.Errorf("%s has files of the erased tenant", n.memberID())
		}
	}
}

// TestKilledUpload: what came of a file before its node was killed does not count, and is
// deleted.
func TestKilledUpload(t *testing.T) {
	t.Parallel()
	n := startDev(t)
	dir, digest, content := model(t, 1<<20)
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
			t.Errorf("half a file was taken: %s", resp.Status)
		}
	}()
	_, err = rest.Write(content[:len(content)/2])
	requireNoError(t, err)
	files := func() []string {
		found, err := filepath.Glob(filepath.Join(n.DataDir, "weights", "*", "*")) // hidden ones, too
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
