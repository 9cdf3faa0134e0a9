package spawn

import (
	"os"
	"sync"
	"testing"
)

func TestConcurrentSpawnersDoNotRemoveEachOthersCgroups(t *testing.T) {
	probe := openCgroupTree(false)
	if probe.version == 0 {
		t.Skip("no cgroups here: " + probe.unavailableReason)
	}
	probe.close()

	rounds := 25
	if testing.Short() {
		rounds = 5
	}
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range rounds {
				g := openCgroupTree(false)
				if g.version == 0 {
					t.Errorf("no cgroups: %s", g.unavailableReason)
					return
				}
				for _, dir := range g.dirByController {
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
