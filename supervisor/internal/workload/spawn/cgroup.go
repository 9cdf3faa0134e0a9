package spawn

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/opencontainers/cgroups"
	"github.com/opencontainers/cgroups/fs"
	"github.com/opencontainers/cgroups/fs2"
	"golang.org/x/sys/unix"
)

// cgroupControllers lists the cgroup controllers that limit a worker. The list is minimal, because with
// cgroup v1 joining each hierarchy takes milliseconds.
var cgroupControllers = [...]string{"memory", "cpu", "pids"}

// startupCPUBoost multiplies a worker's CPU weight while it starts. Without it, a cold start next to
// busy workers takes five times as long.
const startupCPUBoost = 10

// workersCPUShares is the cgroup v1 CPU weight of all workers together. A busy thread of the
// supervisor has 1024, so a request in the gateway does not wait for a worker's time slice.
const workersCPUShares = 256

// cpuPeriodMicros is the period of a CPU quota in microseconds.
const cpuPeriodMicros = 100_000

// cgroupTree is the cgroup subtree of one spawner, the helper process that starts sandboxed processes. Its
// layout is BASE/bulkhead/INSTANCE/t/TENANT, where BASE is the supervisor's own cgroup. The zero value means
// that cgroups are unavailable.
type cgroupTree struct {
	version           int               // cgroup version, 1 or 2; 0 if cgroups are unavailable
	unavailableReason string            // why cgroups are unavailable
	dirByController   map[string]string // BASE/bulkhead/INSTANCE by controller; with v2 the only key is ""
	lock              *os.File          // locks the instance directory for the spawner's lifetime
}

// openCgroupTree creates this spawner's cgroups and removes those that crashed spawners left
// behind. It never fails: without cgroups, that sandbox layer is reported as off.
func openCgroupTree(disabled bool) cgroupTree {
	if disabled {
		return cgroupTree{unavailableReason: "not configured"}
	}
	g := cgroupTree{version: 1}
	bases, err := cgroupV1BaseDirs()
	if cgroups.IsCgroup2UnifiedMode() {
		g.version = 2
		bases, err = prepareV2BaseDir()
	}
	if err == nil {
		err = g.createSpawnerCgroups(bases)
	}
	if err != nil {
		g.close()
		return cgroupTree{unavailableReason: err.Error()}
	}
	return g
}

func (t cgroupTree) availabilityStatus() control.Layer {
	if t.version == 0 {
		return control.Layer{Name: "cgroup", Detail: t.unavailableReason}
	}
	return control.Layer{Name: "cgroup", On: true, Detail: fmt.Sprintf("v%d", t.version)}
}

// cgroupV1BaseDirs returns the directory BASE/bulkhead in each controller's cgroup v1 hierarchy.
func cgroupV1BaseDirs() (map[string]string, error) {
	bases := make(map[string]string)
	for _, c := range cgroupControllers {
		own, err := cgroups.GetOwnCgroupPath(c)
		if err != nil {
			return nil, fmt.Errorf("controller %s: %w", c, err)
		}
		bases[c] = filepath.Join(own, "bulkhead")
	}
	return bases, nil
}

// controllerHoldingLockFiles returns the key in t.dirByController of the hierarchy that holds the lock files.
func (t cgroupTree) controllerHoldingLockFiles() string {
	if t.version == 1 {
		return cgroupControllers[0]
	}
	return ""
}

