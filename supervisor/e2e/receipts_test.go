package e2e_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// A request's billing record (receipt) that has been deleted from the tenant's journal can still be proven
// from the encrypted archive. The archive is deleted together with the tenant.
func TestInclusionProofOfBillingRecordStillWorksAfterItIsArchived(t *testing.T) {
	longParallelTest(t)
	n := startServer(t, `journal: {segment: 64KiB, quota: 1MiB, min_free: 0}`)
	red := n.createTenant("red", "{}", startUpstream(t))
	first := n.chat(200, red.Key, chatBody("who remembers?"))
	some := func() { // Rejected requests also produce receipts.
		for i := range 100 {
			n.post(red.Key, "chat/completions", fmt.Sprintf(`{"model":"nowhere-%d"}`, i))
		}
	}
	files := func(pattern string) []string {
		found, err := filepath.Glob(filepath.Join(n.DataDir, pattern))
		requireNoError(t, err)
		return found
	}
	eventually(t, "receipts are in the archive", func() error {
		some()
		if len(files("usage/red/*")) == 0 {
			return errors.New("there is no file")
		}
		return nil
	})
	segments := func() []string { return files("tenants/red/data/journal/*") }
	oldest := segments()[0]
	n.stop() // Stopping writes a checkpoint, which lets the journal delete the earlier records.
	n.start()
	eventually(t, "the journal drops its beginning", func() error {
		some()
		if segments()[0] == oldest {
			return fmt.Errorf("there is still %s", oldest)
		}
		return nil
	})
	shown := n.mustRun("", "receipt", "show", first.Header.Get("X-Bulkhead-Receipt"))
	writeFile(t, filepath.Join(n.Dir, "receipt"), shown)
	writeFile(t, filepath.Join(n.Dir, "answer"), first.Body)
	key := strings.TrimSpace(n.mustRun("", "audit", "key"))
	n.mustRun("", "receipt", "verify", filepath.Join(n.Dir, "receipt"), "--key", key, "--response", filepath.Join(n.Dir, "answer"))

	n.mustRun("", "tenant", "delete", "red", "--reason", "the team has left", "--yes")
	if left := files("usage/red*"); len(left) > 0 {
		t.Errorf("files remain after the tenant was deleted: %q", left)
	}
}
