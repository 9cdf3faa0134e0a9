package member

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestEachNodeStartGetsUniqueBootIDAndListOfRecentBootIDs(t *testing.T) {
	i := &Identity{dir: t.TempDir()}
	var all []string
	if testing.Short() { // skip most of the fsyncs by starting with a nearly full history of boot IDs
		for n := range maxStoredBootIDs - 3 {
			all = append(all, strconv.Itoa(n))
		}
		requireNoError(t, os.WriteFile(filepath.Join(i.dir, bootHistoryFile), []byte(strings.Join(all, "\n")), 0o600))
	}
	for n := len(all); n < maxStoredBootIDs+3; n++ {
		boot, earlier, err := i.NextBoot()
		if err != nil {
			t.Fatal(err)
		}
		if slices.Contains(all, boot) {
			t.Fatalf("start %d reuses an earlier boot ID", n)
		}
		if want := all[max(0, len(all)-maxStoredBootIDs):]; !slices.Equal(earlier, want) {
			t.Fatalf("start %d returned %d earlier IDs, want %d", n, len(earlier), len(want))
		}
		all = append(all, boot)
	}
}
