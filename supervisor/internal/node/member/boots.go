package member

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

const (
	bootHistoryFile = "boots"
	// maxStoredBootIDs is the number of earlier boot IDs that are kept. It limits how often a node
	// can start in a row without registering with the cluster.
	maxStoredBootIDs = 512
)

// NextBoot stores a new random boot ID for this start of the node. It returns that ID and the IDs of
// earlier starts, oldest first. The cluster uses them to detect a data directory that was restored from
// a backup: such a directory does not contain the ID of the latest registered start.
func (i *Identity) NextBoot() (boot string, earlier []string, err error) {
	path := filepath.Join(i.dir, bootHistoryFile)
	raw, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", nil, fmt.Errorf("read the node's boot IDs: %w", err)
	}
	earlier = strings.Fields(string(raw))
	earlier = earlier[max(0, len(earlier)-maxStoredBootIDs):]
	boot = strings.ToLower(rand.Text())
	if err := durable.Replace(path, []byte(strings.Join(append(earlier, boot), "\n")+"\n")); err != nil {
		return "", nil, fmt.Errorf("store the node's boot ID: %w", err)
	}
	return boot, earlier, nil
}