// createSpawnerCgroups creates and locks a cgroup directory for this spawner process below each of the directories
// in bases.
func (t *cgroupTree) createSpawnerCgroups(bases map[string]string) error {
	key := t.controllerHoldingLockFiles()
	baseLock, err := lockCgroupBaseDir(bases[key])
	if err != nil {
		return err
	}
	defer func() { _ = baseLock.Close() }()
	for _, base := range bases {
		if err := os.MkdirAll(base, 0o755); err != nil {
			return err
		}
	}
	removeStaleSpawnerCgroups(bases, key)

	instance := fmt.Sprintf("%d-%x", os.Getpid(), randomBits())
	t.dirByController = make(map[string]string)
	for c, base := range bases {
		t.dirByController[c] = filepath.Join(base, instance)
		if err := os.Mkdir(t.dirByController[c], 0o755); err != nil {
			return err
		}
		if t.version == 2 {
			if err := enableControllers(base); err != nil {
				return err
			}
			if err := enableControllers(t.dirByController[c]); err != nil {
				return err
			}
		}
		if err := os.Mkdir(filepath.Join(t.dirByController[c], "t"), 0o755); err != nil {
			return err
		}
		if t.version == 2 {
			if err := enableControllers(filepath.Join(t.dirByController[c], "t")); err != nil {
				return err
			}
		}
	}
	if cpu, ok := bases["cpu"]; ok {
		// With cgroup v2, the supervisor's own cgroup gets a larger weight instead.
		if err := cgroups.WriteFile(cpu, "cpu.shares", fmt.Sprint(workersCPUShares)); err != nil {
			return err
		}
	}
	lock, err := os.Open(t.dirByController[key])
	if err != nil {
		return err
	}
	t.lock = lock
	return unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
}

// lockCgroupBaseDir takes the lock that serializes the creation and removal of spawners' cgroups below base. The
// lock is held until the returned file is closed. It is taken on the parent directory, because
// base itself is removed together with the last of these cgroups.
func lockCgroupBaseDir(base string) (*os.File, error) {
	baseLock, err := os.Open(filepath.Dir(base))
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(baseLock.Fd()), unix.LOCK_EX); err != nil {
		_ = baseLock.Close()
		return nil, fmt.Errorf("lock %s: %w", baseLock.Name(), err)
	}
	return baseLock, nil
}

// removeStaleSpawnerCgroups removes the cgroup subtrees of spawners that have exited, unless they still
// contain processes.
func removeStaleSpawnerCgroups(bases map[string]string, key string) {
	entries, err := os.ReadDir(bases[key])
	if err != nil {
		return
	}
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		f, err := os.Open(filepath.Join(bases[key], e.Name()))
		if err != nil {
			continue
		}
		if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil && !hasProcesses(f.Name()) {
			for _, base := range bases {
				_ = cgroups.RemovePath(filepath.Join(base, e.Name()))
			}
		}
		_ = f.Close()
	}
}

// hasProcesses reports whether a spawner's cgroup subtree contains a process, which can briefly outlive its spawner.
func hasProcesses(instance string) bool {
	pids, err := cgroups.GetAllPids(instance)
	return err != nil || len(pids) > 0
}

// close removes this spawner's cgroup subtree. All children must have exited.
func (t cgroupTree) close() {
	if dir := t.dirByController[t.controllerHoldingLockFiles()]; dir != "" {
		if baseLock, err := lockCgroupBaseDir(filepath.Dir(dir)); err == nil {
			defer func() { _ = baseLock.Close() }()
		}
	}
	for _, dir := range t.dirByController {
		_ = cgroups.RemovePath(dir)
		_ = os.Remove(filepath.Dir(dir)) // Removing the parent succeeds only if no other spawner has a cgroup in it.
	}
	if t.lock != nil {
		_ = t.lock.Close()
	}
}

// cgroup is the cgroup of one process. The methods of the zero value do nothing.
type cgroup struct {
	manager   cgroups.Manager
	version   int
	dir       string // path of the cgroup; set only with v2
	memoryDir string // directory of the memory controller, which counts out-of-memory kills
}

