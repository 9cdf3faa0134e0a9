package spawn

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/opencontainers/cgroups"
	"github.com/opencontainers/cgroups/fs2"
	"golang.org/x/sys/unix"
)

// Name and CPU weight of the supervisor's own v2 cgroup. All workers together have a weight of 100.
const (
	supervisorCgroup    = "supervisor"
	supervisorCPUWeight = "1000"
)

// prepareV2BaseDir prepares the supervisor's cgroup for child cgroups and returns the base directory. A v2
// cgroup cannot both contain processes and enable controllers for its children, so the supervisor
// and the spawner move into a leaf cgroup if necessary.
func prepareV2BaseDir() (map[string]string, error) {
	own, err := cgroups.ParseCgroupFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(fs2.UnifiedMountpoint, own[""])
	have, err := availableControllers(dir)
	if err != nil {
		return nil, err
	}
	for _, c := range cgroupControllers {
		if !slices.Contains(have, c) {
			return nil, fmt.Errorf("controller %s is not delegated to %s", c, own[""])
		}
	}
	err = enableControllers(dir)
	if errors.Is(err, unix.EBUSY) {
		if err := moveToLeafCgroup(dir); err != nil {
			return nil, err
		}
		err = enableControllers(dir)
		// The weight only improves the gateway's latency, so an error is ignored.
		_ = os.WriteFile(filepath.Join(dir, supervisorCgroup, "cpu.weight"), []byte(supervisorCPUWeight), 0)
	}
	return map[string]string{"": filepath.Join(dir, "bulkhead")}, err
}

// enableControllers makes the controllers available to the children of the cgroup dir.
func enableControllers(dir string) error {
	path := filepath.Join(dir, "cgroup.subtree_control")
	for _, c := range cgroupControllers {
		if err := os.WriteFile(path, []byte("+"+c), 0); err != nil {
			return err
		}
	}
	return nil
}

// moveToLeafCgroup moves the supervisor and the spawner into the leaf cgroup below dir.
func moveToLeafCgroup(dir string) error {
	leaf := filepath.Join(dir, supervisorCgroup)
	if err := os.Mkdir(leaf, 0o755); err != nil && !os.IsExist(err) {
		return err
	}
	for _, pid := range []int{os.Getppid(), os.Getpid()} {
		if err := os.WriteFile(filepath.Join(leaf, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0); err != nil {
			return err
		}
	}
	return nil
}

func randomBits() uint32 { return rand.Uint32() }
