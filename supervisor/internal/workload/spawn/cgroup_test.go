package spawn

import (
	"os"
	"sync"
	"testing"
)

// TestGroupsOfManySpawners: spawners that come and go at the same moment do not take
// each other's cgroups away.
func TestGroupsOfManySpawners(t *testing.T) {
	if g := openCgroupTree(false); g.version == 0 {
		t.Skip("no cgroups here: " + g.offReason)
	} else {
		g.close()
	}
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 25 {
				g := openCgroupTree(false)
				if g.version == 0 {
					t.Errorf("no cgroups: %s", g.offReason)
					return
				}
				for _, dir := range g.dirs {
					if _, err := os.Stat(dir); err != nil {
						t.Error(err)
					}
				}
				g.close()
			}
		})
	}
	all.Wait()
}