// create creates the cgroup name with the limits l and a boosted CPU weight for the startup.
func (t cgroupTree) create(name string, l Limits) (cgroup, error) {
	if t.version == 0 {
		return cgroup{}, nil
	}
	cg := cgroup{version: t.version}
	config := &cgroups.Cgroup{Resources: &cgroups.Resources{SkipDevices: true}}
	paths := make(map[string]string, len(t.dirByController))
	for c, dir := range t.dirByController {
		paths[c] = filepath.Join(dir, "t", name)
		if err := os.Mkdir(paths[c], 0o755); err != nil && !os.IsExist(err) {
			return cgroup{}, err
		}
	}
	var err error
	if t.version == 1 {
		cg.memoryDir = paths["memory"]
		cg.manager, err = fs.NewManager(config, paths)
	} else {
		cg.dir, cg.memoryDir = paths[""], paths[""]
		cg.manager, err = fs2.NewManager(config, paths[""])
	}
	if err == nil {
		err = cg.manager.Set(l.resources(t.version, cg.memoryDir))
	}
	if err != nil {
		for _, p := range paths {
			_ = cgroups.RemovePath(p)
		}
		return cgroup{}, err
	}
	return cg, nil
}

// openForClone returns a descriptor for CLONE_INTO_CGROUP. ok is false without cgroup v2.
func (g cgroup) openForClone() (fd int, ok bool) {
	if g.version != 2 {
		return 0, false
	}
	fd, err := unix.Open(g.dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	return fd, err == nil
}

// join moves a process into a v1 cgroup. With v2, the process is cloned directly into its cgroup.
func (g cgroup) join(pid int) error {
	if g.version != 1 {
		return nil
	}
	return g.manager.AddPid("", pid)
}

// endStartupCPUBoost lowers the CPU weight from the startup boost to the weight in l.
func (g cgroup) endStartupCPUBoost(l Limits) error {
	if g.manager == nil {
		return nil
	}
	r := &cgroups.Resources{SkipDevices: true}
	l.setCPUWeight(r, g.version, 1)
	return g.manager.Set(r)
}

func (g cgroup) oomKilled() bool {
	if g.manager == nil {
		return false
	}
	count := fs.OOMKillCount
	if g.version == 2 {
		count = fs2.OOMKillCount
	}
	n, err := count(g.memoryDir)
	return err == nil && n > 0
}

// remove removes the cgroup. Its process must have exited.
func (g cgroup) remove() {
	if g.manager != nil {
		_ = g.manager.Destroy()
	}
}

func (l Limits) withDefaults(memory int64) Limits {
	if l.MemoryBytes <= 0 {
		l.MemoryBytes = memory
	}
	if l.Pids <= 0 {
		l.Pids = 128
	}
	if l.Weight == 0 || l.Weight > 10000 {
		l.Weight = 100
	}
	return l
}

func (l Limits) resources(version int, memoryDir string) *cgroups.Resources {
	r := &cgroups.Resources{Memory: l.MemoryBytes, PidsLimit: &l.Pids, SkipDevices: true}
	if l.CPUPercent > 0 {
		r.CpuPeriod, r.CpuQuota = cpuPeriodMicros, l.CPUPercent*cpuPeriodMicros/100
	}
	if version == 2 {
		r.MemorySwap = l.MemoryBytes // The limit covers memory plus swap, so this disables swap.
		r.Unified = map[string]string{"memory.oom.group": "1"}
	} else if cgroups.PathExists(filepath.Join(memoryDir, "memory.memsw.limit_in_bytes")) {
		r.MemorySwap = l.MemoryBytes
	}
	l.setCPUWeight(r, version, startupCPUBoost)
	return r
}

// setCPUWeight sets r's CPU weight to l.Weight times boost, in the unit of the cgroup version.
func (l Limits) setCPUWeight(r *cgroups.Resources, version int, boost uint64) {
	weight := min(l.Weight*boost, 10000)
	if version == 2 {
		r.CpuWeight = weight
		return
	}
	r.CpuShares = max(weight*1024/100, 2)
}

func availableControllers(dir string) ([]string, error) {
	b, err := os.ReadFile(filepath.Join(dir, "cgroup.controllers"))
	return strings.Fields(string(b)), err
}
